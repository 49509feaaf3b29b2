-- Reschedules a message by its row id, or by its destination and message id. Returns the outcome.
SELECT outbox.reschedule(
    {id}::bigint
    {destination}, {message_id}::uuid
    , {available_at}::timestamptz
)
