-- outbox.list_unfinished
-- List the messages that match out of those that are neither dispatched nor dead, in order of id.
--   $1 and the rest as in list.sql, except its last
-- Returns the messages as list.sql does.
-- Uses message_fresh_idx, message_age_idx and message_pkey. Reads the whole backlog's entries, of one destination if it is
-- given. The sum keeps the planner from walking the primary key instead.
WITH unfinished AS MATERIALIZED (
    SELECT m.id
    FROM outbox.message AS m
    WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      -- include selection of ../selection/selection.sql
      AND m.id + 0 > $4::bigint AND m.id + 0 < $5::bigint
    UNION ALL
    SELECT m.id
    FROM outbox.message AS m
    WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      -- include selection of ../selection/selection.sql
      AND m.id + 0 > $4::bigint AND m.id + 0 < $5::bigint
),
found AS MATERIALIZED (
    SELECT id
    FROM unfinished
    ORDER BY CASE WHEN $3::boolean THEN -id ELSE id END
    LIMIT $6::bigint
)
-- include columns of list.sql
       (extract(epoch FROM now()) * 1000)::bigint AS now_ms
FROM outbox.message_status AS s
WHERE s.id = ANY (ARRAY(SELECT id FROM found))
ORDER BY CASE WHEN $3 THEN -s.id ELSE s.id END
