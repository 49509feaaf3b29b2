-- outbox.receive_for
-- Without a number of seconds, the row never expires.
SELECT outbox.receive_for(consumer => $1, message_id => $2::uuid, keep => make_interval(secs => $3), guard => true)
-- This runs first, so its limit for a lock already applies to the insert. A duplicate that waits for a lock gets half of the time,
-- which leaves the rest for the other messages.
FROM outbox.limit_time(statement_ms => $4, lock_ms => $4 / 2, idle_ms => $4)
