-- outbox.last_runs
-- Look up the latest run of the relay and of the purge.
-- Returns function, run_by, ended_at in UTC, ended_seconds_ago, duration_seconds, error_code and report; nothing for a
-- function that has not run yet.
-- A run by hand records no interval_seconds. It inherits that of an earlier run if it ended within that interval.
-- Stored runs of schema version 15 have the key payloads_apart, which is no part of a report. Nor are idle_since and the figures of figures.rs.
-- It skips runs that are dated over an hour ahead, because such a run would hide every later one. The hour allows for clock skew after
-- a failover.
-- It goes through run_latest_idx, and reads the skipped runs and at most 100 others of each function.
SELECT latest.function,
       latest.run_by,
       (to_json(latest.ended_at AT TIME ZONE 'UTC') #>> '{}') || 'Z' AS ended_at,
       extract(epoch FROM clock_timestamp() - latest.ended_at)::double precision AS ended_seconds_ago,
       extract(epoch FROM latest.ended_at - latest.started_at)::double precision AS duration_seconds,
       latest.error_code,
       (latest.report - '{payloads_apart, idle_since, by_destination, by_destination_cut}'::text[]) || coalesce(timer.report, '{}') AS report
FROM (VALUES ('relay'), ('purge')) AS asked (function)
CROSS JOIN LATERAL (
    SELECT *
    FROM outbox.run AS r
    WHERE r.function = asked.function AND r.ended_at <= clock_timestamp() + interval '1 hour'
    ORDER BY r.ended_at DESC
    LIMIT 1
) AS latest
LEFT JOIN LATERAL (
    SELECT jsonb_build_object('interval_seconds', recent.seconds) AS report
    FROM (
        SELECT r.ended_at, r.report -> 'interval_seconds' AS seconds
        FROM outbox.run AS r
        WHERE r.function = asked.function AND r.ended_at <= latest.ended_at
        ORDER BY r.ended_at DESC
        LIMIT 100
    ) AS recent
    WHERE recent.seconds >= to_jsonb(extract(epoch FROM latest.ended_at - recent.ended_at))
    ORDER BY recent.ended_at DESC
    LIMIT 1
) AS timer ON true
