-- outbox.as_claimed
-- Read messages as a claim would return them, without claiming them. Erased messages are left out.
--   $1 bigint[] ids
-- Returns the columns of claim.sql up to row_message_id, in the same order.
-- Uses message_pkey.
SELECT id, coalesce(sent_as, message_id) AS message_id, destination, message_type, message_group,
       coalesce(payload, '') AS payload, content_type, headers::text AS headers, correlation_id, traceparent,
       attempts, lost_claims, false AS was_alone, first_failed_at IS NOT NULL AS has_failed, created_at, tracestate,
       message_id AS row_message_id
FROM outbox.message
WHERE id = ANY ($1::bigint[]) AND erased_at IS NULL
