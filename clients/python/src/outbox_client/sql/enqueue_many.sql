-- Enqueues a JSON array of messages, and returns their row ids with commas between them.
-- On schema version 24, only the strict form raises OB002.
SELECT array_to_string(outbox.enqueue_many({messages}::jsonb, is_strict => true), ',')
