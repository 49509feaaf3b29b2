-- outbox.dead_waiting
-- Count the dead messages that wait for an operator, in all destinations. Expired and erased ones don't.
--   $1 bigint most to count
-- Returns n_messages.
-- Uses message_dead_waiting_idx.
SELECT count(*) AS n_messages
FROM (
    SELECT FROM outbox.message
    WHERE dead_reason <> 'expired' AND last_error_code IS DISTINCT FROM 'erased'
    ORDER BY destination
    LIMIT $1::bigint
) AS waiting
