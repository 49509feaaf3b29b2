-- Takes a destination, a message id and the new time.
SELECT outbox.reschedule($1::text, $2::text::uuid, $3::text::timestamptz) AS result
