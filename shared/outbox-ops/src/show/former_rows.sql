-- outbox.former_rows
-- Find the ids under which the audit knows a message that has been deleted, or has got another message id.
--   $1 bigint  an id that it had, or NULL. A discard also records the id that its enqueue returned.
--   $2 uuid    its message id, or NULL. No index has those, so this reads the audit's details.
--   $3 bigint  if the table still has that message id: when it was enqueued, in milliseconds since 1970. Only later discards count then.
-- Returns id, and last_row: the last audit row that can concern it.
WITH naming AS MATERIALIZED (
    SELECT a.id, a.action, a.details, a.details ->> $1::bigint::text AS message_id
    FROM outbox.audit AS a
    WHERE a.changed_ids @> $1 AND a.action = 'discard'
    UNION ALL
    SELECT a.id, a.action, a.details, $2::uuid::text
    FROM outbox.audit AS a
    WHERE $2 IS NOT NULL
      AND a.acted_at >= coalesce(timestamptz 'epoch' + $3::bigint * interval '1 millisecond', '-infinity')
      AND CASE WHEN a.action = 'discard' OR $3 IS NULL AND a.action IN ('erase', 'redrive') THEN strpos(a.details::text, $2::text) > 0 END
)
SELECT named.key::bigint AS id, max(CASE WHEN naming.action = 'discard' THEN naming.id ELSE 9223372036854775807 END) AS last_row
FROM naming
CROSS JOIN LATERAL jsonb_each_text(naming.details) AS named
WHERE strpos(named.value, naming.message_id) > 0 AND named.key ~ '^[0-9]{1,18}$'
GROUP BY 1
