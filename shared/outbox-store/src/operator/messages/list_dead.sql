-- outbox.list_dead
-- List the dead messages that match, in order of id.
--   $1 text  state: unused here, and NULL
--   $2 and the rest as in list.sql, except its last
-- Returns the messages as list.sql does.
-- Uses message_dead_idx and message_pkey. Reads every dead message's entry, of one destination if it is given.
-- The sum keeps the planner from walking the primary key from $10 on instead.
WITH dead AS MATERIALIZED (
    SELECT id
    FROM outbox.message
    WHERE dead_at IS NOT NULL
      AND $1::text IS NULL
      AND ($2::text IS NULL OR (destination >= $2 AND destination <= $2))
      -- include filters of list.sql
      AND CASE WHEN $9::boolean THEN id + 0 < $10::bigint ELSE id + 0 > $10 END
),
found AS MATERIALIZED (
    SELECT id
    FROM dead
    ORDER BY CASE WHEN $9 THEN -id ELSE id END
    LIMIT $11::bigint
)
-- include columns of list.sql
       (extract(epoch FROM now()) * 1000)::bigint AS now_ms
FROM outbox.message_status AS s
WHERE s.id = ANY (ARRAY(SELECT id FROM found))
ORDER BY CASE WHEN $9 THEN -s.id ELSE s.id END
