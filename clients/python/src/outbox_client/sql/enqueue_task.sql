-- Enqueues a Celery task, and returns its row id, or else 'read_only', or the field and the limit that it breaks.
-- These are no errors, because an application may catch the error of `delay`, and must still be able to commit.
SELECT coalesce(
    CASE WHEN current_setting('transaction_read_only')::boolean THEN 'read_only' END,
    array_to_string((outbox.check_message(destination, message_type, payload, message_group, headers, available_at,
                                          correlation_id, traceparent, content_type))[1:2], ' '),
    outbox.enqueue(destination, message_type, payload, message_group, message_id, headers, available_at,
                   correlation_id, traceparent, tracestate, content_type)::text
)
FROM (
    VALUES ({destination}, {message_type}, {payload}, {message_group}, {message_id}::uuid, {headers}::jsonb,
            {available_at}::timestamptz, {correlation_id}, {traceparent}, {tracestate}, {content_type})
) AS task (destination, message_type, payload, message_group, message_id, headers,
           available_at, correlation_id, traceparent, tracestate, content_type)
