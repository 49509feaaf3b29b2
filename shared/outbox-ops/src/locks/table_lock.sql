-- outbox.table_lock
-- Find a lock that keeps everybody from reading one of the schema's tables. A request for such a lock does that too, because later
-- statements queue behind it. Every login may read pg_locks.
--   $1 text  name of the outbox's schema
-- Returns at most one row, preferably for the message table: relation, pid (NULL for a prepared transaction), and waits_for, the
-- processes that keep it from getting the lock (0 for a prepared transaction).
SELECT format('%I.%I', n.nspname, c.relname) AS relation,
       l.pid,
       CASE WHEN l.granted THEN '{}' ELSE pg_blocking_pids(l.pid) END AS waits_for
FROM pg_catalog.pg_locks AS l
JOIN pg_catalog.pg_database AS d ON d.oid = l.database
JOIN pg_catalog.pg_class AS c ON c.oid = l.relation
JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
WHERE l.mode = 'AccessExclusiveLock' AND l.locktype = 'relation' AND d.datname = current_database() AND n.nspname = $1::text
ORDER BY c.relname = 'message' DESC, c.relkind = 'r' DESC, l.granted DESC, l.waitstart
LIMIT 1
