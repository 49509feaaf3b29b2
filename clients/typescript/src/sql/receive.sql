-- Takes a consumer's name and a message id, and returns 'true' the first time.
SELECT outbox.receive($1::text, $2::text::uuid)::text AS result
