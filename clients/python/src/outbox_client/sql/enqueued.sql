-- Returns all messages that this transaction can see, as a JSON array.
SELECT coalesce(json_agg(m), '[]')::text
FROM (
    SELECT coalesce(enqueued_as, id) AS id, message_id, destination, message_type, payload, message_group, headers, correlation_id,
           traceparent, tracestate, content_type, extract(epoch FROM available_at)::text AS available_at
    FROM outbox.message AS stored
    ORDER BY stored.id
) AS m
