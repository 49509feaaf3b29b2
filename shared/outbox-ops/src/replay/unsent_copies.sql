-- outbox.unsent_copies
-- List the copies of a replay that are still pending.
--   $1 bigint  the replay
-- Returns each with its group. A copy is recent if it became due less than two seconds ago.
-- Uses message_pkey, and replay_pkey. mark_dispatched.sql says why there is no join.
SELECT id, destination, message_group, available_at > now() - interval '2 seconds' IS TRUE AS is_recent
FROM outbox.message
WHERE id = ANY ((SELECT unsent FROM outbox.replay WHERE id = $1::bigint)::bigint[])
  AND coalesce(dispatched_at, dead_at) IS NULL
