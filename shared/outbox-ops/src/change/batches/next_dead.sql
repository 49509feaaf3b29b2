-- outbox.next_dead
-- Find the next dead messages of a selection, in order of destination and id.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
--   $3 text     destination to go on in; the empty text at first
--   $4 bigint   id in it to go on after
--   $5 bigint   most rows to return
-- Returns destination and id. Locks nothing: redrive.sql and discard.sql check again.
-- Uses message_dead_idx, and begins there after $3 and $4.
SELECT m.destination, m.id
FROM outbox.message AS m
WHERE m.dead_at IS NOT NULL
  AND (m.destination, m.id) > ($3::text, $4::bigint)
  -- include selection of ../../selection/selection.sql
ORDER BY m.destination, m.id
LIMIT $5::bigint
