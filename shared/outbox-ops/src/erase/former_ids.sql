-- outbox.former_ids
-- List the message ids that these messages had before a redrive gave them new ones.
--   $1 bigint[]  ids
-- Returns id and message_id, once for each such redrive.
-- Uses audit_new_ids_idx.
SELECT sought.id::bigint AS id, (change ->> 'old')::uuid AS message_id
FROM outbox.audit AS a
-- Concatenation unpacks the details once, instead of once for each id.
CROSS JOIN LATERAL (SELECT a.details || '{}' AS details OFFSET 0) AS unpacked
CROSS JOIN LATERAL (SELECT id, unpacked.details -> id AS change FROM unnest($1::bigint[]::text[]) AS id) AS sought
WHERE a.action = 'redrive' AND a.details <> '{}' AND change ? 'old'
