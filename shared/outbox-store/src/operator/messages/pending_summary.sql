-- outbox.pending_summary
-- Count the messages of a selection that are neither dispatched nor dead, per destination.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
--   $3 boolean  whether to count those that a relay has tried, too; those under a lease only if NULL
-- Returns destination, n_messages and oldest_seconds (since the oldest of them was enqueued), in no order.
-- Uses message_fresh_idx and message_age_idx, or message_pkey for ids.
WITH unfinished AS MATERIALIZED (
    SELECT m.destination, m.created_at, m.attempts, m.first_failed_at, m.locked_until
    FROM outbox.message AS m
    WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      -- include selection of selection.sql
      AND $2 ->> 'message_group' IS NULL
    UNION ALL
    SELECT m.destination, m.created_at, m.attempts, m.first_failed_at, m.locked_until
    FROM outbox.message AS m
    WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      -- include selection of selection.sql
)
SELECT destination,
       count(*) AS n_messages,
       extract(epoch FROM now() - min(created_at))::double precision AS oldest_seconds
FROM unfinished
WHERE CASE
    WHEN $3::boolean IS NULL THEN true
    WHEN $3 THEN locked_until IS NULL OR locked_until <= now()
    ELSE attempts = 0 AND first_failed_at IS NULL
END
GROUP BY destination
