-- outbox.unfinished
-- Find out whether the table has any message that is neither dispatched nor dead, due or not, paused or not. It costs less than due.sql.
--   $1 boolean whether to read the table even while the bookmark is in use, which is slow
-- Returns any_unfinished, or NULL if it did not read the table. The columns of bookmark_state.sql follow.
-- Uses message_fresh_idx and message_age_idx.
WITH looked AS MATERIALIZED (
    SELECT CASE WHEN $1::boolean OR (pg_sequence_last_value(to_regclass('outbox.late_below')) > 0) IS NOT TRUE THEN
        EXISTS (
            SELECT FROM outbox.message AS m
            WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        ) OR EXISTS (
            SELECT FROM outbox.message AS m
            WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        )
    END AS any_unfinished
)
-- The lateral reference makes the counters include the scans above.
SELECT state.*
FROM looked
CROSS JOIN LATERAL (SELECT looked.any_unfinished, is_in_use, dead_entries, extra_pages FROM outbox.bookmark_state OFFSET 0) AS state
