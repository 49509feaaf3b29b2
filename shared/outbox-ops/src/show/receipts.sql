-- outbox.receipts
-- Find what each consumer of this database has done with a message.
--   $1 uuid[]   the message ids that it was sent with
--   $2 text     the source that may have sent it, or NULL
--   $3 boolean  whether to leave out what other sources have sent with these ids
-- Returns a row for each consumer and inbox id, with times in milliseconds since 1970.
-- The inbox's key for a source's message is a hash, so a handled one is found only by its source or by an earlier failure.
-- Uses inbox_pkey, inbox_failure_message_idx and audit_acted_idx.
WITH RECURSIVE consumers (name) AS (
    (SELECT consumer FROM outbox.inbox ORDER BY consumer LIMIT 1)
    UNION ALL
    SELECT (SELECT consumer FROM outbox.inbox WHERE consumer > name ORDER BY consumer LIMIT 1) FROM consumers WHERE name IS NOT NULL
),
failure AS MATERIALIZED (
    SELECT f.*, EXISTS (SELECT FROM outbox.failing WHERE consumer = f.consumer AND inbox_id = f.inbox_id OFFSET 0) AS is_open
    FROM outbox.inbox_failure AS f
    WHERE f.message_id = ANY ($1::uuid[])
),
keys AS (
    SELECT id AS message_id, id AS inbox_id, NULL AS source FROM unnest($1) AS id
    UNION ALL
    SELECT id, encode(substr(sha256(convert_to($2::text || ':' || id, 'UTF8')), 1, 16), 'hex')::uuid, $2
    FROM unnest($1) AS id
    WHERE $2 <> 'default'
    UNION ALL
    SELECT message_id, inbox_id, source FROM failure
),
sought AS (
    SELECT c.name AS consumer, k.inbox_id, k.message_id, max(k.source) AS source
    FROM (SELECT name FROM consumers UNION SELECT consumer FROM failure) AS c
    CROSS JOIN keys AS k
    GROUP BY 1, 2, 3
)
SELECT s.consumer, s.message_id, s.source AS sent_by,
       CASE
           WHEN i.received_at IS NULL THEN CASE WHEN f.n_failures > 0 THEN 'failing' ELSE 'begun' END
           WHEN f.given_up_at = i.received_at THEN 'given_up'
           ELSE 'handled'
       END AS state,
       floor(extract(epoch FROM coalesce(i.received_at, f.first_failed_at)) * 1000)::bigint AS since_ms,
       floor(extract(epoch FROM f.last_failed_at) * 1000)::bigint AS last_failed_ms,
       f.message_type, f.error_type, coalesce(f.n_failures, 0) AS n_failures,
       a.actor AS given_up_by, a.reason
FROM sought AS s
LEFT JOIN LATERAL (SELECT received_at FROM outbox.inbox WHERE consumer = s.consumer AND message_id = s.inbox_id LIMIT 1) AS i ON true
LEFT JOIN failure AS f ON f.consumer = s.consumer AND f.inbox_id = s.inbox_id
LEFT JOIN LATERAL (
    SELECT actor, reason
    FROM outbox.audit
    WHERE acted_at = f.given_up_at AND acted_at = i.received_at AND action = 'give_up' AND selection ->> 'consumer' = s.consumer
      AND jsonb_exists(details, s.inbox_id::text)
    LIMIT 1
) AS a ON true
WHERE (i.received_at IS NOT NULL OR f.is_open)
  AND (NOT $3::boolean OR coalesce(s.source, 'default') = $2)
ORDER BY s.consumer, s.source NULLS FIRST, s.message_id
