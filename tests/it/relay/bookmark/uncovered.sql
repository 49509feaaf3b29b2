-- The ids of unfinished messages that a query would miss if it started at the bounds. $1 is most_unread.
SELECT coalesce(array_agg(m.id ORDER BY m.id), '{}')
FROM outbox.message AS m
LEFT JOIN outbox.bounds(NULL, $1) AS b ON b.destination = m.destination
WHERE m.dispatched_at IS NULL AND m.dead_at IS NULL
  AND (CASE
           WHEN m.message_group IS NOT NULL THEN m.id >= least((b.groups ->> m.message_group)::bigint, b.unlisted_from)
           WHEN m.available_at IS NULL THEN m.id >= b.fresh_from
           ELSE m.available_at >= b.scheduled_from
       END
       AND (m.message_group IS NULL AND m.available_at IS NULL
            OR coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) >= b.since_from)) IS NOT TRUE
   OR m.holds_group AND NOT EXISTS (
       SELECT FROM outbox.bounds(ARRAY[m.destination]) AS own
       WHERE m.id >= least((own.groups ->> m.message_group)::bigint, own.unlisted_from)
   )
