-- Deletes all messages, inbox rows and records of failures, and returns the number of messages.
WITH received AS (DELETE FROM outbox.inbox),
     failed AS (DELETE FROM outbox.inbox_failure),
     enqueued AS (DELETE FROM outbox.message RETURNING 1)
SELECT count(*)::text FROM enqueued
