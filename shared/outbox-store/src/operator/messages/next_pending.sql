-- outbox.next_pending
-- Find the next messages of a selection that are neither dispatched nor dead, in order of destination, group and id.
--   $1 bigint[] ids, or NULL for any
--   $2 text     destination, or NULL for any
--   $3 text     last error code, or NULL for any
--   $4 text     message group, or NULL for any
--   $5 text     destination to go on in; the empty text at first
--   $6 text     group in it to go on in; the empty text stands for none
--   $7 bigint   id in that to go on after
--   $8 bigint   most rows to return
-- Returns destination, message_group (the empty text for none) and id. Locks nothing: outbox.reroute and outbox.discard_pending
-- check again.
-- Uses message_fresh_idx, message_group_idx and message_scheduled_idx, or message_age_idx where few messages wait, or message_pkey
-- for ids. The first two it enters where it went on; of scheduled and retrying messages without a group it reads all of a destination.
WITH unfinished AS MATERIALIZED (
    SELECT m.destination, coalesce(m.message_group, '') AS message_group, m.id
    FROM outbox.message AS m
    WHERE m.id = ANY ($1::bigint[]) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      AND (m.destination, coalesce(m.message_group, ''), m.id) > ($5::text, $6::text, $7::bigint)
      AND ($2::text IS NULL OR m.destination = $2)
      AND ($3::text IS NULL OR m.last_error_code = $3)
      AND ($4::text IS NULL OR m.message_group = $4)
    UNION ALL
    (SELECT m.destination, '', m.id
     FROM outbox.message AS m
     WHERE $1 IS NULL AND $4 IS NULL
       AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
       AND (m.destination, m.id) > ($5, CASE WHEN $6 = '' THEN $7 ELSE 9223372036854775807 END)
       AND ($2 IS NULL OR (m.destination >= $2 AND m.destination <= $2))
       AND ($3 IS NULL OR m.last_error_code = $3)
     ORDER BY m.destination, m.id
     LIMIT $8::bigint)
    UNION ALL
    SELECT m.destination, '', m.id
    FROM outbox.message AS m
    WHERE $1 IS NULL AND $4 IS NULL
      AND m.message_group IS NULL AND m.available_at IS NOT NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      AND (m.destination, m.id) > ($5, CASE WHEN $6 = '' THEN $7 ELSE 9223372036854775807 END)
      AND ($2 IS NULL OR (m.destination >= $2 AND m.destination <= $2))
      AND ($3 IS NULL OR m.last_error_code = $3)
    UNION ALL
    (SELECT m.destination, m.message_group, m.id
     FROM outbox.message AS m
     WHERE $1 IS NULL
       AND m.message_group IS NOT NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
       AND (m.destination, m.message_group, m.id) > ($5, $6, $7)
       AND ($2 IS NULL OR (m.destination >= $2 AND m.destination <= $2))
       AND ($3 IS NULL OR m.last_error_code = $3)
       AND ($4 IS NULL OR m.message_group = $4)
     ORDER BY m.destination, m.message_group, m.id
     LIMIT $8)
)
SELECT destination, message_group, id
FROM unfinished
ORDER BY destination, message_group, id
LIMIT $8
