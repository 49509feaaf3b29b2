-- outbox.dead_among
-- Find the dead messages of a selection that has ids.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
-- Returns destination and id, in no order. Locks nothing: redrive.sql and discard.sql check again.
-- Uses message_pkey, or message_dead_idx where a destination is given.
SELECT m.destination, m.id
FROM outbox.message AS m
WHERE m.dead_at IS NOT NULL
  -- include selection of ../../selection/selection.sql
