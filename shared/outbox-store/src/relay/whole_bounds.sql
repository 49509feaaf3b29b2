-- outbox.whole_bounds
-- Give bounds that start at the beginning of each index, as the function bounds does without a bookmark.
--   $1 text[] destinations
-- Returns the columns of that function.
--
-- The offset hides the values from the planner, so that the query around it has its usual plan.
SELECT asked.destination COLLATE "default" AS destination, bigint '-9223372036854775808' AS fresh_from,
       timestamptz '-infinity' AS scheduled_from, timestamptz '-infinity' AS since_from, jsonb '{}' AS groups,
       bigint '-9223372036854775808' AS unlisted_from
FROM (SELECT DISTINCT unnest($1::text[])) AS asked (destination)
OFFSET 0
