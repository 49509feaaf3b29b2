-- outbox.last_erasure
-- Find the latest erasure that named one of these. Each may be NULL.
--   $1 uuid  message id
--   $2 text  message group
--   $3 text  correlation id
-- Returns acted_ms, actor, reason, and named: which of the three it was. Without such an erasure, it returns no row.
-- An erasure by row id counts for the message id of that row.
-- Uses audit_erasure_idx. For a message id or a correlation id, it reads every erasure.
WITH erasure AS MATERIALIZED (
    SELECT a.id, a.acted_at, a.actor, a.reason, 'message id' AS named
    FROM outbox.audit AS a
    WHERE $1::uuid IS NOT NULL AND a.action = 'erase'
      AND a.selection -> 'messages' @> jsonb_build_array(jsonb_build_object('message_id', $1))
    UNION ALL
    SELECT a.id, a.acted_at, a.actor, a.reason, 'group'
    FROM outbox.audit AS a
    WHERE a.action = 'erase' AND a.selection ? 'message_group_sha256'
      AND coalesce(a.selection ->> 'message_group_sha256', a.selection ->> 'correlation_id_sha256')
          = (SELECT encode(sha256(convert_to($2::text, 'UTF8')), 'hex'))
    UNION ALL
    -- If an erasure named both, the index has only its group.
    SELECT a.id, a.acted_at, a.actor, a.reason, 'correlation id'
    FROM outbox.audit AS a
    WHERE $3::text IS NOT NULL AND a.action = 'erase'
      AND a.selection ->> 'correlation_id_sha256' = (SELECT encode(sha256(convert_to($3, 'UTF8')), 'hex'))
)
SELECT (extract(epoch FROM acted_at) * 1000)::bigint AS acted_ms, actor, reason, named
FROM erasure
ORDER BY id DESC
LIMIT 1
