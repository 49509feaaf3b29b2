-- outbox.doorbell_obstacle
-- Find out whether the doorbell is safe here.
-- Returns table_oid, and obstacle: why it isn't, or NULL.
WITH sessions AS (
    SELECT count(*) AS of_server,
           count(*) FILTER (WHERE a.datid = d.oid) AS of_database, min(d.datconnlimit) AS database_limit,
           count(*) FILTER (WHERE a.usesysid = r.oid) AS of_login, min(r.rolconnlimit) AS login_limit
    FROM pg_catalog.pg_stat_get_activity(NULL) AS a, pg_catalog.pg_database AS d, pg_catalog.pg_roles AS r
    WHERE a.datid IS NOT NULL AND d.datname = current_database() AND r.rolname = session_user
)
SELECT 'outbox.message'::regclass::oid AS table_oid,
       CASE
           -- PREPARE TRANSACTION fails after a NOTIFY.
           WHEN current_setting('max_prepared_transactions')::integer > 0 THEN 'max_prepared_transactions is above 0'
           WHEN EXISTS (SELECT FROM pg_catalog.pg_proc AS p
                        WHERE (p.proname ~ '^pg_try_advisory_' OR p.proname = 'pg_advisory_unlock_all')
                          AND NOT has_function_privilege(p.oid, 'EXECUTE'))
               THEN 'this login may not take advisory locks'
           -- No timeout ends a session that is stuck in writing to a frozen relay's socket.
           WHEN inet_server_addr() IS NULL THEN 'the connection uses a Unix socket'
           -- Another listener is stuck. A full queue would fail the producers that ring.
           WHEN pg_notification_queue_usage() > 0.1 THEN 'the server''s queue of notifications is filling up'
           -- The connections that claim and mark come first, also those of a relay that starts later.
           WHEN least(nullif(login_limit, -1) - of_login, nullif(database_limit, -1) - of_database,
                      current_setting('max_connections')::integer - current_setting('superuser_reserved_connections')::integer - of_server) < 4
               THEN 'fewer than four connections are free'
       END AS obstacle
FROM sessions
