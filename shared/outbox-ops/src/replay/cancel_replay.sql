-- outbox.cancel_replay
-- End a replay early.
--   $1 bigint  the replay
--   $2 text    actor
--   $3 text    reason
-- Returns is_done, which is false if it had ended already.
SELECT outbox.cancel_replay($1::bigint, $2::text, $3::text) AS is_done
