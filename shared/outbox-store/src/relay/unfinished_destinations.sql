-- outbox.unfinished_destinations
-- List the destinations that have a message which is neither dispatched nor dead.
-- Returns name, twice for a destination that is in both indexes.
-- Uses message_fresh_idx and message_age_idx, one step for each destination.
WITH RECURSIVE fresh (name) AS (
    SELECT '' COLLATE "C"
    UNION ALL
    SELECT next.destination
    FROM fresh
    CROSS JOIN LATERAL (
        SELECT m.destination
        FROM outbox.message AS m
        WHERE m.destination > fresh.name
          AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        ORDER BY m.destination, m.id
        LIMIT 1
    ) AS next
),
other (name) AS (
    SELECT '' COLLATE "C"
    UNION ALL
    SELECT next.destination
    FROM other
    CROSS JOIN LATERAL (
        SELECT m.destination
        FROM outbox.message AS m
        WHERE m.destination > other.name
          AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        ORDER BY m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
        LIMIT 1
    ) AS next
)
SELECT name FROM fresh WHERE name <> ''
UNION ALL
SELECT name FROM other WHERE name <> ''
