-- Records a failed delivery, or forgets the failures of an ignored message. Returns 'true' if the message is finished or given up.
SELECT outbox.note_failure(
    {consumer}, {inbox_id}::uuid, {message_id}::uuid, {source}, {message_type}, {error_type}, {n_deliveries}::integer, {is_ignored}::boolean,
    {transport_id}::uuid
)::text
