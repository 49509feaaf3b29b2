-- Enqueues a JSON array of messages, and returns their row ids with commas between them.
SELECT array_to_string(outbox.enqueue_many({messages}::jsonb), ',')
