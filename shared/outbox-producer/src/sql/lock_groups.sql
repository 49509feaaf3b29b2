-- outbox.lock_groups
-- Lock the groups that the caller's transaction will enqueue to, where their destinations have commit order.
--   $1 text[]   the destination of each group
--   $2 text[]   the groups
--   $3 boolean  whether the transaction may enqueue to further groups
-- Returns nothing.
SELECT FROM outbox.lock_groups($1::text[], $2::text[], is_partial => $3::boolean)
