-- Takes a JSON array of messages, and returns their ids with commas between them.
SELECT array_to_string(outbox.enqueue_many($1::text::jsonb, is_strict => true), ',') AS result
