-- For tests: the messages of :rows, as a JSON array.
SELECT coalesce(json_agg(json_build_object(
           'id', coalesce(enqueued_as, id)::text, 'messageId', message_id, 'destination', destination, 'messageType', message_type,
           'payload', payload, 'messageGroup', message_group, 'headers', headers, 'availableAt', available_at, 'correlationId', correlation_id,
           'contentType', content_type, 'traceparent', traceparent, 'tracestate', tracestate) ORDER BY id), '[]')::text AS result
FROM :rows
