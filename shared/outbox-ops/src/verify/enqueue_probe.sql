-- outbox.enqueue_probe
-- Enqueue the probe of `outbox verify`.
-- Returns id, payload and created_ms, in milliseconds since 1970.
SELECT id, payload, (extract(epoch FROM created_at) * 1000)::bigint AS created_ms
FROM outbox.enqueue_probe()
