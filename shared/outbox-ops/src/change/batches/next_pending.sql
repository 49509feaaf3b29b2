-- outbox.next_pending
-- Find the next messages of a selection that are neither dispatched nor dead, in order of destination, group and id.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
--   $3 text     destination to go on in; the empty text at first
--   $4 text     group in it to go on in; the empty text stands for none
--   $5 bigint   id in that to go on after
--   $6 bigint   most rows to return
-- Returns destination, message_group (the empty text for none) and id. Locks nothing: outbox.reroute and outbox.discard_pending
-- check again.
-- Uses message_fresh_idx, message_group_idx and message_scheduled_idx, or message_age_idx where few messages wait, or message_pkey
-- for ids. The first two it enters where it went on; of scheduled and retrying messages without a group it reads all of a destination.
WITH unfinished AS MATERIALIZED (
    SELECT m.destination, coalesce(m.message_group, '') AS message_group, m.id
    FROM outbox.message AS m
    WHERE $1::bigint[] IS NOT NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      AND (m.destination, coalesce(m.message_group, ''), m.id) > ($3::text, $4::text, $5::bigint)
      -- include selection of ../../selection/selection.sql
    UNION ALL
    (SELECT m.destination, '', m.id
     FROM outbox.message AS m
     WHERE $1 IS NULL AND $2 ->> 'message_group' IS NULL
       AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
       AND (m.destination, m.id) > ($3, CASE WHEN $4 = '' THEN $5 ELSE 9223372036854775807 END)
       -- include selection of ../../selection/selection.sql
     ORDER BY m.destination, m.id
     LIMIT $6::bigint)
    UNION ALL
    SELECT m.destination, '', m.id
    FROM outbox.message AS m
    WHERE $1 IS NULL AND $2 ->> 'message_group' IS NULL
      AND m.message_group IS NULL AND m.available_at IS NOT NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      AND (m.destination, m.id) > ($3, CASE WHEN $4 = '' THEN $5 ELSE 9223372036854775807 END)
      -- include selection of ../../selection/selection.sql
    UNION ALL
    (SELECT m.destination, m.message_group, m.id
     FROM outbox.message AS m
     WHERE $1 IS NULL
       AND m.message_group IS NOT NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
       AND (m.destination, m.message_group, m.id) > ($3, $4, $5)
       -- include selection of ../../selection/selection.sql
     ORDER BY m.destination, m.message_group, m.id
     LIMIT $6)
)
SELECT destination, message_group, id
FROM unfinished
ORDER BY destination, message_group, id
LIMIT $6
