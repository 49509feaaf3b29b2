-- outbox.other_types
-- Find those of a producer's messages whose message id names a message of another type.
--   $1 uuid[] message ids
--   $2 text[] the destination of each
--   $3 text[] the type of each
-- Returns has_other_type for each, in the same order.
-- It makes one index lookup for each.
SELECT outbox.has_other_type(given.destination, given.message_id, given.message_type) AS has_other_type
FROM unnest($1::uuid[], $2::text[], $3::text[]) WITH ORDINALITY AS given (message_id, destination, message_type, number)
ORDER BY given.number
