-- outbox.replays_in_table
-- Search a range of ids for copies that have a new message id, and still have their payload.
--   $1 bigint  id after which to search
--   $2 bigint  last id to search
-- Returns the replays that made them.
-- Uses message_pkey. Walks it on purpose, from $1 to $2.
SELECT DISTINCT replay_id
FROM outbox.message
WHERE id > $1::bigint AND id <= $2::bigint AND replay_id IS NOT NULL AND sent_as IS NULL AND erased_at IS NULL
