-- A replay sends dispatched messages again. It inserts a copy of each, and never changes the original.
--
-- The program outbox finds the messages and decides the pace. Each step inserts some copies and moves the replay's position in one
-- transaction, so an interrupted replay goes on without copying a message twice.

-- On a logical subscriber, migration 16 has created the table already.
CREATE TABLE IF NOT EXISTS outbox.replay (
    id           bigint NOT NULL,
    request      jsonb NOT NULL,
    plan         jsonb NOT NULL,
    rate         integer NOT NULL,
    position     bigint NOT NULL,
    n_messages   bigint NOT NULL DEFAULT 0,
    unsent       bigint[] NOT NULL DEFAULT '{}',
    next_copy_at timestamptz NOT NULL DEFAULT now(),
    stepped_at   timestamptz NOT NULL DEFAULT now(),
    ended_at     timestamptz,
    is_cancelled boolean NOT NULL DEFAULT false,
    PRIMARY KEY (id)
);
COMMENT ON TABLE outbox.replay IS 'One row for each `outbox replay`, with how far it has come. Deleting the row of an ended replay is safe.';
COMMENT ON COLUMN outbox.replay.id IS 'The id of its row in outbox.audit, which says who started it, when and why.';
COMMENT ON COLUMN outbox.replay.request IS 'What the operator asked for. The same request continues the replay instead of starting another.';
COMMENT ON COLUMN outbox.replay.plan IS 'The request with its ages turned into times, and the range of ids to search.';
COMMENT ON COLUMN outbox.replay.rate IS 'Most copies a second.';
COMMENT ON COLUMN outbox.replay.position IS 'Every original up to this id is copied, or was not selected.';
COMMENT ON COLUMN outbox.replay.n_messages IS 'How many copies it has inserted.';
COMMENT ON COLUMN outbox.replay.unsent IS 'The ids of its copies that were still pending at its latest step.';
COMMENT ON COLUMN outbox.replay.next_copy_at IS 'When the rate allows the next copy.';
COMMENT ON COLUMN outbox.replay.stepped_at IS 'When its latest step ran.';
COMMENT ON COLUMN outbox.replay.ended_at IS 'When it inserted its last copy, or was cancelled.';
COMMENT ON COLUMN outbox.replay.is_cancelled IS 'Whether an operator ended it early.';

CREATE OR REPLACE FUNCTION outbox.start_replay(request jsonb, plan jsonb, rate integer, after_id bigint, actor text, reason text) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    replay_id bigint;
BEGIN
    -- Two programs that start the same request at once get the same replay.
    PERFORM pg_advisory_xact_lock(hashtextextended('start', 'outbox.replay'::regclass::oid::bigint));
    SELECT r.id INTO replay_id FROM outbox.replay AS r WHERE r.request = start_replay.request AND r.ended_at IS NULL;
    IF NOT FOUND THEN
        INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
        VALUES (actor, 'replay', plan -> 'selection', 0, reason)
        RETURNING id INTO replay_id;
        INSERT INTO outbox.replay (id, request, plan, rate, position) VALUES (replay_id, request, plan, rate, after_id);
    END IF;
    RETURN replay_id;
END
$function$;
COMMENT ON FUNCTION outbox.start_replay IS 'Starts a replay with its audit row, unless the same request has an unfinished one. Returns its id.';

-- The originals are the dispatched rows with these ids, or else the archive's lines, as a JSON array.
CREATE OR REPLACE FUNCTION outbox.step_replay(
    replay_id bigint, from_position bigint, to_position bigint, is_last boolean, rate integer, ids bigint[], lines jsonb, still_unsent bigint[]
) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    most_saved  CONSTANT interval := '500 milliseconds'; -- A replay that had to wait does not catch up in a burst.
    selection   jsonb;
    terms       jsonb[];
    erasure_ids bigint[];
    copies      bigint[];
BEGIN
    -- An erasure writes its first audit row under this lock, before it searches. So it sees this step's copies, or this step sees that row.
    PERFORM pg_advisory_xact_lock_shared(hashtextextended('erase', 'outbox.replay'::regclass::oid::bigint));
    SELECT r.plan -> 'selection' INTO selection
    FROM outbox.replay AS r
    WHERE r.id = replay_id AND r.position = from_position AND r.ended_at IS NULL
    FOR UPDATE;
    IF NOT FOUND THEN
        RETURN false;
    END IF;

    -- The erasures without a group or correlation id that name one of these message ids or types, or only times.
    terms := ARRAY(
        SELECT DISTINCT unnest(ARRAY[jsonb_build_array(jsonb_build_object('message_id', o.message_id)), jsonb_build_array(o.message_type), '[null]'])
        FROM (
            SELECT m.message_id, m.message_type FROM outbox.message AS m WHERE m.id = ANY (ids)
            UNION ALL
            SELECT message_id, message_type FROM jsonb_to_recordset(lines) AS line (message_id uuid, message_type text)
        ) AS o
    );
    SET LOCAL enable_bitmapscan = on; -- A GIN index has no other scan.
    erasure_ids := ARRAY(
        SELECT found.id
        FROM unnest(terms) AS term
        CROSS JOIN LATERAL (
            SELECT a.id
            FROM outbox.audit AS a
            WHERE a.action = 'erase' AND a.n_messages = 0 AND a.selection -> 'operation' IS NOT NULL
              AND num_nonnulls(a.selection -> 'message_group_sha256', a.selection -> 'correlation_id_sha256') = 0
              AND coalesce(a.selection -> 'messages', a.selection -> 'message_type', '[null]') @> term
            OFFSET 0 -- With ANY (terms), Postgres would compare each row that it finds with every term again.
        ) AS found
    );
    SET LOCAL enable_bitmapscan = off;

    WITH original AS (
        SELECT m.id, m.message_id, m.created_at, m.destination, m.message_group, m.message_type, m.content_type, m.correlation_id,
               m.traceparent, m.tracestate, m.headers, m.payload
        FROM outbox.message AS m
        WHERE m.id = ANY (ids) AND m.dispatched_at IS NOT NULL AND m.erased_at IS NULL
        UNION ALL
        SELECT id, message_id, created_at, destination, message_group, message_type, content_type, correlation_id,
               traceparent, tracestate, headers::jsonb, payload
        FROM jsonb_to_recordset(lines) AS line (
            id bigint, message_id uuid, created_at timestamptz, destination text, message_group text, message_type text, content_type text,
            correlation_id text, traceparent text, tracestate text, headers text, payload text
        )
    ),
    -- An erasure may not have reached the original yet, and the archive may have been read before it.
    erasure AS MATERIALIZED (
        SELECT a.acted_at, a.selection -> 'messages' AS messages, a.selection -> 'message_type' AS types,
               a.selection ->> 'destination' AS destination,
               a.selection ->> 'message_group_sha256' AS group_digest, a.selection ->> 'correlation_id_sha256' AS correlation_digest,
               period.starts_at, period.ends_before
        FROM (
            SELECT a.acted_at, a.selection FROM outbox.audit AS a WHERE a.id = ANY (erasure_ids)
            UNION ALL
            SELECT a.acted_at, a.selection
            FROM outbox.audit AS a
            WHERE a.action = 'erase'
              AND coalesce(a.selection ->> 'message_group_sha256', a.selection ->> 'correlation_id_sha256') = ANY (ARRAY(
                  SELECT encode(sha256(convert_to(unnest(ARRAY[message_group, correlation_id]), 'UTF8')), 'hex') FROM original
              ))
            OFFSET 0 -- Keeps the planner from walking the audit by time.
        ) AS a
        CROSS JOIN LATERAL (
            SELECT timestamptz 'epoch' + (a.selection ->> 'since_ms')::bigint * interval '1 millisecond' AS starts_at,
                   timestamptz 'epoch' + ((a.selection ->> 'until_ms')::bigint + 1) * interval '1 millisecond' AS ends_before
        ) AS period
        -- Each original is compared with each of these erasures, so those of other times are left out first.
        WHERE least(a.acted_at, period.ends_before) >= (SELECT min(created_at) FROM original)
          AND coalesce(period.starts_at, '-infinity') <= (SELECT max(created_at) FROM original)
          -- An erasure by id lists its messages in its first row, but not in those of its batches.
          AND (a.selection -> 'messages' IS NOT NULL OR num_nonnulls(a.selection -> 'ids', a.selection -> 'message_id') = 0)
    ),
    -- A copy keeps created_at, which is the event's time. Its age counts from available_at.
    copy AS (
        INSERT INTO outbox.message (replay_id, sent_as, destination, available_at, created_at, message_group, message_type, content_type,
                                    correlation_id, traceparent, tracestate, headers, payload)
        SELECT step_replay.replay_id, CASE WHEN selection ->> 'ids' = 'same' THEN o.message_id END, coalesce(selection ->> 'to', o.destination),
               now(), least(o.created_at, now()), o.message_group, o.message_type, o.content_type,
               o.correlation_id, o.traceparent, o.tracestate, o.headers, o.payload
        FROM original AS o
        CROSS JOIN LATERAL (
            SELECT encode(sha256(convert_to(o.message_group, 'UTF8')), 'hex') AS group_digest,
                   encode(sha256(convert_to(o.correlation_id, 'UTF8')), 'hex') AS correlation_digest,
                   jsonb_build_array(jsonb_build_object('message_id', o.message_id, 'destination', NULL)) AS by_message_id,
                   jsonb_build_array(jsonb_build_object('message_id', o.message_id, 'destination', o.destination, 'is_copy', false)) AS by_destination,
                   jsonb_build_array(jsonb_build_object('message_id', o.message_id, 'id', o.id)) AS by_row_id
            OFFSET 0
        ) AS its
        WHERE NOT EXISTS (
            SELECT FROM erasure AS e
            WHERE e.acted_at >= o.created_at
              AND (e.starts_at IS NULL OR o.created_at >= e.starts_at) AND (e.ends_before IS NULL OR o.created_at < e.ends_before)
              AND (e.destination IS NULL OR e.destination = o.destination)
              AND (e.group_digest IS NULL OR e.group_digest = its.group_digest)
              AND (e.correlation_digest IS NULL OR e.correlation_digest = its.correlation_digest)
              AND (e.types IS NULL OR jsonb_exists(e.types, o.message_type))
              AND (e.messages IS NULL OR e.messages @> ANY (ARRAY[its.by_message_id, its.by_destination, its.by_row_id]))
        )
        ORDER BY o.id
        RETURNING id
    )
    SELECT ARRAY(SELECT id FROM copy) INTO copies;

    UPDATE outbox.replay AS r
    SET position = to_position,
        rate = step_replay.rate,
        n_messages = r.n_messages + cardinality(copies),
        unsent = CASE WHEN is_last THEN '{}' ELSE still_unsent || copies END,
        next_copy_at = greatest(r.next_copy_at, now() - most_saved) + cardinality(copies) * interval '1 second' / step_replay.rate,
        stepped_at = now(),
        ended_at = CASE WHEN is_last THEN now() END
    WHERE r.id = replay_id;
    UPDATE outbox.audit AS a SET n_messages = a.n_messages + cardinality(copies) WHERE a.id = replay_id AND copies <> '{}';
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.step_replay IS 'Inserts the next copies of a replay, and counts them in its audit row. Returns false and does nothing if the replay has ended, or is no longer at from_position.';

CREATE OR REPLACE FUNCTION outbox.cancel_replay(replay_id bigint, actor text, reason text) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    UPDATE outbox.replay AS r SET ended_at = now(), is_cancelled = true, unsent = '{}' WHERE r.id = replay_id AND r.ended_at IS NULL;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
    VALUES (actor, 'cancel_replay', jsonb_build_object('replay', replay_id), 0, reason);
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.cancel_replay IS 'Ends a replay early, with an audit row. The copies that it has inserted are still sent. Returns false if it had ended already.';
