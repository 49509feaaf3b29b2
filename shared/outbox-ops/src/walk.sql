-- outbox.walk
-- Search the next range of ids for the messages of a replay or an erasure.
--   $1  bigint  id after which to search
--   $2  bigint  last id to search
--   $3  bigint  most ids to search
--   $4  bigint  most messages to return
--   $5  text    destination, or NULL for any; the same goes for $6 to $10
--   $6  text    message type
--   $7  text    message group; an erased message has its digest instead, and the same goes for $8
--   $8  text    correlation id
--   $9  bigint  enqueued at this time or later, in milliseconds since 1970
--   $10 bigint  enqueued at this time or earlier
--   $11 bigint  if not NULL, only originals that were dispatched by this time, and are neither erased nor probes of `outbox verify`
-- Returns the messages in order of id, each with the end of the range and whether rows follow it. Without a match, it returns one row
-- whose id is NULL.
-- Uses message_pkey. Walks it on purpose, after $1 and no further than $3 says.
WITH last AS MATERIALIZED (
    SELECT least($2::bigint, coalesce((SELECT id FROM outbox.message ORDER BY id DESC LIMIT 1), $1::bigint)) AS id
),
range AS MATERIALIZED (
    SELECT least(last.id, (SELECT m.id::numeric + $3::bigint - 1 FROM outbox.message AS m WHERE m.id > $1 ORDER BY m.id LIMIT 1))::bigint AS to_id,
           last.id AS last_id
    FROM last
)
SELECT greatest(range.to_id, $1) AS to_id, range.to_id >= range.last_id AS is_last,
       m.id, m.message_id, m.destination, m.message_group, m.n_bytes, m.is_pending, m.is_erased
FROM range
LEFT JOIN LATERAL (
    SELECT m.id, coalesce(m.sent_as, m.message_id) AS message_id, m.destination, m.message_group,
           coalesce(m.payload_bytes, octet_length(m.payload), 0) AS n_bytes,
           m.dispatched_at IS NULL AND m.dead_at IS NULL AS is_pending,
           m.erased_at IS NOT NULL AS is_erased
    FROM outbox.message AS m
    WHERE m.id > $1 AND m.id <= range.to_id
      AND ($5::text IS NULL OR m.destination = $5)
      AND ($6::text IS NULL OR m.message_type = $6)
      AND ($7::text IS NULL OR m.message_group IN ($7, (SELECT 'erased:' || encode(sha256(convert_to($7, 'UTF8')), 'hex'))))
      AND ($8::text IS NULL OR m.correlation_id IN ($8, (SELECT 'erased:' || encode(sha256(convert_to($8, 'UTF8')), 'hex'))))
      AND ($9::bigint IS NULL OR m.created_at >= timestamptz 'epoch' + $9 * interval '1 millisecond')
      AND ($10::bigint IS NULL OR m.created_at < timestamptz 'epoch' + ($10 + 1) * interval '1 millisecond')
      AND ($11::bigint IS NULL
           OR m.dispatched_at < timestamptz 'epoch' + ($11 + 1) * interval '1 millisecond' AND m.replay_id IS NULL AND m.erased_at IS NULL
              AND m.destination <> '_outbox_verify')
    ORDER BY m.id
    LIMIT $4::bigint
) AS m ON true
