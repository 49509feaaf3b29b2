-- outbox.timer_runs
-- Look up the runs that show whether a stack's schedules and wakes work. Runs of a service or another stack don't count.
--   $1 text the stack's name. A run has the first 31 characters of its function's name.
-- Returns how many seconds ago they ended, or NULL: the relay's latest run that no wake started, its latest that one did, the latest
-- purge, and the relay's oldest run that is still recorded. Idle runs share a row, which has the start of the first.
-- It goes through run_latest_idx.
WITH of_relay AS NOT MATERIALIZED (
    SELECT ended_at, report ? 'woken' AS is_woken, to_timestamp((report -> 'idle_since')::double precision) AS idle_since
    FROM outbox.run WHERE function = 'relay' AND starts_with(run_by, left($1::text || '-relay', 31) || '/')
)
SELECT
    (SELECT date_part('epoch', clock_timestamp() - ended_at) FROM of_relay WHERE NOT is_woken ORDER BY ended_at DESC LIMIT 1) AS relay_seconds,
    (SELECT date_part('epoch', clock_timestamp() - ended_at) FROM of_relay WHERE is_woken ORDER BY ended_at DESC LIMIT 1) AS woken_seconds,
    (SELECT date_part('epoch', clock_timestamp() - ended_at)
     FROM outbox.run WHERE function = 'purge' AND starts_with(run_by, left($1::text || '-purge', 31) || '/')
     ORDER BY ended_at DESC LIMIT 1) AS purge_seconds,
    (SELECT date_part('epoch', clock_timestamp() - min(least(idle_since, ended_at))) FROM of_relay) AS first_seconds
