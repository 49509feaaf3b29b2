-- outbox.pending_summary
-- Count the messages of a selection that are neither dispatched nor dead, per destination.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
--   $3 boolean  whether to count those that a relay has tried, too, unless they are under a lease
--   $4 boolean  whether to count the types too
-- Returns destination, n_messages, n_scheduled (of those), oldest_seconds (since the oldest of them was enqueued), n_left_out (the
-- matches that $3 leaves out) and last_scheduled_ms (when the last scheduled one is due), in no order. The column types is about the
-- n_messages of all destinations, and is the same in every row. Without $4 it is NULL.
-- Uses message_fresh_idx and message_age_idx, or message_pkey for ids.
WITH unfinished AS (
    SELECT m.destination, m.message_type, m.created_at, m.attempts, m.first_failed_at, m.locked_until, m.available_at
    FROM outbox.message AS m
    WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      -- include selection of ../../selection/selection.sql
      AND $2 ->> 'message_group' IS NULL
    UNION ALL
    SELECT m.destination, m.message_type, m.created_at, m.attempts, m.first_failed_at, m.locked_until, m.available_at
    FROM outbox.message AS m
    WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      -- include selection of ../../selection/selection.sql
),
counted AS MATERIALIZED (
    SELECT destination,
           CASE WHEN $4::boolean THEN message_type END AS message_type,
           count(*) FILTER (WHERE is_taken) AS n_messages,
           count(*) FILTER (WHERE is_taken AND is_scheduled) AS n_scheduled,
           min(created_at) FILTER (WHERE is_taken) AS first_created_at,
           count(*) FILTER (WHERE NOT is_taken) AS n_left_out,
           max(least(available_at, timestamptz '9999-12-31 00:00+00')) FILTER (WHERE is_taken AND is_scheduled) AS last_scheduled_at
    FROM unfinished
    CROSS JOIN LATERAL (
        SELECT CASE WHEN $3::boolean THEN locked_until IS NULL OR locked_until <= now() ELSE attempts = 0 AND first_failed_at IS NULL END,
               first_failed_at IS NULL AND available_at > timestamptz 'epoch' + ($2 ->> 'at')::bigint * interval '1 microsecond'
    ) AS judged (is_taken, is_scheduled)
    GROUP BY 1, 2
),
-- include type_counts of type_counts.sql
SELECT destination,
       sum(n_messages)::bigint AS n_messages,
       sum(n_scheduled)::bigint AS n_scheduled,
       extract(epoch FROM now() - min(first_created_at))::double precision AS oldest_seconds,
       sum(n_left_out)::bigint AS n_left_out,
       floor(extract(epoch FROM max(last_scheduled_at)) * 1000)::bigint AS last_scheduled_ms,
       CASE WHEN $4 THEN (SELECT types FROM type_counts) END AS types
FROM counted
GROUP BY destination
