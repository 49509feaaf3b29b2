-- outbox.audit_of
-- Find the operations that changed these messages.
--   $1 bigint[] their ids, whether or not the table still has them
--   $2 bigint[] for each, the last audit row that can concern it
--   $3 boolean  whether to read the rows without changed_ids too, which no index finds by id
--   $4 bigint   most operations to return. The certain ones come first, and then the latest.
-- Returns an entry for each operation. names_it is false if it only may have changed them.
-- An earlier release, or a change by hand, leaves changed_ids NULL. Such a row's details may name the messages. If not, its selection
-- can only rule a message out, or prove a change if it took every message that it named.
-- Uses message_pkey, audit_changed_idx and audit_without_ids_idx.
WITH subject AS MATERIALIZED (
    SELECT given.id, given.last_row, m.id IS NOT NULL AS is_there, m.enqueued_as, m.message_id, m.destination, m.message_type,
           m.message_group, m.correlation_id, m.replay_id, m.created_at, m.available_at, m.dispatched_at, m.dead_at, m.erased_at,
           -- After a restore, older rows can be about another message with this id. A producer's clock may be ahead.
           CASE WHEN m.created_at <= now() THEN least(m.created_at, m.first_failed_at, m.dispatched_at, m.dead_at) ELSE '-infinity' END AS since
    FROM unnest($1::bigint[], $2::bigint[]) AS given (id, last_row)
    LEFT JOIN LATERAL (SELECT * FROM outbox.message WHERE id = given.id LIMIT 1) AS m ON true
),
found AS MATERIALIZED (
    SELECT s.id AS subject_id, a.*, coalesce(a.selection ->> 'operation', a.id::text) AS operation
    FROM subject AS s
    CROSS JOIN LATERAL (
        SELECT id, acted_at, actor, db_user, action, selection, n_messages, reason, true AS is_named,
               CASE WHEN action IN ('reroute', 'redrive') THEN details -> s.id::text END AS detail
        FROM outbox.audit
        WHERE changed_ids @> s.id
        UNION ALL
        SELECT id, acted_at, actor, db_user, action, selection, n_messages, reason, details ? s.id::text, details -> s.id::text
        FROM outbox.audit
        WHERE $3::boolean AND changed_ids IS NULL AND acted_at >= s.since AND n_messages > 0 AND action <> 'replay'
          AND CASE
              WHEN details <> '{}' AND action IN ('discard', 'erase', 'redrive', 'reroute') THEN details ? s.id::text
              -- The same operation's reroute names these messages.
              WHEN action = 'redrive' AND selection ? 'to' THEN false
              WHEN selection ? 'ids' THEN selection -> 'ids' @> to_jsonb(s.id) OR selection -> 'ids' @> to_jsonb(s.enqueued_as)
              ELSE s.is_there
          END
        OFFSET 0
    ) AS a
    WHERE a.acted_at >= s.since AND a.id <= s.last_row AND a.id > coalesce(s.replay_id, 0)
      AND NOT (s.is_there AND (a.action = 'discard' OR a.action = 'erase' AND s.erased_at IS NULL))
),
-- The rows that gave a message another destination or message id.
renamed AS MATERIALIZED (
    SELECT subject_id, id, action, detail FROM found WHERE detail IS NOT NULL
),
judged AS (
    SELECT f.*,
           (f.is_named
            -- A redrive without a rate makes its messages due at its own time.
            OR f.action = 'redrive' AND s.available_at = f.acted_at
            OR f.selection ?& ARRAY['message_id', 'destination']
            OR CASE WHEN jsonb_typeof(f.selection -> 'ids') = 'array' THEN
                   sum(f.n_messages) OVER (PARTITION BY f.subject_id, f.operation) = jsonb_array_length(f.selection -> 'ids')
               END) IS TRUE AS names_it
    FROM found AS f
    JOIN subject AS s ON s.id = f.subject_id
    WHERE f.is_named OR NOT s.is_there OR (
        (f.acted_at <= s.dispatched_at OR f.action NOT IN ('redrive', 'resume') OR s.dispatched_at IS NULL)
        AND (f.acted_at <= s.dead_at OR f.action <> 'redrive' OR s.dead_at IS NULL)
        -- Whatever an operation redrives has a due time from then on.
        AND (f.action <> 'redrive' OR NOT f.selection ? 'operation' OR s.available_at IS NOT NULL)
        AND (coalesce(f.selection ->> 'destination', '*') = '*' OR f.selection ->> 'destination' = coalesce(
            (SELECT r.detail #>> '{}' FROM renamed AS r WHERE r.subject_id = s.id AND r.action = 'reroute' AND r.id > f.id ORDER BY r.id LIMIT 1),
            s.destination))
        AND (NOT f.selection ? 'message_id' OR f.selection ->> 'message_id' = coalesce(
            (SELECT r.detail ->> 'old' FROM renamed AS r WHERE r.subject_id = s.id AND r.action = 'redrive' AND r.id > f.id ORDER BY r.id LIMIT 1),
            s.message_id::text))
        AND (NOT f.selection ? 'message_type' OR f.selection -> 'message_type' ? s.message_type)
        AND (NOT f.selection ? 'replay_id' OR f.selection ->> 'replay_id' = s.replay_id::text)
        AND (NOT f.selection ? 'since_ms' OR f.selection -> 'since_ms' <= to_jsonb(extract(epoch FROM s.created_at) * 1000))
        AND (NOT f.selection ? 'until_ms' OR f.selection -> 'until_ms' > to_jsonb(extract(epoch FROM s.created_at) * 1000 - 1))
        -- An erasure may have put a digest in place of either name.
        AND NOT EXISTS (
            SELECT FROM (VALUES (f.selection ->> 'message_group', s.message_group), (f.selection ->> 'correlation_id', s.correlation_id))
                AS name (wanted, own)
            WHERE wanted IS NOT NULL
              AND (own IN (wanted, 'erased:' || encode(sha256(convert_to(wanted, 'UTF8')), 'hex'))
                   OR wanted = 'erased:' || encode(sha256(convert_to(own, 'UTF8')), 'hex')) IS NOT TRUE
        )
    )
)
SELECT (extract(epoch FROM max(acted_at)) * 1000)::bigint AS acted_ms, min(actor) AS actor, min(db_user) AS db_user,
       -- A move of dead messages has a row for the reroute, and one for the redrive.
       max(action) AS action,
       min(reason) AS reason, bool_or(names_it) AS names_it,
       coalesce(array_agg(DISTINCT subject_id) FILTER (WHERE names_it), array_agg(DISTINCT subject_id)) AS ids,
       string_agg(DISTINCT detail #>> '{}', ', ') FILTER (WHERE action = 'reroute') AS moved_from,
       min(selection ->> 'to') AS sent_to,
       bool_or(selection ? 'pending') AS was_waiting,
       coalesce(array_agg(DISTINCT (detail ->> 'old')::uuid) FILTER (WHERE action = 'redrive' AND detail ->> 'old' ~ '^[0-9a-f-]{36}$'), '{}')
           AS former_message_ids,
       false AS was_cancelled,
       max(id) AS audit_id
FROM judged
GROUP BY operation
ORDER BY bool_or(names_it) DESC, max(id) DESC
LIMIT $4::bigint
