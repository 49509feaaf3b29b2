-- outbox.purge_preview
-- Count, per destination, the dispatched messages past their retention among some rows; nothing is changed.
--   $1 bigint  retention, in milliseconds since the message was dispatched
--   $2 bigint  id after which to count
--   $3 bigint  last id to count
--   $4 text    ids to keep, from unread_by_replays
-- Returns destination, n_messages and oldest_at, when the oldest of them was dispatched, in UTC.
-- Uses message_pkey. Walks it on purpose, after $2 and up to $3.
SELECT m.destination,
       count(*) AS n_messages,
       (to_json(min(m.dispatched_at) AT TIME ZONE 'UTC') #>> '{}') || 'Z' AS oldest_at
FROM outbox.message AS m
WHERE m.id > $2::bigint
  AND m.id <= $3::bigint
  AND m.dispatched_at < now() - $1::bigint * interval '1 millisecond'
  AND NOT m.id <@ (SELECT $4::text::int8multirange)
GROUP BY m.destination
ORDER BY m.destination
