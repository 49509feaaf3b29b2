-- outbox.named_rows
-- List the rows that an erasure names.
--   $1 bigint[]  ids
--   $2 uuid[]    message ids
-- Returns id, message_id, destination and is_copy.
-- Uses message_pkey and message_identity_idx.
SELECT id, coalesce(sent_as, message_id) AS message_id, destination, replay_id IS NOT NULL AS is_copy
FROM outbox.message
WHERE id = ANY ($1::bigint[] || ARRAY(SELECT id FROM outbox.message WHERE message_id = ANY ($2::uuid[])))
