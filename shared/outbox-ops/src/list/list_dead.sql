-- outbox.list_dead
-- List the dead messages that match, in order of id.
--   $1 and the rest as in list.sql, except its last
-- Returns the messages as list.sql does.
-- Uses message_dead_idx and message_pkey. Reads every dead message's entry, of one destination if it is given.
-- The sum keeps the planner from walking the primary key instead.
WITH dead AS MATERIALIZED (
    SELECT m.id
    FROM outbox.message AS m
    WHERE m.dead_at IS NOT NULL
      -- include selection of ../selection/selection.sql
      AND m.id + 0 > $4::bigint AND m.id + 0 < $5::bigint
),
found AS MATERIALIZED (
    SELECT id
    FROM dead
    ORDER BY CASE WHEN $3::boolean THEN -id ELSE id END
    LIMIT $6::bigint
)
-- include columns of list.sql
       (extract(epoch FROM now()) * 1000)::bigint AS now_ms
FROM outbox.message_status AS s
WHERE s.id = ANY (ARRAY(SELECT id FROM found))
ORDER BY CASE WHEN $3 THEN -s.id ELSE s.id END
