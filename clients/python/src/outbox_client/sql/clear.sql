-- Deletes all messages and inbox rows, and returns the number of messages.
WITH received AS (DELETE FROM outbox.inbox),
     enqueued AS (DELETE FROM outbox.message RETURNING 1)
SELECT count(*)::text FROM enqueued
