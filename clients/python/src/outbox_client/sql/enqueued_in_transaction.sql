-- Returns the messages that this transaction has enqueued, as a JSON array. It needs only the role outbox_producer.
SELECT coalesce(json_agg(m), '[]')::text
FROM (
    SELECT coalesce(enqueued_as, id) AS id, message_id, destination, message_type, payload, message_group, headers, correlation_id,
           traceparent, tracestate, content_type, extract(epoch FROM available_at)::text AS available_at
    FROM outbox.enqueued_in_transaction() AS stored
    ORDER BY stored.id
) AS m
