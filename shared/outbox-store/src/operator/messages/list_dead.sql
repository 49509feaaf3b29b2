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
SELECT s.id, s.message_id, s.destination, s.message_type, s.message_group, s.status, s.attempts,
       (extract(epoch FROM s.created_at) * 1000)::bigint AS created_ms,
       (extract(epoch FROM CASE s.available_at
            WHEN 'infinity' THEN timestamptz '9999-12-31 00:00+00'
            WHEN '-infinity' THEN timestamptz '0001-01-01 00:00+00'
            ELSE s.available_at
        END) * 1000)::bigint AS available_ms,
       (extract(epoch FROM s.dispatched_at) * 1000)::bigint AS dispatched_ms,
       (extract(epoch FROM s.dead_at) * 1000)::bigint AS dead_ms,
       s.dead_reason, s.last_error_code, s.correlation_id,
       (extract(epoch FROM now()) * 1000)::bigint AS now_ms
FROM outbox.message_status AS s
WHERE s.id = ANY (ARRAY(SELECT id FROM found))
ORDER BY CASE WHEN $9 THEN -s.id ELSE s.id END
