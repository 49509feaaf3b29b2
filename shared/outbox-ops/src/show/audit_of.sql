-- outbox.audit_of
-- Find what operators did to a message, among the audit's latest rows.
--   $1 bigint[] its id, or those of its copies
--   $2 text[]   its message id
--   $3 text[]   its destinations, because an operation on a whole destination or on all may have affected it
--   $4 text[]   its message groups
--   $5 bigint   when it was enqueued, in milliseconds since 1970. NULL for a deleted message, which leaves only the rows that name it.
-- Returns acted_ms, actor, db_user, action, reason and names_it, newest first: at most 20 of the latest 1,000 rows. names_it is false for a
-- row that only may concern the message.
-- Searching details for a message id is slow. A message that still exists is found by its id, and the search only adds its
-- discarded copies. For such a message, large details are searched only within the latest 2 MB.
-- The message's own row shows which replay inserted it. An erasure names every message that it changed.
-- Uses message_pkey.
WITH marks AS MATERIALIZED (
    SELECT array_agg(m.replay_id) AS replay_ids, array_agg(m.message_type) AS types, array_agg(m.correlation_id) AS correlation_ids,
           array_agg(m.enqueued_as) AS first_ids
    FROM outbox.message AS m
    WHERE m.id = ANY ($1::bigint[])
)
SELECT (extract(epoch FROM a.acted_at) * 1000)::bigint AS acted_ms,
       a.actor, a.db_user, a.action, a.reason, named.names_it
FROM (
    SELECT id, acted_at, actor, db_user, action, selection, n_messages, reason, details,
           sum(pg_column_size(details)) OVER (ORDER BY id DESC ROWS UNBOUNDED PRECEDING) AS bytes_so_far
    FROM outbox.audit
    ORDER BY id DESC
    LIMIT 1000
) AS a
CROSS JOIN marks
CROSS JOIN LATERAL (
    SELECT (a.id = ANY (marks.replay_ids)) IS TRUE
           OR EXISTS (
               SELECT FROM unnest($1::bigint[] || marks.first_ids) AS of (id)
               WHERE a.selection -> 'ids' @> to_jsonb(of.id)
                  OR (a.n_messages > 0 AND a.selection -> 'row_ids' @> to_jsonb(of.id))
                  OR a.details ? of.id::text
           )
           OR (a.n_messages > 0 AND a.selection ->> 'message_id' = ANY ($2::text[])
               AND coalesce(a.selection ->> 'destination' = ANY ($3::text[]), true)) IS TRUE
           OR EXISTS (
               SELECT FROM unnest($2::text[]) AS of (message_id)
               WHERE CASE WHEN $5::bigint IS NULL OR pg_column_size(a.details) <= 4000 OR a.bytes_so_far <= 2000000
                   THEN position(of.message_id IN a.details::text) > 0
               END
           ) AS names_it
) AS named
WHERE named.names_it
   OR (
        a.acted_at >= timestamptz 'epoch' + $5::bigint * interval '1 millisecond'
        AND a.action NOT IN ('erase', 'cancel_replay')
        AND coalesce(a.selection -> 'ids', a.selection -> 'message_id') IS NULL
        AND coalesce(a.selection ->> 'destination', '*') = ANY (ARRAY['*'] || $3::text[])
        AND (a.selection ->> 'message_group' IS NULL OR a.selection ->> 'message_group' = ANY ($4::text[]))
        AND (a.selection ->> 'message_type' IS NULL OR a.selection ->> 'message_type' = ANY (marks.types))
        AND (a.selection ->> 'correlation_id' IS NULL OR a.selection ->> 'correlation_id' = ANY (marks.correlation_ids))
        AND (a.selection ->> 'replay_id' IS NULL OR a.selection ->> 'replay_id' = ANY (marks.replay_ids::text[]))
   )
ORDER BY a.id DESC
LIMIT 20
