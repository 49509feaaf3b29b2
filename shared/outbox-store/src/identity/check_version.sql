-- outbox.check_version
-- Read the number of the latest migration and the identity, in one round trip.
-- Returns version, and the columns of sighting.sql.
SELECT version, id, first_used_at, source, server, server_since, database_oid, schema_name, table_oid, is_standby,
       live_address, live_port, live_since, live_database_oid, live_table_oid
FROM outbox.identity_state
