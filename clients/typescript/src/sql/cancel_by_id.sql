-- Takes the id that enqueue returned.
SELECT outbox.cancel($1::text::bigint) AS result
