-- outbox.unfinished
-- Find out whether the table has any message that is neither dispatched nor dead, due or not, paused or not. It costs less than due.sql.
-- Returns any_unfinished, and any_due_soon: whether one is due within three seconds, or has failed. Both are NULL while the bookmark is
-- in use, because reading the table would be slow. The columns of bookmark_state.sql follow.
-- Uses message_fresh_idx and message_age_idx, one step for each destination whose messages are all for later.
WITH RECURSIVE other (destination, is_due_soon) AS (
    SELECT '' COLLATE "C", NULL::boolean
    UNION ALL
    SELECT next.destination, next.since <= now() + interval '3 seconds'
    FROM other
    CROSS JOIN LATERAL (
        SELECT m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) AS since
        FROM outbox.message AS m
        WHERE m.destination > other.destination
          AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        ORDER BY 1, 2
        LIMIT 1
    ) AS next
    WHERE other.is_due_soon IS NOT TRUE
),
looked AS MATERIALIZED (
    SELECT CASE
        WHEN pg_sequence_last_value(to_regclass('outbox.late_below')) > 0 THEN NULL
        WHEN EXISTS (
            SELECT FROM outbox.message AS m
            WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        ) THEN 'soon'
        ELSE (SELECT CASE bool_or(is_due_soon) WHEN true THEN 'soon' WHEN false THEN 'later' ELSE 'never' END FROM other)
    END AS due
)
-- The lateral reference makes the counters include the scans above.
SELECT state.*
FROM looked
CROSS JOIN LATERAL (
    SELECT looked.due <> 'never' AS any_unfinished, looked.due = 'soon' AS any_due_soon, is_in_use, dead_entries, extra_pages,
           row_security_active('outbox.message'::regclass) AS has_row_security
    FROM outbox.bookmark_state
    OFFSET 0
) AS state
