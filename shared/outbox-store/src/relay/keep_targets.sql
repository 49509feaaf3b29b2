-- outbox.keep_targets
-- Find the destinations that refuse a relay's targets. sql/schema/targets.sql has the rule. It goes with each poll, in the same round trip.
--   $1 text[] destinations, each once
--   $2 text[] target of each
-- Returns destination, target and kept_target.
SELECT destination, target, kept_target FROM outbox.keep_targets($1::text[], $2::text[])
