-- outbox.newest_groups
-- Find the free groups of the newest due messages. Beside many held groups, groups.sql would take long to reach their names.
--   $1 text[] destinations, each once
-- Returns destination and message_group, for groups whose first message has never been scheduled, put back or lost. groups.sql finds
-- these and all others.
-- Uses message_age_idx and message_group_idx, for at most 200 messages of each destination. During a long transaction the first index
-- also has the sent messages, so it reads only the last ten seconds.
SELECT b.destination, head.message_group
-- begin bounds $1::text[]
FROM outbox.bounds($1::text[])
-- end bounds
AS b
CROSS JOIN LATERAL (
    SELECT jsonb_object_agg(newest.message_group, newest.from_id) FILTER (WHERE newest.message_group IS NOT NULL AND newest.from_id IS NOT NULL)
    FROM (
        SELECT m.message_group, least((b.groups ->> m.message_group)::bigint, b.unlisted_from) AS from_id
        FROM outbox.message AS m
        WHERE m.destination = b.destination
          AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) BETWEEN now() - interval '10 seconds' AND now()
          AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) DESC
        LIMIT 200
    ) AS newest
) AS listed (groups)
CROSS JOIN LATERAL outbox.group_heads(b.destination, listed.groups, NULL, '', NULL) AS head
WHERE NOT head.is_dead AND head.free_at = '-infinity' AND head.lost_claims = 0
