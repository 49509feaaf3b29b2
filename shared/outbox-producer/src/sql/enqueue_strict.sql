-- outbox.enqueue_strict
-- Enqueue a message in the caller's transaction, and fail if its message id names a message of another type.
-- The database may still have schema version 24, where outbox.enqueue only warns of that.
--   $1 text   destination          $2 text   message type     $3 text or bytea  payload
--   $4 text   message group        $5 uuid   message id       $6 jsonb  headers
--   $7 text   available at         $8 text   correlation id   $9 text   traceparent
--   $10 text  tracestate           $11 text  content type
-- Returns id: that of the row with this message id and destination, inserted now or earlier.
SELECT outbox.enqueue_strict(
    destination => $1,
    message_type => $2,
    payload => $3,
    message_group => $4,
    message_id => $5,
    headers => $6,
    available_at => $7::text::timestamptz,
    correlation_id => $8,
    traceparent => $9,
    tracestate => $10,
    content_type => $11
) AS id
