-- outbox.allowed_bytes
-- List how large a message outbox.enqueue takes, for the destinations where somebody has said it. For operators.
-- Returns name and max_bytes: most bytes of a message, with all attributes.
SELECT name, max_bytes
FROM outbox.destination
WHERE max_bytes IS NOT NULL
ORDER BY name
