-- outbox.foresee_refusals
-- Find the destinations that would refuse a relay's targets. It writes nothing.
--   $1 text[]    destinations, each once
--   $2 text[]    target of each
--   $3 boolean[] whether the endpoint of each is an emulator's
-- Returns the columns of keep_targets.sql, in order of the destinations' names.
SELECT state.name AS destination, given.target, state.kept_target,
       outbox.is_same_target(state.kept_target, given.target) OR outbox.target_account(given.target) IS NULL AS is_emulated
FROM unnest($1::text[], $2::text[], $3::boolean[]) AS given (name, target, is_emulated)
JOIN outbox.destination AS state ON state.name = given.name
WHERE outbox.refuses_target(state.kept_target, state.reaches_aws, given.target, given.is_emulated)
ORDER BY state.name
