-- outbox.missed
-- Find the unfinished messages that a query would miss if it started at the bookmark. It reads them without the bookmark.
--   $1 bigint NULL to read all of them. Or the highest id of a part of the table, where that would take too long.
--   $2 bigint how many rows such a part has
-- Returns n_missed, first_id of those, and next_id: the start of the next part, or NULL after the last.
-- n_delayed counts the rows read that are scheduled for later or hold a group.
-- Uses message_fresh_idx, message_age_idx and message_held_idx, or message_pkey for a part. Walks it on purpose.
WITH in_table AS (
    (SELECT m.id, m.destination, m.message_group, m.created_at, m.available_at, m.first_failed_at, true AS is_pending, m.holds_group
     FROM outbox.message AS m
     WHERE $1::bigint IS NULL AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
     ORDER BY m.destination, m.id)
    UNION ALL
    (SELECT m.id, m.destination, m.message_group, m.created_at, m.available_at, m.first_failed_at, true, m.holds_group
     FROM outbox.message AS m
     WHERE $1 IS NULL AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
     ORDER BY m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)))
    UNION ALL
    (SELECT m.id, m.destination, m.message_group, m.created_at, m.available_at, m.first_failed_at, false, m.holds_group
     FROM outbox.message AS m
     WHERE $1 IS NULL AND m.holds_group
     ORDER BY m.destination, m.message_group)
    UNION ALL
    (SELECT m.id, m.destination, m.message_group, m.created_at, m.available_at, m.first_failed_at,
            m.dispatched_at IS NULL AND m.dead_at IS NULL, m.holds_group
     FROM outbox.message AS m
     WHERE m.id <= $1
     ORDER BY m.id DESC
     LIMIT $2::bigint)
),
bounds AS MATERIALIZED (
    SELECT jsonb_object_agg(b.destination, b) AS by_name
    -- begin bounds NULL
    FROM outbox.bounds(NULL)
    -- end bounds
    AS b
),
compared AS (
    SELECT id,
           available_at > now() OR holds_group AS is_delayed,
           CASE
               WHEN NOT is_pending AND NOT holds_group THEN true
               -- A held group matters only where a message waits.
               WHEN NOT is_pending AND (by_name ? destination) IS NOT TRUE THEN true
               WHEN message_group IS NULL AND available_at IS NULL THEN id >= (by_name #>> ARRAY[destination, 'fresh_from'])::bigint
               WHEN is_pending AND (since >= (by_name #>> ARRAY[destination, 'since_from'])::timestamptz) IS NOT TRUE THEN false
               WHEN message_group IS NULL THEN available_at >= (by_name #>> ARRAY[destination, 'scheduled_from'])::timestamptz
               ELSE id >= least((by_name #>> ARRAY[destination, 'groups', message_group])::bigint,
                                (by_name #>> ARRAY[destination, 'unlisted_from'])::bigint)
           END AS is_covered
    FROM (
        SELECT *, coalesce(first_failed_at, greatest(created_at, available_at)) AS since, (SELECT by_name FROM bounds) FROM in_table
    ) AS message
    OFFSET 0 -- Otherwise each aggregate below would repeat the comparison.
)
SELECT count(*) FILTER (WHERE is_covered IS NOT TRUE) AS n_missed,
       min(id) FILTER (WHERE is_covered IS NOT TRUE) AS first_id,
       CASE WHEN $1 IS NOT NULL AND count(*) = $2 THEN min(id) END AS next_id,
       count(*) FILTER (WHERE is_delayed) AS n_delayed
FROM compared
