-- Fills an empty outbox for the part `console`: a week of messages for 1,000 destinations, with runs and an audit.
-- The setting bench.messages is the number of messages. One in 100 is dead, and a tenth of those belong to `orders`.
-- One in 1,000 waits. As in the part `history`, the table keeps no room for updates.
ALTER TABLE outbox.message DISABLE TRIGGER message_inserted;
ALTER TABLE outbox.message SET (fillfactor = 100);

INSERT INTO outbox.message (id, message_id, created_at, destination, message_group, message_type, correlation_id, payload,
                            attempts, dispatched_at, dead_at, dead_reason, last_error_code)
SELECT i, lpad(to_hex(i), 32, '0')::uuid, at,
       CASE WHEN i % 1000 = 0 THEN 'orders' ELSE 'queue-' || i % 999 END,
       CASE WHEN i % 2 = 0 THEN 'customer-' || i % 50000 END,
       'order.placed.v1', 'order-' || i, '{}', 1,
       CASE WHEN NOT is_dead AND i <= n - n / 1000 THEN at END,
       CASE WHEN is_dead THEN at END,
       CASE WHEN is_dead THEN 'refused' END,
       CASE WHEN is_dead THEN CASE WHEN i % 200 = 0 THEN 'too_large' ELSE 'InvalidParameterValue' END END
FROM (SELECT n, generate_series(1, n) AS i FROM CAST(current_setting('bench.messages') AS integer) AS n) AS numbered
CROSS JOIN LATERAL (SELECT now() - interval '168 hours' / n * (n - i) AS at, i % 100 = 0 AS is_dead) AS derived;

SELECT setval('outbox.message_id_seq', max(id)) FROM outbox.message;
ALTER TABLE outbox.message SET (fillfactor = 40), ENABLE ALWAYS TRIGGER message_inserted;

-- As many runs as the table keeps. Every fifth lingers.
INSERT INTO outbox.run (function, run_by, started_at, ended_at, report)
SELECT 'relay', 'relay/' || to_hex(i), at - duration_ms * interval '1 millisecond', at,
       jsonb_build_object('claimed', 200, 'dispatched', 198 - i % 7, 'retried', i % 7, 'dead', 2, 'fenced', 0, 'released', 0,
                          'drained', true, 'oldest_due_seconds', i % 50 * 0.123456, 'duration_ms', duration_ms,
                          'unknown_destinations', '[]'::jsonb, 'interval_seconds', 60)
FROM generate_series(1, 50000) AS i
CROSS JOIN LATERAL (
    SELECT now() - (50000 - i) * interval '11 seconds' AS at, CASE i % 5 WHEN 0 THEN 55000 ELSE 200 END AS duration_ms
) AS derived;

INSERT INTO outbox.run (function, run_by, started_at, ended_at, report)
SELECT 'purge', 'purge', at - interval '5 seconds', at, '{"purged": 60000, "drained": true}'
FROM generate_series(now() - interval '167 hours', now(), interval '1 hour') AS at;

INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
SELECT 'ada', 'redrive', jsonb_build_object('destination', 'orders', 'operation', md5((i / 2)::text)::uuid), 5000, 'queue repaired'
FROM generate_series(1, current_setting('bench.messages')::integer / 20) AS i;

-- A discard of 500,000 messages. The audit keeps their ids, and `show` searches them.
INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details)
SELECT 'ada', 'discard', jsonb_build_object('destination', 'retired', 'operation', md5('discard')::uuid), 5000, 'queue retired',
       (SELECT jsonb_object_agg(100000000 + i, gen_random_uuid()) FROM generate_series(1, 5000) AS i)
FROM generate_series(1, 100);
