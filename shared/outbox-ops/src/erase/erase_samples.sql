-- outbox.erase_samples
-- Replace the planner's samples after an erasure.
--   $1 text  the group or correlation id, or NULL
-- Returns each table that keeps its samples, with the cause.
SELECT problem FROM outbox.erase_samples($1::text) AS problem
