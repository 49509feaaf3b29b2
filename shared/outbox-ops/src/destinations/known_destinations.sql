-- outbox.known_destinations
-- List the destinations that a relay has had in its settings in the last seven days, which is how long outbox.run keeps a run.
--   $1 bigint most rows
-- Returns name, target and seen_seconds_ago, in order of their names.
-- Uses destination_pkey.
SELECT state.name,
       left(state.target, 1024) AS target,
       greatest(date_part('epoch', now() - state.target_seen_at), 0) AS seen_seconds_ago
FROM outbox.destination AS state
WHERE state.target IS NOT NULL
  AND state.name <> '_outbox_verify' -- Only probes go there.
  AND state.target_seen_at BETWEEN now() - interval '7 days' AND now() + interval '7 days'
ORDER BY state.name
LIMIT $1::bigint
