-- outbox.former_home
-- Find what is left on this server of the place where the outbox was last used.
--   $1 oid  its database then
--   $2 text its schema then
--   $3 oid  its table identity then
-- Returns has_database, and the other schemas of this database that may hold the original.
SELECT
    EXISTS (SELECT FROM pg_catalog.pg_database WHERE oid = $1::oid) AS has_database,
    ARRAY(
        SELECT n.nspname::text
        FROM pg_catalog.pg_class AS c
        JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
        WHERE c.relname = 'identity' AND c.oid <> 'outbox.identity'::regclass AND (n.nspname = $2::text OR c.oid = $3::oid)
    ) AS schemas
