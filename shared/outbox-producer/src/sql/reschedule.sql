-- outbox.reschedule
-- Set the earliest time to send a message that no relay has claimed.
--   $1 bigint       its row id, or NULL
--   $2 text         otherwise its destination
--   $3 uuid         and its message id
--   $4 timestamptz  the time
-- Returns outcome: rescheduled, too_late or not_found.
SELECT CASE WHEN $1::bigint IS NULL THEN outbox.reschedule($2::text, $3::uuid, $4::timestamptz) ELSE outbox.reschedule($1, $4) END AS outcome
