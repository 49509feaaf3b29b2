-- Fails, like the guard of receive_for.sql, if this transaction has written.
-- Row locks, sequences and temporary tables also give a transaction an id, so its table locks decide.
SELECT pg_catalog.current_setting('a handler of the inbox must not commit')
FROM pg_catalog.pg_locks
WHERE pg_current_xact_id_if_assigned() IS NOT NULL
  AND pid = pg_backend_pid() AND locktype = 'relation' AND mode NOT IN ('AccessShareLock', 'RowShareLock')
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_class WHERE oid = relation AND (relkind IN ('S', 'i', 't') OR relpersistence = 't'))
