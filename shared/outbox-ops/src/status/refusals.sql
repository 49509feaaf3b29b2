-- outbox.refusals
-- List the destinations that have refused a relay's target in the last ten minutes, or in the last week if no other relay has run since.
-- Returns the columns of keep_targets.sql, and relay, seconds_ago, lacks_relay and is_relay_late, in order of their names; 1000 at most.
SELECT state.name AS destination,
       left(state.refused_target, 1024) AS target,
       left(state.kept_target, 1024) AS kept_target,
       state.refused_emulator AS is_emulated,
       left(state.refused_by, 256) AS relay,
       greatest(date_part('epoch', now() - state.refused_at), 0) AS seconds_ago,
       state.lacks_relay,
       (state.served_until < now()) IS TRUE AS is_relay_late
FROM outbox.destination AS state
WHERE state.refused_target IS NOT NULL AND state.kept_target IS NOT NULL
  AND state.refused_at BETWEEN now() - CASE WHEN state.lacks_relay THEN interval '7 days' ELSE interval '10 minutes' END AND now() + interval '7 days'
ORDER BY state.name
LIMIT 1000
