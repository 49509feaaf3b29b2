-- outbox.refusals
-- List the destinations that have refused a relay's target in the last ten minutes, or in the last week if no other relay has run since.
-- Returns destination, target, kept_target, seconds_ago and lacks_relay, in order of their names; 1000 at most.
SELECT state.name AS destination,
       left(state.refused_target, 1024) AS target,
       left(state.kept_target, 1024) AS kept_target,
       greatest(date_part('epoch', now() - state.refused_at), 0) AS seconds_ago,
       since.lacks_relay
FROM outbox.destination AS state
-- A relay of 0.11.0 doesn't clear the flag, but it records its target every hour.
CROSS JOIN LATERAL (
    SELECT state.lacks_relay AND (state.target_seen_at > state.refused_at AND state.target = state.kept_target) IS NOT TRUE AS lacks_relay
) AS since
WHERE state.refused_target IS NOT NULL AND state.kept_target IS NOT NULL
  AND state.refused_at BETWEEN now() - CASE WHEN since.lacks_relay THEN interval '7 days' ELSE interval '10 minutes' END AND now() + interval '7 days'
ORDER BY state.name
LIMIT 1000
