-- outbox.erase_keys
-- Remove the group, correlation id and trace context of erased messages.
--   $1 bigint[]  ids
-- Returns nothing.
SELECT FROM outbox.erase_keys($1::bigint[])
