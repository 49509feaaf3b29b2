-- outbox.keep_targets
-- Find the destinations that refuse a relay's targets, and record that. sql/schema/targets.sql has the rule.
--   $1 text[]    destinations, each once
--   $2 text[]    target of each
--   $3 boolean[] whether the endpoint of each is an emulator's
--   $4 text      the relay's name, or NULL
--   $5 bigint    how long it has had these settings, in milliseconds
--   $6 bigint    the longest expected gap between its polls, in milliseconds
-- Returns destination, target, kept_target and is_emulated.
SELECT destination, target, kept_target, is_emulated
FROM outbox.keep_targets($1::text[], $2::text[], $3::boolean[], $4::text, $5::bigint, $6::bigint)
