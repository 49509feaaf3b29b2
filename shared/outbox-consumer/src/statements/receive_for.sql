-- outbox.receive_for
-- Without a number of seconds, the row never expires.
SELECT outbox.receive_for(consumer => $1, message_id => $2::uuid, keep => make_interval(secs => $3), guard => true)
