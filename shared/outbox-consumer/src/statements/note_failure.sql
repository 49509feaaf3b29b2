-- outbox.note_failure
SELECT outbox.note_failure(consumer => $1, inbox_id => $2::uuid, message_id => $3::uuid, source => $4, message_type => $5, error_type => $6,
                           n_deliveries => $7, is_ignored => false, transport_id => $8::uuid)
-- This runs first, so its limit for a lock already applies. A process that pauses for five seconds here is probably frozen.
FROM outbox.limit_time(statement_ms => 1000, lock_ms => 500, idle_ms => 5000)
