-- For tests: deletes all messages and inbox rows.
WITH messages AS (DELETE FROM outbox.message), inbox AS (DELETE FROM outbox.inbox)
SELECT 'done' AS result
