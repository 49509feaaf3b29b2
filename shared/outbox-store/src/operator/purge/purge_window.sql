-- outbox.purge_window
-- Look at the next rows in order of id, for the first one that was dispatched and is past its retention.
--   $1 bigint  retention, in milliseconds since the message was dispatched
--   $2 bigint  id after which to look
--   $3 bigint  how many rows to look at
-- Returns first_id, NULL if there is none among them; last_id, of the last row looked at, NULL if there was no row; and
-- is_last: whether a purge ends here, as there are no further rows or all of these were enqueued and dispatched within the retention.
-- Where a row says that it was enqueued in the future (an hour allows for a standby's clock before a fail-over), a producer wrote it
-- there by hand, and that proves nothing.
-- Rows are enqueued about in order of id: an older one behind these, of a transaction that took long, is met later.
-- Uses message_pkey. Walks it on purpose, after $2 and no further than $3 says.
SELECT
    min(looked_at.id) FILTER (WHERE looked_at.dispatched_at < now() - $1::bigint * interval '1 millisecond') AS first_id,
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
