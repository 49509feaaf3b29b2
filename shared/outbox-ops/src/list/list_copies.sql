-- outbox.list_copies
-- List the messages that have a message id: one for each destination that it was enqueued to.
--   $1 uuid  message id
-- Returns the messages as list.sql does.
-- Uses message_identity_idx and message_pkey.
-- include columns of list.sql
       (extract(epoch FROM now()) * 1000)::bigint AS now_ms
FROM outbox.message_status AS s
WHERE s.id = ANY (ARRAY(SELECT id FROM outbox.message WHERE message_id = $1::uuid))
ORDER BY s.id
