-- outbox.sighting
-- Read where an outbox was last used, and where it is now. It also works in a schema that was renamed or copied.
-- Returns at least one row. The recorded columns are NULL before the first use.
SELECT id, first_used_at, source, server, server_since, database_oid, schema_name, table_oid, is_standby,
       live_address, live_port, live_since, live_database_oid, live_table_oid
FROM outbox.identity_state
