-- Returns the tables that this transaction has written to, except an outbox's. Every write leaves such a lock. It needs no rights.
-- A schema is an outbox's if it has the function enqueue_strict. An application may well have an enqueue of its own.
SELECT c.oid
FROM pg_catalog.pg_locks AS l
JOIN pg_catalog.pg_class AS c ON c.oid = l.relation AND c.relkind IN ('r', 'p', 'f', 'm')
LEFT JOIN pg_catalog.pg_proc AS p ON p.pronamespace = c.relnamespace AND p.proname = 'enqueue_strict'
WHERE l.pid = pg_backend_pid() AND l.mode IN ('RowExclusiveLock', 'AccessExclusiveLock')
    AND (p.oid IS NULL OR c.relname NOT IN ('message', 'late_message'))
