-- outbox.walk
-- Search the next range of ids for the messages of a replay or an erasure.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
--   $3 bigint   id after which to search
--   $4 bigint   last id to search
--   $5 bigint   most ids to search
--   $6 bigint   most messages to return
--   $7 text     for an erasure: the message group, or NULL for any. An erased message has its digest instead.
--   $8 text     the same for the correlation id
--   $9 bigint   for a replay: its start, in milliseconds since 1970. It takes only originals that were dispatched by then, and are
--               neither erased nor probes of `outbox verify`.
--   $10 uuid[]  for an erasure by id: the message ids, or NULL for any. A replay's copy may have been sent as one of them.
--   $11 bigint[] with $10: rows that match whatever their message id is
-- Returns the messages in order of id, each with the end of the range and whether rows follow it. Without a match, it returns one row
-- whose id is NULL.
-- Uses message_pkey. Walks it on purpose, after $3 and no further than $5 says.
WITH last AS MATERIALIZED (
    SELECT least($4::bigint, coalesce((SELECT id FROM outbox.message ORDER BY id DESC LIMIT 1), $3::bigint)) AS id
),
range AS MATERIALIZED (
    SELECT least(last.id, (SELECT m.id::numeric + $5::bigint - 1 FROM outbox.message AS m WHERE m.id > $3 ORDER BY m.id LIMIT 1))::bigint AS to_id,
           last.id AS last_id
    FROM last
)
SELECT greatest(range.to_id, $3) AS to_id, range.to_id >= range.last_id AS is_last,
       m.id, m.message_id, m.destination, m.message_group, m.n_bytes, m.finished_us, m.is_erased, m.replay_id
FROM range
LEFT JOIN LATERAL (
    SELECT m.id, coalesce(m.sent_as, m.message_id) AS message_id, m.destination, m.message_group,
           coalesce(m.payload_bytes, octet_length(m.payload), 0) AS n_bytes,
           (extract(epoch FROM coalesce(m.dispatched_at, m.dead_at)) * 1000000)::bigint AS finished_us,
           m.erased_at IS NOT NULL AS is_erased, m.replay_id
    FROM outbox.message AS m
    WHERE m.id > $3 AND m.id <= range.to_id
      -- include selection of selection.sql
      AND ($7::text IS NULL OR m.message_group IN ($7, (SELECT 'erased:' || encode(sha256(convert_to($7, 'UTF8')), 'hex'))))
      AND ($8::text IS NULL OR m.correlation_id IN ($8, (SELECT 'erased:' || encode(sha256(convert_to($8, 'UTF8')), 'hex'))))
      AND ($10::uuid[] IS NULL OR m.message_id = ANY ($10) OR m.sent_as = ANY ($10) OR m.id + 0 = ANY ($11::bigint[]))
      AND ($9::bigint IS NULL
           OR m.dispatched_at < timestamptz 'epoch' + ($9 + 1) * interval '1 millisecond' AND m.replay_id IS NULL AND m.erased_at IS NULL
              AND m.destination <> '_outbox_verify')
    ORDER BY m.id
    LIMIT $6::bigint
) AS m ON true
