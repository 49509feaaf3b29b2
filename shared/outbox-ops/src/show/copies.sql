-- outbox.copies
-- Find the unfinished and dead copies that replays have made of a message, under its own message id.
--   $1 uuid[]  its message ids
--   $2 bigint  most rows to read of each of the two kinds
--   $3 bigint  most copies to return
-- Returns the copies in order of id, each with is_cut: whether there may be more. Without a copy, it returns one row whose id is NULL.
-- Uses message_age_idx and message_dead_idx. A copy always has an available_at.
WITH looked_at AS MATERIALIZED (
    (SELECT m.id, m.destination, m.replay_id, m.last_error_code, m.sent_as, m.dead_at, m.locked_until
     FROM outbox.message AS m
     WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
     ORDER BY m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
     LIMIT $2::bigint + 1)
    UNION ALL
    (SELECT m.id, m.destination, m.replay_id, m.last_error_code, m.sent_as, m.dead_at, m.locked_until
     FROM outbox.message AS m
     WHERE m.dead_at IS NOT NULL
     ORDER BY m.destination DESC, m.id DESC
     LIMIT $2 + 1)
),
edge AS (
    SELECT greatest(count(dead_at), count(*) - count(dead_at)) > $2 OR count(*) FILTER (WHERE sent_as = ANY ($1::uuid[])) > $3::bigint AS is_cut
    FROM looked_at
)
SELECT copy.id, copy.destination, copy.replay_id, copy.last_error_code,
       CASE WHEN copy.dead_at IS NOT NULL THEN 'dead' WHEN copy.locked_until > now() THEN 'claimed' ELSE 'pending' END AS status,
       edge.is_cut
FROM edge
LEFT JOIN (SELECT * FROM looked_at WHERE sent_as = ANY ($1) ORDER BY id LIMIT $3) AS copy ON true
ORDER BY copy.id
