-- outbox.enqueued_before
-- Find those of a producer's messages that are in the outbox already.
--   $1 uuid[] message ids
--   $2 text[] the destination of each
-- Returns the id of each that is, as outbox.enqueue returns it.
-- Uses message_identity_idx.
SELECT there.id
FROM unnest($1::uuid[], $2::text[]) AS given (message_id, destination)
CROSS JOIN LATERAL (
    SELECT coalesce(m.enqueued_as, m.id) AS id
    FROM outbox.message AS m
    WHERE m.message_id = given.message_id
      AND m.destination = given.destination
    LIMIT 1
) AS there
