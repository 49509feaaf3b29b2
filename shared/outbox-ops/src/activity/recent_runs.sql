-- outbox.recent_runs
-- List the latest ten runs of the relay and the latest three of the purge.
-- Returns function, run_by, ended_ms, duration_ms, error_code, n_messages (dispatched or purged) and settings (a digest), newest first.
-- Uses run_latest_idx.
SELECT latest.function,
       latest.run_by,
       (extract(epoch FROM latest.ended_at) * 1000)::bigint AS ended_ms,
       (extract(epoch FROM latest.ended_at - latest.started_at) * 1000)::bigint AS duration_ms,
       latest.error_code,
       coalesce((latest.report -> wanted.counter)::bigint, 0) AS n_messages,
       latest.report ->> 'settings' AS settings
FROM (VALUES ('relay', 10, 'dispatched'), ('purge', 3, 'purged')) AS wanted (function, n_runs, counter)
CROSS JOIN LATERAL (
    SELECT *
    FROM outbox.run AS r
    WHERE r.function = wanted.function
    ORDER BY r.ended_at DESC
    LIMIT wanted.n_runs
) AS latest
ORDER BY latest.ended_at DESC
