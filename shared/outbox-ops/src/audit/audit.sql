-- outbox.audit
-- List a page of the audit, newest first. The rows of one operation become one entry.
--   $1 bigint  only rows with a lower id
--   $2 bigint  entries wanted
--   $3 bigint  most rows to read
-- Returns each entry's newest row without its details, the sum of n_messages, and next: $1 for the next page, or NULL.
-- Concurrent operations mix their rows, so a page ends only between operations and can have more or fewer entries than $2.
-- An operation that reaches beyond $3 rows continues as another entry. Every row counts on exactly one page.
-- Uses audit_pkey.
WITH entry AS MATERIALIZED (
    SELECT max(id) AS id, min(id) AS first_id, count(*) AS n_rows, sum(n_messages)::bigint AS n_messages
    FROM (
        SELECT id,
               coalesce(selection ->> 'operation', id::text) AS operation,
               -- A dead message that goes to another destination is also counted by the redrive row that follows.
               CASE WHEN action = 'reroute' AND selection ? 'to' AND NOT selection ? 'pending' THEN 0 ELSE n_messages END AS n_messages
        FROM outbox.audit
        WHERE id < $1::bigint
        ORDER BY id DESC
        LIMIT $3::bigint
    ) AS latest
    GROUP BY operation
),
ranked AS (
    SELECT id, first_id, n_rows,
           count(*) OVER newer AS n_newer,
           id < min(first_id) OVER newer AS may_start_page
    FROM entry
    WINDOW newer AS (ORDER BY id DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)
),
page AS MATERIALIZED (
    SELECT coalesce(
               max(id + 1) FILTER (WHERE may_start_page AND n_newer >= $2::bigint),
               -- The oldest operation may have unread rows. Leave it for the next page, unless that empties this one.
               CASE WHEN sum(n_rows) = $3 THEN coalesce(min(id + 1) FILTER (WHERE may_start_page), min(first_id)) END
           ) AS next
    FROM ranked
)
SELECT a.id,
       (extract(epoch FROM a.acted_at) * 1000)::bigint AS acted_ms,
       a.actor, a.db_user, a.action, a.selection - 'messages' - 'judges_replays' AS selection, entry.n_messages, a.reason,
       (SELECT next FROM page) AS next
FROM entry
CROSS JOIN LATERAL (SELECT * FROM outbox.audit WHERE id = entry.id LIMIT 1) AS a
WHERE entry.id >= (SELECT coalesce(next, 0) FROM page)
ORDER BY a.id DESC
