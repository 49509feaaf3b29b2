-- outbox.prepare_bookmark
-- Decide whether the bookmark is worth moving, and prepare that.
--   $1 boolean whether the relay has claimed many messages since it last moved the bookmark, or finds its scans slow without one
-- Returns is_needed: move_bookmark.sql should follow, in another transaction.
SELECT outbox.prepare_bookmark($1::boolean) AS is_needed
