-- outbox.dead_summary
-- Count the dead messages of a selection, per destination and code.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
-- Returns destination, code (NULL if they have none), n_messages and oldest_dead_seconds, in no order.
-- Uses message_dead_idx, or message_pkey for ids.
SELECT m.destination,
       m.last_error_code AS code,
       count(*) AS n_messages,
       extract(epoch FROM now() - min(m.dead_at))::double precision AS oldest_dead_seconds
FROM outbox.message AS m
WHERE m.dead_at IS NOT NULL
  -- include selection of selection.sql
GROUP BY m.destination, m.last_error_code
