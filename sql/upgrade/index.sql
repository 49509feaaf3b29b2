-- Builds the index of migration 12 without blocking producers. The query returns the statements, which run outside a transaction.
-- An interrupted build leaves an invalid index, which is built again. A small table is left to the migration.
SELECT unnest(ARRAY[
    'DROP INDEX CONCURRENTLY IF EXISTS outbox.message_identity_new',
    'CREATE UNIQUE INDEX CONCURRENTLY message_identity_new ON outbox.message (message_id, destination)'
]) AS statement
WHERE outbox.schema_version() = 11
  AND pg_relation_size('outbox.message') > 4 * 1024 * 1024
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_index WHERE indexrelid = to_regclass('outbox.message_identity_new') AND indisvalid)
\gexec
