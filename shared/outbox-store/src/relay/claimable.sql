-- outbox.claimable
-- Count the messages that a claim could take now, up to a bound: how much there is to do for several relays.
--   $1 text[]  destinations
--   $2 bigint  most messages to count; about 50,000 groups are visited at most
--   $3 bigint  most messages to count of one group, which is the work of one relay
-- Returns n_messages. Those count that wait behind a head that can be claimed, and none of a group whose head can't; nor
-- what is leased, scheduled for later, or of a destination that is paused or whose breaker is open.
-- Uses message_fresh_idx, message_scheduled_idx and message_group_idx.
--
-- claimable_unordered.sql has other lines for the marked variant.
WITH allowed AS MATERIALIZED (
    SELECT b.*
    -- begin bounds $1::text[]
    FROM outbox.bounds($1::text[])
    -- end bounds
    AS b
    WHERE NOT EXISTS (
        SELECT FROM outbox.destination AS state
        WHERE (state.name = b.destination AND (state.paused_at IS NOT NULL OR state.breaker_opened_at IS NOT NULL))
           OR (state.name = '*' AND state.paused_at IS NOT NULL)
    )
)
SELECT count(*) AS n_messages
FROM (
    SELECT
    FROM allowed
    CROSS JOIN LATERAL (
        (SELECT m.locked_until
         FROM outbox.message AS m
         WHERE allowed.fresh_from IS NOT NULL
           AND (m.destination, m.id) >= (allowed.destination, allowed.fresh_from) AND m.destination <= allowed.destination
           AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, m.id)
        UNION ALL
        (SELECT m.locked_until
         FROM outbox.message AS m
         -- begin variant
         WHERE m.destination = allowed.destination AND m.available_at BETWEEN allowed.scheduled_from AND now()
           AND m.message_group IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.available_at, m.id)
    ) AS ungrouped
    WHERE ungrouped.locked_until IS NULL OR ungrouped.locked_until <= now()
    UNION ALL
    SELECT
    FROM allowed
    CROSS JOIN LATERAL outbox.due_groups(allowed.destination, allowed.groups, allowed.unlisted_from, '', NULL) AS due
    -- Half a second of visits, however many of the groups can't be claimed.
    CROSS JOIN LATERAL outbox.group_heads(allowed.destination, due.groups, due.unlisted_from, '', 50000 / greatest(cardinality($1), 1)) AS head
    CROSS JOIN LATERAL (
        SELECT m.available_at, m.locked_until
        FROM outbox.message AS m
        WHERE m.destination = allowed.destination
          AND (m.message_group, m.id) >= (head.message_group, head.id) AND m.message_group <= head.message_group
          AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
          AND m.dead_at IS NULL
        ORDER BY m.message_group, m.id
        LIMIT $3::bigint
    ) AS grouped
    WHERE NOT head.is_dead AND head.free_at <= now()
      AND (grouped.available_at IS NULL OR grouped.available_at <= now())
      AND (grouped.locked_until IS NULL OR grouped.locked_until <= now())
    -- end variant
    LIMIT $2::bigint
) AS counted
