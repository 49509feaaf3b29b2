-- outbox.allowed_bytes
-- List the size limit of outbox.enqueue for each destination that has its own.
-- Returns name and max_bytes, which includes a message's attributes.
SELECT name, max_bytes
FROM outbox.destination
WHERE max_bytes IS NOT NULL
ORDER BY name
