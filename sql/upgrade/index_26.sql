-- Builds the index of migration 26 without blocking producers. The query returns the statements, which run outside a transaction.
-- The build reads the whole table. An interrupted one leaves an invalid index, which is built again. A small table is left to the migration.
SELECT unnest(ARRAY[
    'DROP INDEX CONCURRENTLY IF EXISTS outbox.message_dead_waiting_new',
    $index$CREATE INDEX CONCURRENTLY message_dead_waiting_new ON outbox.message (destination)
           WHERE dead_reason <> 'expired' AND last_error_code IS DISTINCT FROM 'erased'$index$
]) AS statement
WHERE outbox.installed_version() = 25
  AND pg_relation_size('outbox.message') > 4 * 1024 * 1024
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_index WHERE indexrelid = to_regclass('outbox.message_dead_waiting_new') AND indisvalid)
\gexec
