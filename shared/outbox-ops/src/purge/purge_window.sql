-- outbox.purge_window
-- Find the first dispatched message past its retention among the next rows, in order of id.
--   $1 bigint  retention, in milliseconds since the message was dispatched
--   $2 bigint  id after which to start
--   $3 bigint  how many rows to read
--   $4 text    ids to keep, from unread_by_replays
-- Returns first_id (NULL if there is none), last_id (of the last row read, or NULL if there was none) and is_last.
-- is_last ends the purge: no rows follow, or all of these were enqueued and dispatched within the retention. Ids follow time only roughly,
-- so an older row may follow after a long transaction. A later purge gets it.
-- A created_at in the future was set by hand and proves nothing. The extra hour allows for a standby's clock before a failover.
-- Uses message_pkey. Walks it on purpose, after $2 and no further than $3 says.
SELECT
    min(looked_at.id) FILTER (WHERE looked_at.dispatched_at < now() - $1::bigint * interval '1 millisecond'
                                AND NOT looked_at.id <@ (SELECT $4::text::int8multirange)) AS first_id,
    max(looked_at.id) AS last_id,
    count(*) < $3::bigint
        OR (least(min(looked_at.created_at), min(looked_at.dispatched_at)) >= now() - $1::bigint * interval '1 millisecond'
            AND max(looked_at.created_at) < now() + interval '1 hour') AS is_last
FROM (
    SELECT m.id, m.created_at, m.dispatched_at
    FROM outbox.message AS m
    WHERE m.id > $2::bigint
    ORDER BY m.id
    LIMIT $3::bigint
) AS looked_at
