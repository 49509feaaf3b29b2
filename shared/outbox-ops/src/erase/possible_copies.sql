-- outbox.possible_copies
-- Find the replays with new ids that may have copied the named messages, by each replay's filters and time.
--   $1 jsonb  the named messages, as named.rs records them
--   $2 jsonb  their lines in the archive, without payloads and headers
--   $3 jsonb  the erasure's other filters, as sought.rs records them, with message_group and correlation_id
-- Returns a row for each replay and message, unless a finished erasure has covered that copy. original is what a later erasure needs to
-- judge again. It is NULL if the message was found nowhere, and so are the columns that only the message could give.
-- destination is also NULL if a reroute followed the replay, because that may have moved the copy.
-- A message id may also have had a row in another destination, which a purge has deleted without an archive. That counts as found nowhere.
-- It selects as show/replays_of.sql does, except that an unknown value matches every filter.
-- Uses message_pkey and message_identity_idx.
WITH named AS MATERIALIZED (
    SELECT * FROM jsonb_to_recordset($1::jsonb) AS n (message_id uuid, id bigint, destination text, is_copy boolean) WHERE NOT is_copy
),
given AS MATERIALIZED (
    SELECT destination, message_type, since_ms, until_ms, encode(sha256(convert_to(message_group, 'UTF8')), 'hex') AS message_group_sha256,
           encode(sha256(convert_to(correlation_id, 'UTF8')), 'hex') AS correlation_id_sha256
    FROM jsonb_to_record(coalesce($3::jsonb, '{}')) AS filters (
        destination text, message_type jsonb, since_ms bigint, until_ms bigint, message_group text, correlation_id text
    )
),
replay AS MATERIALIZED (
    SELECT a.id, a.acted_at, a.selection, r.position, (r.plan ->> 'after_id')::bigint AS after_id, coalesce(r.stepped_at, a.acted_at) AS stepped_at,
           -- A replay that goes on after an interruption also finds what was archived meanwhile.
           CASE WHEN a.selection ? 'archive' THEN coalesce(r.stepped_at, 'infinity') ELSE a.acted_at END AS sent_by
    FROM outbox.audit AS a
    LEFT JOIN LATERAL (SELECT * FROM outbox.replay WHERE id = a.id LIMIT 1) AS r ON true
    WHERE a.changed_ids IS NULL AND a.action = 'replay' AND a.n_messages > 0 AND a.selection ->> 'ids' = 'new'
),
reroute AS MATERIALIZED (
    SELECT id FROM outbox.audit WHERE action = 'reroute' AND id > (SELECT min(id) FROM replay)
),
erasure AS MATERIALIZED (
    SELECT a.id, a.acted_at, a.selection, sought.*,
           a.selection ->> 'operation' NOT IN (
               SELECT selection ->> 'operation' FROM outbox.audit WHERE action = 'erase' AND selection -> 'unfinished' IS NOT NULL
           ) AS is_finished,
           a.selection ? 'judges_replays' AS judges_replays
    FROM outbox.audit AS a
    CROSS JOIN LATERAL jsonb_to_record(a.selection) AS sought (
        destination text, message_group_sha256 text, correlation_id_sha256 text, message_type jsonb, messages jsonb,
        since_ms bigint, until_ms bigint
    )
    WHERE a.action = 'erase' AND a.n_messages = 0 AND a.selection ? 'operation'
),
unarchived AS MATERIALIZED (
    SELECT max(ended_at) AS purged_at, max(ended_at - (report ->> 'retention_seconds')::bigint * interval '1 second') AS sent_until
    FROM outbox.run
    WHERE function = 'purge' AND report ->> 'archive' IS NULL AND report ->> 'retention_seconds' IS NOT NULL
),
seen AS MATERIALIZED (
    SELECT m.*, true AS is_in_table
    FROM (
        SELECT id, enqueued_as, message_id, replay_id, destination, message_type, message_group, correlation_id, created_at, dispatched_at
        FROM outbox.message
        WHERE id = ANY (ARRAY(SELECT id FROM named) || ARRAY(
            SELECT id FROM outbox.message WHERE message_id = ANY (ARRAY(SELECT message_id FROM named WHERE id IS NULL))
        ))
    ) AS m
    UNION ALL
    SELECT line.*, false
    FROM (SELECT $2::jsonb UNION ALL SELECT selection #> '{unfinished,originals}' FROM erasure) AS list (lines)
    CROSS JOIN LATERAL jsonb_to_recordset(list.lines) AS line (
        id bigint, enqueued_as bigint, message_id uuid, replay_id bigint, destination text, message_type text, message_group text,
        correlation_id text, created_at timestamptz, dispatched_at timestamptz
    )
    WHERE EXISTS (SELECT FROM named AS n WHERE n.message_id = line.message_id AND coalesce(n.id, line.id) = line.id)
      -- A copy with the same id says nothing about its original's row.
      AND (line.replay_id IS NULL OR line.replay_id IN (SELECT id FROM replay))
),
original AS MATERIALIZED (
    (
        SELECT DISTINCT ON (message_id, id)
               true AS is_known, is_in_table, id, enqueued_as, message_id, destination, message_type, created_at, dispatched_at,
               CASE WHEN message_group ~ '^erased:[0-9a-f]{64}$' THEN message_group
                    ELSE 'erased:' || encode(sha256(convert_to(message_group, 'UTF8')), 'hex') END AS message_group,
               CASE WHEN correlation_id ~ '^erased:[0-9a-f]{64}$' THEN correlation_id
                    ELSE 'erased:' || encode(sha256(convert_to(correlation_id, 'UTF8')), 'hex') END AS correlation_id
        FROM seen
        WHERE replay_id IS NULL AND (dispatched_at IS NOT NULL OR NOT is_in_table)
        ORDER BY message_id, id, is_in_table DESC
    )
    UNION ALL
    SELECT false, false, n.id, NULL, n.message_id, n.destination, NULL, NULL, NULL, NULL, NULL
    FROM named AS n
    WHERE NOT EXISTS (SELECT FROM seen AS s WHERE s.id = n.id)
)
SELECT r.id AS replay_id, o.id, o.is_in_table, copy.destination, o.message_type, copy.created_ms,
       CASE WHEN o.is_known THEN to_jsonb(o) - 'is_known' - 'is_in_table' END AS original
FROM replay AS r
CROSS JOIN LATERAL jsonb_to_record(r.selection) AS wanted (
    row_ids jsonb, message_id uuid, destination text, message_type jsonb, message_group text, correlation_id text,
    since timestamptz, until timestamptz, sent_since timestamptz, sent_until timestamptz, "to" text
)
CROSS JOIN LATERAL (
    SELECT CASE WHEN wanted.message_group ~ '^erased:[0-9a-f]{64}$' THEN wanted.message_group
                ELSE 'erased:' || encode(sha256(convert_to(wanted.message_group, 'UTF8')), 'hex') END AS message_group,
           CASE WHEN wanted.correlation_id ~ '^erased:[0-9a-f]{64}$' THEN wanted.correlation_id
                ELSE 'erased:' || encode(sha256(convert_to(wanted.correlation_id, 'UTF8')), 'hex') END AS correlation_id
) AS digest
CROSS JOIN original AS o
CROSS JOIN given
CROSS JOIN LATERAL (
    SELECT first.destination AS first_destination, CASE WHEN first.reroute_id IS NULL THEN first.destination END AS destination, first.reroute_id,
           CASE WHEN isfinite(o.created_at) THEN floor(extract(epoch FROM o.created_at) * 1000)::bigint END AS created_ms
    FROM (SELECT coalesce(wanted."to", o.destination, wanted.destination) AS destination, min(id) AS reroute_id FROM reroute WHERE id > r.id) AS first
) AS copy
-- A comparison is NULL if the replay or the erasure lacks that filter, or the value is unknown.
WHERE (
        o.dispatched_at <= r.sent_by AND o.id > r.after_id AND o.id <= r.position
        AND (wanted.row_ids @> to_jsonb(o.id) OR wanted.row_ids @> to_jsonb(coalesce(o.enqueued_as, o.id)))
        AND wanted.message_id = o.message_id AND wanted.destination = o.destination AND wanted.message_type ? o.message_type
        AND o.created_at >= wanted.since AND o.created_at < wanted.until + interval '1 millisecond'
        AND o.dispatched_at >= wanted.sent_since AND o.dispatched_at < wanted.sent_until + interval '1 millisecond'
        AND copy.destination = given.destination AND given.message_type ? o.message_type
        AND copy.created_ms >= given.since_ms AND copy.created_ms <= given.until_ms
        AND o.message_group = 'erased:' || given.message_group_sha256 AND o.correlation_id = 'erased:' || given.correlation_id_sha256
    ) IS NOT FALSE
  -- A purged row was enqueued about when those were that are left, and had another destination.
  AND (o.id IS NOT NULL OR NOT EXISTS (SELECT FROM seen) OR EXISTS (
      SELECT FROM seen AS s, unarchived AS u WHERE u.purged_at >= r.acted_at AND s.created_at <= least(u.sent_until, r.sent_by)
  ) AND NOT EXISTS (SELECT FROM seen AS s WHERE s.replay_id IS NULL AND s.destination = wanted.destination))
  AND (NOT o.is_known OR (digest.message_group IS NULL OR digest.message_group = o.message_group)
                         AND (digest.correlation_id IS NULL OR digest.correlation_id = o.correlation_id))
  -- An erasure of this message has kept later replays from it. If it has judged the earlier ones and is finished, they are settled too.
  AND NOT EXISTS (
      SELECT FROM erasure AS e
      WHERE (e.id < r.id OR e.is_finished AND e.judges_replays) AND (e.acted_at >= o.created_at) IS NOT FALSE
        AND (e.messages @> jsonb_build_array(jsonb_build_object('message_id', o.message_id, 'destination', NULL))
             OR e.messages @> jsonb_build_array(jsonb_build_object('message_id', o.message_id, 'id', o.id)))
        AND (e.destination IS NULL OR e.id < r.id AND e.destination = o.destination OR e.is_finished AND e.destination = given.destination)
        AND (e.message_group_sha256 IS NULL OR e.message_group_sha256 IN (substr(o.message_group, 8), given.message_group_sha256))
        AND (e.correlation_id_sha256 IS NULL OR e.correlation_id_sha256 IN (substr(o.correlation_id, 8), given.correlation_id_sha256))
        AND (e.message_type IS NULL OR e.message_type ? o.message_type OR e.message_type @> given.message_type)
        AND (e.since_ms IS NULL OR e.since_ms <= coalesce(copy.created_ms, given.since_ms))
        AND (e.until_ms IS NULL OR e.until_ms >= coalesce(copy.created_ms, given.until_ms))
  )
  -- An erasure by other filters has taken the copy, or has kept the replay from making it.
  AND NOT EXISTS (
      SELECT FROM erasure AS e
      WHERE e.is_finished AND NOT e.selection ?| ARRAY['ids', 'message_id'] AND e.acted_at >= coalesce(o.created_at, r.stepped_at)
        AND (e.destination IS NULL OR e.destination = copy.first_destination AND e.acted_at >= r.stepped_at AND (e.id < copy.reroute_id) IS NOT FALSE)
        AND (e.message_group_sha256 IS NULL OR 'erased:' || e.message_group_sha256 = coalesce(o.message_group, digest.message_group))
        AND (e.correlation_id_sha256 IS NULL OR 'erased:' || e.correlation_id_sha256 = coalesce(o.correlation_id, digest.correlation_id))
        AND (e.message_type IS NULL OR e.message_type ? o.message_type)
        AND (e.since_ms IS NULL OR e.since_ms <= copy.created_ms) AND (e.until_ms IS NULL OR e.until_ms >= copy.created_ms)
  )
ORDER BY r.id, o.id
