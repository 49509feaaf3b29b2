-- Records a message in the inbox, and returns 'true' unless it was there already.
SELECT outbox.receive({consumer}, {message_id}::uuid)::text
