-- Takes a destination and a message id.
SELECT outbox.cancel($1::text, $2::text::uuid) AS result
