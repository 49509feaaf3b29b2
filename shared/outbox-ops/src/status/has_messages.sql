-- outbox.has_messages
-- Find out whether the outbox has any message.
-- Returns true or false.
-- Uses message_pkey. Walks it on purpose, for one row.
SELECT (SELECT id FROM outbox.message ORDER BY id DESC LIMIT 1) IS NOT NULL
