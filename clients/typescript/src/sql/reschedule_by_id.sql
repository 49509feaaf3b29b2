-- Takes the id that enqueue returned, and the new time.
SELECT outbox.reschedule($1::text::bigint, $2::text::timestamptz) AS result
