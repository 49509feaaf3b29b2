-- outbox.claimable
-- Count the messages that a claim could take now, up to a bound: how much there is to do for several relays.
--   $1 text[]  destinations
--   $2 bigint  most messages to count; no more than 50,000 groups are visited
--   $3 bigint  most messages to count of one group, which is the work of one relay
-- Returns n_messages. Those count that wait behind a head that can be claimed, and none of a group whose head can't; nor
-- what is leased, scheduled for later, or of a destination that is paused or whose breaker is open.
-- Uses message_fresh_idx, message_scheduled_idx and message_group_idx.
WITH RECURSIVE open (destination) AS (
    SELECT asked.name
    FROM unnest($1::text[]) AS asked (name)
    WHERE NOT EXISTS (
        SELECT FROM outbox.destination AS state
        WHERE (state.name = asked.name AND (state.paused_at IS NOT NULL OR state.breaker_opened_at IS NOT NULL))
           OR (state.name = '*' AND state.paused_at IS NOT NULL)
    )
), visited (destination, message_group, is_claimable, place) AS (
    -- As in groups.sql, one step for each group, however many messages wait in it.
    SELECT open.destination, '' COLLATE "C", false, 0
    FROM open
    UNION ALL
    SELECT visited.destination, head.message_group, head.is_claimable, visited.place + 1
    FROM visited
    CROSS JOIN LATERAL (
        SELECT m.message_group,
               m.dead_at IS NULL
                   AND (m.available_at IS NULL OR m.available_at <= now())
                   AND (m.locked_until IS NULL OR m.locked_until <= now()) AS is_claimable
        FROM outbox.message AS m
        WHERE m.destination >= visited.destination
          AND m.destination <= visited.destination
          AND m.message_group > visited.message_group
          AND m.dispatched_at IS NULL
          AND (m.dead_at IS NULL OR m.holds_group)
        ORDER BY m.destination, m.message_group, m.id
        LIMIT 1
    ) AS head
    -- Half a second of visits, however many of the groups can't be claimed.
    WHERE visited.place < 50000 / greatest(cardinality($1::text[]), 1)
)
SELECT count(*) AS n_messages
FROM (
    SELECT
    FROM open
    CROSS JOIN LATERAL (
        SELECT m.locked_until
        FROM outbox.message AS m
        WHERE m.destination >= open.destination AND m.destination <= open.destination
          AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        UNION ALL
        SELECT m.locked_until
        FROM outbox.message AS m
        WHERE m.destination >= open.destination AND m.destination <= open.destination
          AND m.message_group IS NULL AND m.available_at <= now() AND m.dispatched_at IS NULL AND m.dead_at IS NULL
    ) AS ungrouped
    WHERE ungrouped.locked_until IS NULL OR ungrouped.locked_until <= now()
    UNION ALL
    SELECT
    FROM visited
    CROSS JOIN LATERAL (
        -- An equality, for a group's bounds end a scan only behind one; the order by group is that of this index alone.
        SELECT m.available_at, m.locked_until
        FROM outbox.message AS m
        WHERE m.destination = visited.destination
          AND m.message_group >= visited.message_group AND m.message_group <= visited.message_group
          AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
          AND m.dead_at IS NULL
        ORDER BY m.message_group, m.id
        LIMIT $3::bigint
    ) AS grouped
    WHERE visited.is_claimable
      AND (grouped.available_at IS NULL OR grouped.available_at <= now())
      AND (grouped.locked_until IS NULL OR grouped.locked_until <= now())
    LIMIT $2::bigint
) AS counted
