-- outbox.purgeable
-- Read dispatched messages past their retention for the archive, in order of id: those of one day, bounded.
--   $1 bigint  retention, in milliseconds since the message was dispatched
--   $2 bigint  id from which on to read
--   $3 bigint  most rows to read
--   $4 bigint  most rows to return
--   $5 bigint  most bytes of text to return; the first row comes in any case
--   $6 text    ids to keep, from unread_by_replays
-- Returns the messages, the day in UTC on which they were dispatched, and the version of each row for purge_archived.
-- Uses message_pkey. Walks it on purpose, from $2 on and no further than $3 says. Locks no row. Called again while nothing has changed, it returns the same rows.
SELECT
    id,
    coalesce(sent_as, message_id) AS message_id,
    destination,
    message_group,
    message_type,
    content_type,
    correlation_id,
    traceparent,
    tracestate,
    headers::text AS headers,
    coalesce(payload, '') AS payload,
    (to_json(created_at AT TIME ZONE 'UTC') #>> '{}') || 'Z' AS created_at,
    (to_json(dispatched_at AT TIME ZONE 'UTC') #>> '{}') || 'Z' AS dispatched_at,
    broker_message_id,
    attempts,
    replay_id,
    enqueued_as,
    erased_at IS NOT NULL AS is_erased,
    to_json(day) #>> '{}' AS dispatched_on,
    row_version
FROM (
    SELECT
        sized.*,
        first_value(day) OVER in_order AS first_day,
        row_number() OVER in_order AS place,
        sum(n_bytes) OVER (in_order ROWS UNBOUNDED PRECEDING) AS n_bytes_so_far
    FROM (
        SELECT
            m.*,
            m.xmin::text AS row_version,
            (m.dispatched_at AT TIME ZONE 'UTC')::date AS day,
            coalesce(octet_length(m.payload), 0) + octet_length(m.headers::text)
                + coalesce(octet_length(m.correlation_id), 0) + coalesce(octet_length(m.tracestate), 0) AS n_bytes
        FROM (
            SELECT of.*, of.xmin
            FROM outbox.message AS of
            WHERE of.id >= $2::bigint
            ORDER BY of.id
            LIMIT $3::bigint
        ) AS m
        WHERE m.dispatched_at < now() - $1::bigint * interval '1 millisecond'
          AND NOT m.id <@ (SELECT $6::text::int8multirange)
        ORDER BY m.id
        LIMIT $4::bigint
    ) AS sized
    WINDOW in_order AS (ORDER BY sized.id)
) AS measured
WHERE day = first_day
  AND (place = 1 OR n_bytes_so_far <= $5::bigint)
ORDER BY measured.id
