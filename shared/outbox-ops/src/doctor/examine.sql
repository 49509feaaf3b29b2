-- outbox.examine
-- Read facts about the server and the login. It reads only catalogs, so it also works without an outbox.
-- Returns the server's version, encoding, database, role, whether it accepts writes, its clock in milliseconds since 1970, and the outbox's
-- roles that the login is a member of. A superuser is a member of all.
SELECT
    current_setting('server_version') AS server_version,
    current_setting('server_encoding') AS encoding,
    current_database()::text AS database,
    current_user::text AS role,
    NOT pg_is_in_recovery() AND current_setting('transaction_read_only') = 'off' AS takes_writes,
    (extract(epoch FROM clock_timestamp()) * 1000)::bigint AS clock_ms,
    ARRAY(
        SELECT r.rolname::text
        FROM pg_catalog.pg_roles AS r
        WHERE r.rolname IN ('outbox_producer', 'outbox_consumer', 'outbox_relay', 'outbox_admin')
          AND pg_has_role(current_user, r.oid, 'USAGE')
        ORDER BY r.rolname
    ) AS member_of
