-- outbox.stopped_operations
-- List the redrives and discards of the last week that have stopped between two batches, or are still running.
-- Returns the last audit row of at most ten, the newest first.
-- Each batch but the last records a message of the next batch. The work is unfinished while that message still needs it.
-- Uses message_pkey, and reads the latest 1,000 rows of audit_pkey.
WITH last_batch AS MATERIALIZED (
    SELECT DISTINCT ON (selection ->> 'operation') *
    FROM (SELECT id, acted_at, actor, action, selection FROM outbox.audit ORDER BY id DESC LIMIT 1000) AS latest
    WHERE action IN ('redrive', 'reroute', 'discard') AND acted_at > now() - interval '7 days'
    ORDER BY selection ->> 'operation', id DESC
)
SELECT a.id, a.action = 'discard' AS is_discard, a.selection, a.actor,
       extract(epoch FROM now() - least(a.acted_at, now()))::double precision AS idle_seconds
FROM last_batch AS a
WHERE (
    SELECT m.destination IS DISTINCT FROM a.selection ->> 'to'
           AND CASE
               WHEN NOT a.selection ? 'pending' THEN m.dead_at <= a.acted_at AND (a.action = 'discard' OR m.erased_at IS NULL)
               WHEN m.dead_at IS NOT NULL OR m.dispatched_at IS NOT NULL THEN false
               WHEN a.action = 'redrive' THEN m.available_at > now()
               ELSE a.selection ? 'tried' OR m.attempts = 0 AND m.first_failed_at IS NULL
           END
    FROM outbox.message AS m
    WHERE m.id = (a.selection ->> 'next_id')::bigint
)
ORDER BY a.id DESC
LIMIT 10
