-- outbox.mark_dispatched
-- Mark claimed messages dispatched, where this claim still holds them.
--   $1 uuid     claim token
--   $2 bigint[] ids, ascending: every mark locks in this order
--   $3 text[]   the broker's message id of each
-- Returns the ids that carry this claim's mark now, those of an earlier try of the same mark included; an id that
-- is missing is fenced: another relay has the row.
-- Uses message_pkey. locked_until stays as it is: clearing it would only lengthen the WAL record.
--
-- There is no join with the outcomes. When the statistics count few live rows, as after a purge under an open snapshot, the planner
-- would scan the whole primary key for it, past millions of deleted rows.
--
-- In every mark, the guard stands in a CASE, which the planner can't look into. From `claim_token = $1` it would expect a single row,
-- and might scan the primary key for that.
UPDATE outbox.message AS m
SET dispatched_at = coalesce(m.dispatched_at, now()),
    broker_message_id = (SELECT jsonb_object($2::bigint[]::text[], $3::text[])) ->> m.id::text
WHERE m.id = ANY ($2)
  AND CASE WHEN m.claim_token = $1 THEN m.dead_at IS NULL END
RETURNING m.id
