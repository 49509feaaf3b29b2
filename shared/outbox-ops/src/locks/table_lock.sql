-- outbox.table_lock
-- Find the locks that keep everybody from writing to one of the schema's tables, or also from reading it. A request for such a lock does
-- that too, because later statements queue behind it. VACUUM and CREATE INDEX CONCURRENTLY work under a weaker lock.
-- It reads only catalogs, so it doesn't wait for these locks. Every login may read pg_locks.
--   $1 text  name of the outbox's schema
-- Returns a row for each lock, those on the message table first, and a granted one before a request:
--   relation (with its schema), name (without), and mode as in pg_locks
--   waits_for, the processes that keep it from being granted (0 for a prepared transaction)
--   n_waiting, the other sessions that wait to read or write there, and waited_seconds, their longest wait or that of the request itself
--   its transaction's pid, login and application_name, or else prepared_name; and open_seconds, if this login can see its age
WITH locks AS MATERIALIZED (
    SELECT * FROM pg_catalog.pg_locks WHERE locktype IN ('relation', 'transactionid')
)
SELECT format('%I.%I', n.nspname, c.relname) AS relation,
       c.relname::text AS name,
       l.mode,
       CASE WHEN l.granted THEN '{}' ELSE pg_blocking_pids(l.pid) END AS waits_for,
       queue.n_waiting,
       coalesce(date_part('epoch', clock_timestamp() - least(queue.since, l.waitstart)), 0) AS waited_seconds,
       l.pid,
       session.usename::text AS login,
       nullif(session.application_name, '') AS application_name,
       prepared.gid AS prepared_name,
       date_part('epoch', clock_timestamp() - coalesce(session.xact_start, prepared.prepared)) AS open_seconds
FROM locks AS l
JOIN pg_catalog.pg_database AS d ON d.oid = l.database
JOIN pg_catalog.pg_class AS c ON c.oid = l.relation
JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
CROSS JOIN LATERAL (
    SELECT count(*) AS n_waiting, min(wanted.waitstart) AS since
    FROM locks AS wanted
    WHERE (wanted.database, wanted.relation) = (l.database, l.relation) AND NOT wanted.granted
      AND wanted.mode IN ('AccessShareLock', 'RowShareLock', 'RowExclusiveLock')
) AS queue
LEFT JOIN pg_catalog.pg_stat_activity AS session ON session.pid = l.pid
LEFT JOIN (locks AS own JOIN pg_catalog.pg_prepared_xacts AS prepared ON prepared.transaction = own.transactionid AND own.granted)
    ON own.virtualtransaction = l.virtualtransaction
WHERE l.mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
  AND d.datname = current_database() AND n.nspname = $1::text
ORDER BY c.relname = 'message' DESC, c.relkind = 'r' DESC, l.granted DESC, l.waitstart, l.pid
