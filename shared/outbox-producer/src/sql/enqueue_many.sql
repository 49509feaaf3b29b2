-- outbox.enqueue_many
-- Enqueue messages in the caller's transaction, as enqueue.sql does for one.
--   $1 jsonb  an array of messages
-- Returns ids: the row id of each.
SELECT outbox.enqueue_many($1::jsonb) AS ids
