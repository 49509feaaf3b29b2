-- outbox.unfinished_erasures
-- List the erasures that stopped half-way, left something, or are still running. Repeated attempts count once.
-- Returns the latest ten.
-- Uses audit_unfinished_idx.
SELECT id, selection - 'messages' - 'judges_replays' AS selection, actor, reason,
       extract(epoch FROM now() - acted_at)::float8 AS idle_seconds
FROM (
    SELECT DISTINCT ON (selection - 'operation' - 'unfinished' - 'judges_replays') *
    FROM (
        SELECT id, acted_at, actor, selection, reason
        FROM outbox.audit
        WHERE action = 'erase' AND selection -> 'unfinished' IS NOT NULL
        ORDER BY id DESC
        LIMIT 1000
    ) AS attempt
    ORDER BY selection - 'operation' - 'unfinished' - 'judges_replays', id DESC
) AS latest
ORDER BY id DESC
LIMIT 10
