-- outbox.recent_copies
-- Find the copies that replays have made under a message id, among the newest messages.
--   $1 uuid    the original's message id
--   $2 bigint  most rows to read
--   $3 bigint  most copies to return
-- Returns id, replay_id and is_sent, newest first.
-- Uses message_pkey. Walks it on purpose, from its end.
SELECT id, replay_id, dispatched_at IS NOT NULL AS is_sent
FROM (SELECT m.id, m.replay_id, m.sent_as, m.dispatched_at FROM outbox.message AS m ORDER BY m.id DESC LIMIT $2::bigint) AS newest
WHERE sent_as = $1::uuid AND replay_id IS NOT NULL
ORDER BY id DESC
LIMIT $3::bigint
