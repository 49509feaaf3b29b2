-- outbox.refusals
-- List the destinations that have refused a relay's target in the last ten minutes, or in the last week if no other relay has run since.
-- Returns destination, target, kept_target, seconds_ago and lacks_relay, in order of their names; 1000 at most.
SELECT state.name AS destination,
       left(state.refused_target, 1024) AS target,
       left(state.kept_target, 1024) AS kept_target,
       greatest(date_part('epoch', now() - state.refused_at), 0) AS seconds_ago,
       state.lacks_relay
FROM outbox.destination AS state
WHERE state.refused_target IS NOT NULL AND state.kept_target IS NOT NULL
  AND state.refused_at BETWEEN now() - CASE WHEN state.lacks_relay THEN interval '7 days' ELSE interval '10 minutes' END AND now() + interval '7 days'
ORDER BY state.name
LIMIT 1000
