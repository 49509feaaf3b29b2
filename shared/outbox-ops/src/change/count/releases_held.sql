-- outbox.releases_held
-- Count the waiting messages that are held now, and would not be if the dead messages of a selection were deleted or moved.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
--   $3 text     for a move: its destination, whose own dead messages stay ahead of their groups; NULL for a discard
-- Returns n_messages. Several dead messages can hold one group. The group then goes on only up to the first of them that stays.
-- An erased message can't be moved, so it is among those that stay.
-- Uses message_held_idx and message_group_idx, or message_pkey for ids.
WITH selected AS MATERIALIZED (
    SELECT m.destination, m.message_group, min(m.id) AS first_id
    FROM outbox.message AS m
    WHERE m.holds_group AND m.destination IS DISTINCT FROM $3::text AND ($3 IS NULL OR m.erased_at IS NULL)
      -- include selection of ../../selection/selection.sql
    GROUP BY m.destination, m.message_group
),
freed AS MATERIALIZED (
    SELECT selected.*, coalesce(staying.first_id, 9223372036854775807) AS held_from
    FROM selected
    CROSS JOIN LATERAL (
        -- The sum keeps the planner from walking the primary key.
        SELECT min(m.id + 0) AS first_id
        FROM outbox.message AS m
        WHERE m.holds_group AND m.destination = selected.destination AND m.message_group = selected.message_group
          AND (
              ($3 IS NULL OR m.erased_at IS NULL)
              -- include selection of ../../selection/selection.sql
          ) IS NOT TRUE
    ) AS staying
)
SELECT coalesce(sum(behind.n_messages), 0)::bigint AS n_messages
FROM freed
CROSS JOIN LATERAL (
    -- The conditions fit only the index of groups, as in claim_groups.sql.
    SELECT count(*) FILTER (WHERE m.dead_at IS NULL AND m.id < freed.held_from) AS n_messages
    FROM outbox.message AS m
    WHERE m.destination = freed.destination
      AND (m.message_group, m.id) > (freed.message_group, freed.first_id)
      AND m.message_group <= freed.message_group
      AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
) AS behind
WHERE freed.first_id < freed.held_from
