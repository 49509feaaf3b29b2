-- outbox.replays_of
-- Find the replays that copied these messages, or that inserted them as copies.
--   $1 bigint[] their ids
--   $2 uuid     the message id that was asked for, or NULL
--   $3 bigint   most replays to return. The certain ones come first, and then the latest.
-- Returns the columns of audit_of.sql.
-- A replay records no ids. It has copied what walk.sql finds up to its position, unless outbox.step_replay left that out as erased.
-- That is not certain if its row in outbox.replay was deleted, if it read only the archive, or if the message has left the table.
-- Such a message is found only in the replays that name it.
-- Uses message_pkey, audit_pkey, audit_erasure_idx and audit_without_ids_idx.
WITH subject AS MATERIALIZED (
    SELECT m.id, m.enqueued_as, m.message_id, m.destination, m.message_type, m.last_error_code, m.replay_id, m.created_at,
           m.dispatched_at, name.*, least(m.erased_at, erasure.acted_at) AS erased_at
    FROM outbox.message AS m
    CROSS JOIN LATERAL (
        SELECT CASE WHEN m.message_group ~ '^erased:[0-9a-f]{64}$' THEN substr(m.message_group, 8)
                    ELSE encode(sha256(convert_to(m.message_group, 'UTF8')), 'hex') END AS message_group_sha256,
               CASE WHEN m.correlation_id ~ '^erased:[0-9a-f]{64}$' THEN substr(m.correlation_id, 8)
                    ELSE encode(sha256(convert_to(m.correlation_id, 'UTF8')), 'hex') END AS correlation_id_sha256
    ) AS name
    -- An erasure also keeps replays from the messages that it selected but didn't change, because they were still waiting.
    CROSS JOIN LATERAL (
        SELECT min(a.acted_at) AS acted_at
        FROM (
            SELECT by_digest.*
            FROM unnest(ARRAY[name.message_group_sha256, name.correlation_id_sha256]) AS digest
            CROSS JOIN LATERAL (
                SELECT acted_at, selection, n_messages
                FROM outbox.audit
                WHERE action = 'erase' AND coalesce(selection ->> 'message_group_sha256', selection ->> 'correlation_id_sha256')
                      = digest COLLATE "default" -- A group has another collation than the index.
                OFFSET 0
            ) AS by_digest
            UNION ALL
            SELECT acted_at, selection, n_messages
            FROM outbox.audit
            WHERE action = 'erase' AND coalesce(selection ->> 'message_group_sha256', selection ->> 'correlation_id_sha256') IS NULL
              AND n_messages = 0 AND selection ? 'operation'
            OFFSET 0
        ) AS a
        CROSS JOIN LATERAL jsonb_to_record(a.selection) AS sought (
            destination text, message_group_sha256 text, correlation_id_sha256 text, message_type jsonb, messages jsonb,
            since_ms bigint, until_ms bigint
        )
        WHERE m.dispatched_at IS NOT NULL AND a.acted_at >= m.created_at
          AND (sought.messages IS NOT NULL OR NOT a.selection ?| ARRAY['ids', 'message_id'])
          AND (sought.destination IS NULL OR sought.destination = m.destination)
          AND (sought.message_group_sha256 IS NULL OR sought.message_group_sha256 = name.message_group_sha256)
          AND (sought.correlation_id_sha256 IS NULL OR sought.correlation_id_sha256 = name.correlation_id_sha256)
          AND (sought.message_type IS NULL OR sought.message_type ? m.message_type)
          AND (sought.since_ms IS NULL OR extract(epoch FROM m.created_at) * 1000 >= sought.since_ms)
          AND (sought.until_ms IS NULL OR extract(epoch FROM m.created_at) * 1000 < sought.until_ms + 1)
          AND (sought.messages IS NULL
               OR sought.messages @> jsonb_build_array(jsonb_build_object('message_id', m.message_id, 'destination', NULL))
               OR sought.messages @> jsonb_build_array(jsonb_build_object('message_id', m.message_id, 'destination', m.destination, 'is_copy', false))
               OR sought.messages @> jsonb_build_array(jsonb_build_object('message_id', m.message_id, 'id', m.id)))
    ) AS erasure
    WHERE m.id = ANY ($1::bigint[])
),
replay AS MATERIALIZED (
    SELECT a.id, a.acted_at, a.selection, r.position, r.stepped_at, r.plan
    FROM outbox.audit AS a
    LEFT JOIN LATERAL (SELECT * FROM outbox.replay WHERE id = a.id LIMIT 1) AS r ON true
    WHERE a.changed_ids IS NULL AND a.action = 'replay' AND a.n_messages > 0
      AND a.acted_at >= coalesce((SELECT min(least(created_at, dispatched_at)) - interval '1 minute' FROM subject), '-infinity')
),
found AS (
    SELECT r.id, s.id AS subject_id, true AS names_it
    FROM replay AS r
    JOIN subject AS s ON s.replay_id = r.id
    UNION ALL
    SELECT r.id, s.id,
           r.plan IS NOT NULL AND (NOT r.selection ? 'archive' OR r.plan ? 'table_ids') AND (s.erased_at <= r.stepped_at) IS NOT TRUE
    FROM replay AS r
    CROSS JOIN LATERAL jsonb_to_record(r.selection) AS wanted (
        row_ids jsonb, message_id uuid, destination text, message_type jsonb, message_group text, correlation_id text, code text,
        since timestamptz, until timestamptz, sent_since timestamptz, sent_until timestamptz
    )
    JOIN subject AS s ON s.replay_id IS NULL AND s.destination <> '_outbox_verify'
    WHERE s.dispatched_at < coalesce(timestamptz 'epoch' + ((r.plan ->> 'started_ms')::bigint + 1) * interval '1 millisecond', r.acted_at)
      AND (s.erased_at <= r.acted_at) IS NOT TRUE
      AND (r.plan IS NULL OR s.id > (r.plan ->> 'after_id')::bigint AND s.id <= r.position
                             AND s.id <= coalesce(r.plan ->> 'last_id', r.plan ->> 'end_id')::bigint)
      AND (wanted.row_ids IS NULL OR wanted.row_ids @> to_jsonb(s.id) OR wanted.row_ids @> to_jsonb(s.enqueued_as))
      AND (wanted.message_id IS NULL OR wanted.message_id = s.message_id)
      AND (wanted.destination IS NULL OR wanted.destination = s.destination)
      AND (wanted.message_type IS NULL OR wanted.message_type ? s.message_type)
      AND (wanted.message_group IS NULL OR wanted.message_group = 'erased:' || s.message_group_sha256
           OR encode(sha256(convert_to(wanted.message_group, 'UTF8')), 'hex') = s.message_group_sha256)
      AND (wanted.correlation_id IS NULL OR wanted.correlation_id = 'erased:' || s.correlation_id_sha256
           OR encode(sha256(convert_to(wanted.correlation_id, 'UTF8')), 'hex') = s.correlation_id_sha256)
      AND (wanted.code IS NULL OR wanted.code = s.last_error_code)
      AND (wanted.since IS NULL OR s.created_at >= wanted.since)
      AND (wanted.until IS NULL OR s.created_at < wanted.until + interval '1 millisecond')
      AND (wanted.sent_since IS NULL OR s.dispatched_at >= wanted.sent_since)
      AND (wanted.sent_until IS NULL OR s.dispatched_at < wanted.sent_until + interval '1 millisecond')
    UNION ALL
    SELECT r.id, gone.id, false
    FROM replay AS r
    LEFT JOIN unnest($1) AS gone (id) ON r.selection -> 'row_ids' @> to_jsonb(gone.id)
    WHERE NOT EXISTS (SELECT FROM subject)
      AND (gone.id <= coalesce(r.position, gone.id) OR r.selection ->> 'message_id' = $2::uuid::text)
)
SELECT (extract(epoch FROM r.acted_at) * 1000)::bigint AS acted_ms, r.actor, r.db_user, 'replay' AS action, r.reason, entry.names_it,
       entry.ids, NULL::text AS moved_from, r.selection ->> 'to' AS sent_to, false AS was_waiting, '{}'::uuid[] AS former_message_ids,
       coalesce((SELECT is_cancelled FROM outbox.replay WHERE id = entry.id), false) AS was_cancelled, r.id AS audit_id
FROM (
    SELECT id, bool_or(names_it) AS names_it, array_remove(array_agg(DISTINCT subject_id), NULL) AS ids
    FROM found
    GROUP BY id
    ORDER BY bool_or(names_it) DESC, id DESC
    LIMIT $3::bigint
) AS entry
CROSS JOIN LATERAL (SELECT id, acted_at, actor, db_user, reason, selection FROM outbox.audit WHERE id = entry.id LIMIT 1) AS r
ORDER BY entry.names_it DESC, r.id DESC
