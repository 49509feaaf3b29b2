-- outbox.current_ids
-- Replace each id that an enqueue returned by the message's id now, if its commit drew a new one.
--   $1 bigint[] ids
-- Returns id for each, in the same order. An id that no message was enqueued as stays the same.
-- Uses message_enqueued_as_idx.
SELECT coalesce((SELECT m.id FROM outbox.message AS m WHERE m.enqueued_as = given.id ORDER BY m.enqueued_as LIMIT 1), given.id) AS id
FROM unnest($1::bigint[]) AS given (id)
