-- outbox.list_unfinished
-- List the messages that match out of those that are neither dispatched nor dead, in order of id.
--   $1 text  state: pending or claimed; of the pending ones due, retrying or scheduled; unfinished for all
--   $2 and the rest as in list.sql, except its last
-- Returns the messages as list.sql does.
-- Uses message_fresh_idx, message_age_idx and message_pkey. Reads the whole backlog's entries, of one destination if it is
-- given. The sum keeps the planner from walking the primary key from $10 on instead.
WITH unfinished AS MATERIALIZED (
    SELECT id
    FROM outbox.message
    WHERE message_group IS NULL AND available_at IS NULL AND dispatched_at IS NULL AND dead_at IS NULL
      AND $1::text = ANY (
              CASE
                  WHEN locked_until > now() THEN ARRAY['claimed', 'unfinished']
                  WHEN available_at IS NULL OR available_at <= now() THEN ARRAY['pending', 'due', 'unfinished']
                  WHEN first_failed_at IS NOT NULL THEN ARRAY['pending', 'retrying', 'unfinished']
                  ELSE ARRAY['pending', 'scheduled', 'unfinished']
              END
          )
      AND ($2::text IS NULL OR (destination >= $2 AND destination <= $2))
      -- include filters of list.sql
      AND CASE WHEN $9::boolean THEN id + 0 < $10::bigint ELSE id + 0 > $10 END
    UNION ALL
    SELECT id
    FROM outbox.message
    WHERE (message_group IS NOT NULL OR available_at IS NOT NULL) AND dispatched_at IS NULL AND dead_at IS NULL
      AND $1::text = ANY (
              CASE
                  WHEN locked_until > now() THEN ARRAY['claimed', 'unfinished']
                  WHEN available_at IS NULL OR available_at <= now() THEN ARRAY['pending', 'due', 'unfinished']
                  WHEN first_failed_at IS NOT NULL THEN ARRAY['pending', 'retrying', 'unfinished']
                  ELSE ARRAY['pending', 'scheduled', 'unfinished']
              END
          )
      AND ($2::text IS NULL OR (destination >= $2 AND destination <= $2))
      -- include filters of list.sql
      AND CASE WHEN $9::boolean THEN id + 0 < $10::bigint ELSE id + 0 > $10 END
),
found AS MATERIALIZED (
    SELECT id
    FROM unfinished
    ORDER BY CASE WHEN $9 THEN -id ELSE id END
    LIMIT $11::bigint
)
-- include columns of list.sql
       (extract(epoch FROM now()) * 1000)::bigint AS now_ms
FROM outbox.message_status AS s
WHERE s.id = ANY (ARRAY(SELECT id FROM found))
ORDER BY CASE WHEN $9 THEN -s.id ELSE s.id END
