-- outbox.erasure_rows
-- Read what an erasure needs to know of these messages.
--   $1 bigint[]  ids
-- Returns those that still exist.
-- Uses message_pkey.
SELECT id, coalesce(sent_as, message_id) AS message_id, destination, erased_at IS NOT NULL AS is_erased, holds_group
FROM outbox.message
WHERE id = ANY ($1::bigint[])
