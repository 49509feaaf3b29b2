SELECT numbackends AS sessions,
       (xact_commit + xact_rollback)::float8 AS transactions,
       (blks_hit + blks_read)::float8 AS buffers
FROM pg_stat_database
WHERE datname = $1
