-- outbox.erased_earlier
-- List the next batch of messages that an earlier erasure emptied, and whose bodies it may have left.
--   $1 text    the message group or correlation id. With NULL, it reads the unfinished erasures.
--   $2 uuid    this erasure's operation, which is left out
--   $3 bigint  id of the audit row after which to go on
-- Returns audit_id, id and message_id, all from one audit row.
-- Uses audit_erasure_idx.
WITH earlier AS MATERIALIZED (
    SELECT a.id, a.details
    FROM outbox.audit AS a
    WHERE a.action = 'erase'
      AND (coalesce(a.selection ->> 'message_group_sha256', a.selection ->> 'correlation_id_sha256')
           = encode(sha256(convert_to($1::text, 'UTF8')), 'hex')
           OR $1 IS NULL AND a.selection ->> 'operation' IN (
               SELECT selection ->> 'operation' FROM outbox.audit WHERE action = 'erase' AND selection -> 'unfinished' IS NOT NULL
           ))
      AND a.selection ->> 'operation' <> $2::uuid::text
      AND a.n_messages > 0
)
SELECT next.id AS audit_id, erased.key::bigint AS id, erased.value::uuid AS message_id
FROM (SELECT id, details FROM earlier WHERE id > $3::bigint ORDER BY id LIMIT 1) AS next
CROSS JOIN LATERAL jsonb_each_text(next.details) AS erased
