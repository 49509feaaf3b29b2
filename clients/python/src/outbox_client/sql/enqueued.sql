-- Returns all messages that this transaction can see, as a JSON array.
SELECT coalesce(json_agg(m ORDER BY m.id), '[]')::text
FROM (
    SELECT id, message_id, destination, message_type, payload, message_group, headers, correlation_id, traceparent, tracestate,
           content_type, extract(epoch FROM available_at)::text AS available_at
    FROM outbox.message
) AS m
