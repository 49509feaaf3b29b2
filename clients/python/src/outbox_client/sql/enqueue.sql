-- Enqueues one message, and returns its row id.
SELECT outbox.enqueue(
    {destination}, {message_type}
    , {payload}
    , decode({payload_base64}, 'base64')
    , message_group => {message_group}
    , message_id => {message_id}::uuid
    , headers => {headers}::jsonb
    , available_at => {available_at}::timestamptz
    , correlation_id => {correlation_id}
    , traceparent => {traceparent}
    , tracestate => {tracestate}
    , content_type => {content_type}
)::text
