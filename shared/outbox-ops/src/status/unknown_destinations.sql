-- outbox.unknown_destinations
-- Find the destinations that no relay has in its settings. Each run records the due destinations that it lacks. Only each function's or
-- machine's latest run counts, and only if it ended after the oldest message became due.
--   $1 text[]    destinations
--   $2 bigint[]  when the oldest message of each became due, in microseconds since 1970, or NULL if none is due
-- Returns destination, in order of their names.
-- Uses run_latest_idx and destination_pkey.
WITH recent_run AS MATERIALIZED (
    SELECT * FROM outbox.run WHERE function = 'relay' AND error_code IS NULL ORDER BY ended_at DESC LIMIT 100
),
latest_run AS MATERIALIZED (
    SELECT DISTINCT ON (split_part(r.run_by, '/', 1))
           extract(epoch FROM r.ended_at) * 1000000 AS ended_us, r.report -> 'unknown_destinations' AS unknown_destinations,
           r.report ->> 'settings' AS settings
    FROM recent_run AS r
    -- A run counts until ten minutes after the next one is expected.
    WHERE (r.ended_at > now() - interval '10 minutes'
           OR r.report -> 'interval_seconds' > to_jsonb(extract(epoch FROM now() - interval '10 minutes' - r.ended_at)))
      -- A run of an earlier version says nothing.
      AND r.report -> 'unknown_destinations' IS NOT NULL
      AND r.report ->> 'oldest_due_seconds' IS NOT NULL
    ORDER BY split_part(r.run_by, '/', 1), r.ended_at DESC
)
SELECT due.destination
FROM unnest($1::text[], $2::bigint[]) AS due (destination, since_us)
WHERE (SELECT bool_and(run.unknown_destinations ? due.destination) FROM latest_run AS run WHERE run.ended_us >= due.since_us)
  -- A relay with other settings may have it, and not have ended a run since.
  AND NOT EXISTS (
      SELECT FROM recent_run AS other
      WHERE other.ended_at > now() - interval '2 minutes' AND NOT other.report -> 'unknown_destinations' ? due.destination
        AND other.report ->> 'settings' <> ALL (SELECT run.settings FROM latest_run AS run WHERE run.ended_us >= due.since_us)
        AND EXISTS (SELECT FROM outbox.destination AS state WHERE state.name = due.destination AND state.target IS NOT NULL)
  )
ORDER BY due.destination COLLATE "C"
