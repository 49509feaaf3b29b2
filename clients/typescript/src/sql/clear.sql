-- For tests: deletes all messages, inbox rows and records of failures.
WITH messages AS (DELETE FROM outbox.message), inbox AS (DELETE FROM outbox.inbox), failures AS (DELETE FROM outbox.inbox_failure)
SELECT 'done' AS result
