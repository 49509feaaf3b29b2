-- outbox.too_many_to_list
-- Check whether list_dead.sql or list_unfinished.sql would read more rows than allowed.
--   $1 boolean  true for the dead messages, false for the unfinished ones
--   $2 text     destination, or NULL for all
--   $3 bigint   most rows
-- Returns too_many.
-- Uses message_dead_idx, message_fresh_idx and message_age_idx.
SELECT EXISTS (
    SELECT
    FROM (
        SELECT destination
        FROM outbox.message
        WHERE $1::boolean AND dead_at IS NOT NULL
        UNION ALL
        SELECT destination
        FROM outbox.message
        WHERE NOT $1 AND message_group IS NULL AND available_at IS NULL AND dispatched_at IS NULL AND dead_at IS NULL
        UNION ALL
        SELECT destination
        FROM outbox.message
        WHERE NOT $1 AND (message_group IS NOT NULL OR available_at IS NOT NULL) AND dispatched_at IS NULL AND dead_at IS NULL
    ) AS kept
    WHERE $2::text IS NULL OR (destination >= $2 AND destination <= $2)
    OFFSET $3::bigint
) AS too_many
