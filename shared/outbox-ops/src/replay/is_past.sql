-- outbox.is_past
-- Check whether all ids above this one were drawn after a time. None of their messages was then sent by that time.
--   $1 bigint  id
--   $2 bigint  time, in milliseconds since 1970
-- Returns is_past. An import can choose created_at, so twenty rows must agree. The margin allows for a clock that was set back.
-- Uses message_pkey. Walks it on purpose, for twenty rows.
SELECT count(*) FILTER (
    WHERE created_at > timestamptz 'epoch' + $2::bigint * interval '1 millisecond' + interval '5 minutes' AND created_at <= now()
) = 20 AS is_past
FROM (SELECT created_at FROM outbox.message WHERE id <= $1::bigint ORDER BY id DESC LIMIT 20) AS last
