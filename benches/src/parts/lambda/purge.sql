-- Adds $1 sent messages that are past their retention. Their payloads are the texts in $2, cut to $3 characters.
INSERT INTO outbox.message (destination, message_type, content_type, payload, attempts, claimed_by, broker_message_id,
                            created_at, dispatched_at)
SELECT 'bench', 'webhook.received.v1', 'text/plain', left(($2::text[])[1 + i % cardinality($2::text[])], $3::integer),
       1, 'relay', gen_random_uuid(), at, at
FROM generate_series(1, $1::integer) AS i
CROSS JOIN LATERAL (SELECT date_trunc('day', now(), 'UTC') - interval '30 days' + i * interval '1 ms' AS at) AS sent
