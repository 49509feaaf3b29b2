-- outbox.erase_mentions
-- Remove an erased group or correlation id from the other tables.
--   $1 text  the group or correlation id
-- Returns nothing.
SELECT FROM outbox.erase_mentions($1::text)
