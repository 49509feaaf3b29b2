-- Cancels a message by its row id, or by its destination and message id. Returns the outcome.
SELECT outbox.cancel(
    {id}::bigint
    {destination}, {message_id}::uuid
)
