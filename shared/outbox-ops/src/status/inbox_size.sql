-- outbox.inbox_size
-- Estimate the inbox's size without reading it. A crash or a failover resets n_live_tup, but not reltuples.
-- Returns rows and bytes, or no row if the inbox takes no space. It doesn't wait for a lock, such as that of VACUUM FULL.
SELECT CASE WHEN greatest(stats.last_analyze, stats.last_autoanalyze, stats.last_vacuum, stats.last_autovacuum) IS NULL
            THEN greatest(stats.n_live_tup, inbox.reltuples::bigint)
            ELSE stats.n_live_tup
       END AS rows,
       pg_total_relation_size(inbox.oid) AS bytes
FROM pg_catalog.pg_class AS inbox
JOIN pg_catalog.pg_stat_all_tables AS stats ON stats.relid = inbox.oid
WHERE inbox.oid = to_regclass('outbox.inbox')
  AND CASE WHEN EXISTS (SELECT FROM pg_catalog.pg_locks AS l JOIN pg_catalog.pg_database AS d ON d.oid = l.database
                        WHERE d.datname = current_database() AND l.mode = 'AccessExclusiveLock'
                          AND l.relation IN (to_regclass('outbox.inbox'), to_regclass('outbox.inbox_pkey')))
           THEN false
           ELSE pg_relation_size(to_regclass('outbox.inbox')) > 0
      END
