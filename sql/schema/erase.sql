-- Erasure. The program outbox finds the messages, and calls this function for each batch.

-- A broker's error text is removed too, in case it quotes the message. An erased dead message gets a code of its own, because it can
-- only be discarded. An erasure first calls it with no ids, because its audit row stops replays from copying these messages.
CREATE OR REPLACE FUNCTION outbox.erase(ids bigint[], actor text, selection jsonb, reason text) RETURNS bigint[]
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    erased_ids  bigint[];
    message_ids jsonb;
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('erase', 'outbox.replay'::regclass::oid::bigint)); -- See outbox.step_replay.
    WITH erased AS (
        UPDATE outbox.message AS m
        SET erased_at = now(), payload = '', payload_bytes = 0, padding = NULL, headers = '{}', last_error = NULL,
            last_error_code = CASE WHEN m.dead_at IS NULL THEN m.last_error_code ELSE 'erased' END
        WHERE m.id = ANY (ids) AND m.erased_at IS NULL AND coalesce(m.dispatched_at, m.dead_at) IS NOT NULL
        RETURNING m.id, coalesce(m.sent_as, m.message_id) AS message_id
    )
    SELECT coalesce(array_agg(id), '{}'), coalesce(jsonb_object_agg(id, message_id), '{}') INTO erased_ids, message_ids FROM erased;
    -- The ids name the large bodies. So a later erasure can still delete those after the purge has deleted the rows.
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details, changed_ids)
    VALUES (actor, 'erase', selection, cardinality(erased_ids), reason, message_ids,
            (SELECT coalesce(range_agg(int8range(id, id, '[]')), '{}') FROM unnest(erased_ids) AS id));
    RETURN erased_ids;
END
$function$;
COMMENT ON FUNCTION outbox.erase IS 'Removes the payloads and headers of the dispatched and dead messages among these, with an audit row. Returns the ids of those that it changed.';

-- The digest lets a later erasure find the message again. A dead message that holds its group needs the group's name to do so.
CREATE OR REPLACE FUNCTION outbox.erase_keys(ids bigint[]) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    digested CONSTANT text := '^erased:[0-9a-f]{64}$';
BEGIN
    UPDATE outbox.message AS m
    SET traceparent = NULL, tracestate = NULL,
        message_group = CASE WHEN m.message_group ~ digested OR m.holds_group THEN m.message_group
                             ELSE 'erased:' || encode(sha256(convert_to(m.message_group, 'UTF8')), 'hex') END,
        correlation_id = CASE WHEN m.correlation_id ~ digested THEN m.correlation_id
                              ELSE 'erased:' || encode(sha256(convert_to(m.correlation_id, 'UTF8')), 'hex') END
    WHERE m.id = ANY (ids) AND m.erased_at IS NOT NULL
      AND (num_nonnulls(m.traceparent, m.tracestate) > 0 OR m.message_group !~ digested OR m.correlation_id !~ digested);
END
$function$;
COMMENT ON FUNCTION outbox.erase_keys IS 'Removes the trace context of the erased messages among these, and replaces their group and correlation id by digests.';

-- A key of only letters or only digits may be an ordinary word or a ticket number. So it is replaced only in the reasons of commands that
-- selected it. An unfinished replay still needs its key.
CREATE OR REPLACE FUNCTION outbox.erase_mentions(key text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $function$
DECLARE
    digest      CONSTANT text := encode(sha256(convert_to(key, 'UTF8')), 'hex');
    stand_in    CONSTANT text := 'erased:' || digest;
    is_ordinary CONSTANT boolean := key ~ '^([A-Za-z]+|[0-9]+)$';
    as_word     CONSTANT text := '(?<![0-9A-Za-z])' || regexp_replace(key, '([!-/:-@[-`{-~])', E'\\\\\\1', 'g') || '(?![0-9A-Za-z])';
    field       text;
BEGIN
    IF NOT EXISTS (
        SELECT FROM outbox.audit AS a
        WHERE a.action = 'erase' AND coalesce(a.selection ->> 'message_group_sha256', a.selection ->> 'correlation_id_sha256') = digest
    ) THEN
        RAISE insufficient_privilege USING MESSAGE = 'the audit has no erasure of this key', HINT = 'Use the command outbox erase.';
    END IF;

    FOREACH field IN ARRAY ARRAY['message_group', 'correlation_id'] LOOP
        UPDATE outbox.replay AS r
        SET request = jsonb_set(r.request, ARRAY[field], to_jsonb(stand_in)),
            plan = jsonb_set(r.plan, ARRAY['selection', field], to_jsonb(stand_in))
        WHERE r.request ->> field = key AND r.ended_at IS NOT NULL;
        UPDATE outbox.audit AS a SET selection = jsonb_set(a.selection, ARRAY[field], to_jsonb(stand_in)) WHERE a.selection ->> field = key;
    END LOOP;
    UPDATE outbox.audit AS a SET reason = regexp_replace(a.reason, as_word, stand_in, 'g')
    WHERE CASE WHEN strpos(a.reason, key) > 0 THEN a.reason ~ as_word AND (NOT is_ordinary OR strpos(a.selection::text, digest) > 0) END;
    UPDATE outbox.destination AS d SET pause_reason = regexp_replace(d.pause_reason, as_word, stand_in, 'g')
    WHERE strpos(d.pause_reason, key) > 0 AND NOT is_ordinary;

    -- The bookmark names groups. The lock waits for a move that is under way.
    PERFORM pg_advisory_xact_lock(hashtextextended('bookmark', 'outbox.relay_bookmark'::regclass::oid::bigint));
    DELETE FROM outbox.relay_bookmark AS b WHERE strpos(b.bounds::text, to_jsonb(key)::text) > 0;
END
$function$;
COMMENT ON FUNCTION outbox.erase_mentions IS 'Replaces an erased group or correlation id by its digest in the audit, in ended replays and in reasons. It drops a bookmark that names it.';

-- ANALYZE keeps sample values in pg_stats, and only another ANALYZE replaces them. This one reads at most 6,000 pages of a table.
CREATE OR REPLACE FUNCTION outbox.erase_samples(key text) RETURNS SETOF text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET default_statistics_target = 20 SET lock_timeout = '5s'
SET enable_seqscan = on SET jit = off
AS $function$
DECLARE
    messages  CONSTANT regclass := 'outbox.message';
    sampled   regclass;
    samples   text;
    filler_id bigint;
BEGIN
    FOREACH sampled IN ARRAY ARRAY[messages, 'outbox.audit', 'outbox.replay', 'outbox.destination', 'outbox.relay_bookmark'] LOOP
        BEGIN
            -- An ANALYZE that is under way may have read the rows before they were erased. The lock blocks no producer or relay.
            EXECUTE format('LOCK TABLE %s IN SHARE UPDATE EXCLUSIVE MODE', sampled);
            SELECT string_agg(concat(s.most_common_vals, s.histogram_bounds), '') INTO samples
            FROM pg_class AS c
            JOIN pg_namespace AS n ON n.oid = c.relnamespace
            CROSS JOIN LATERAL (SELECT * FROM pg_stats WHERE schemaname = n.nspname AND tablename = c.relname OFFSET 0) AS s
            WHERE c.oid = sampled;
            -- Only messages have other erased text than the key. JSON and arrays escape with backslashes.
            CONTINUE WHEN (
                sampled = messages AND samples <> ''
                OR strpos(replace(samples, chr(92), ''), replace(btrim(to_jsonb(key)::text, '"'), chr(92), '')) > 0
                OR row_security_active(sampled) -- It hides the table from pg_stats.
            ) IS NOT TRUE;

            -- ANALYZE keeps the old samples if it finds no row. No other session sees this one.
            EXECUTE format('ANALYZE %s', sampled);
            IF sampled = messages AND (SELECT c.reltuples <= 0 FROM pg_class AS c WHERE c.oid = sampled) THEN
                INSERT INTO outbox.message (destination, message_type, payload, dispatched_at, erased_at)
                VALUES ('erased', 'erased', '', now(), now())
                RETURNING id INTO filler_id;
                ANALYZE outbox.message;
                DELETE FROM outbox.message AS m WHERE m.id = filler_id;
            END IF;
            IF (SELECT c.reltuples <= 0 FROM pg_class AS c WHERE c.oid = sampled) AND samples <> '' THEN
                RETURN NEXT format('%s: ANALYZE found no row to replace them with', sampled);
            END IF;
        EXCEPTION WHEN lock_not_available THEN
            RETURN NEXT format('%s: a vacuum or another command has locked the table', sampled);
        END;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.erase_samples IS 'Replaces the planner''s samples after an erasure of this group or correlation id. Returns each table that keeps its old ones, with the cause.';

-- An erasure's first audit row has the field "unfinished" in its selection, until it or a later erasure has left nothing behind.
CREATE INDEX IF NOT EXISTS audit_unfinished_idx ON outbox.audit (id) WHERE action = 'erase' AND selection -> 'unfinished' IS NOT NULL;
COMMENT ON INDEX outbox.audit_unfinished_idx IS 'Lets outbox status find the erasures that stopped half-way or left something.';

CREATE INDEX IF NOT EXISTS audit_erased_messages_idx ON outbox.audit
    USING gin ((coalesce(selection -> 'messages', selection -> 'message_type', '[null]')) jsonb_path_ops) WITH (fastupdate = off)
    WHERE action = 'erase' AND n_messages = 0 AND num_nonnulls(selection -> 'message_group_sha256', selection -> 'correlation_id_sha256') = 0;
COMMENT ON INDEX outbox.audit_erased_messages_idx IS 'Lets a replay leave out what was erased by id, type or time.';

-- An erasure covers an earlier one if each of its filters is at least as wide. A row may have been moved between the two.
CREATE OR REPLACE FUNCTION outbox.finish_erasure(operation uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    UPDATE outbox.audit AS a SET selection = a.selection - 'unfinished'
    FROM (
        SELECT o.id, o.selection,
               o.selection - '{operation,unfinished,judges_replays,is_destination_unknown,ids,message_id,messages,message_type,since_ms,until_ms}'::text[] AS exact
        FROM outbox.audit AS o
        WHERE o.action = 'erase' AND o.selection -> 'unfinished' IS NOT NULL AND o.selection ->> 'operation' = operation::text
        ORDER BY o.id
        LIMIT 1
    ) AS finished
    WHERE a.action = 'erase' AND a.selection -> 'unfinished' IS NOT NULL AND a.selection @> finished.exact
      AND (a.id < finished.id OR a.selection ->> 'operation' = operation::text)
      AND (finished.selection -> 'message_type' IS NULL OR finished.selection -> 'message_type' @> (a.selection -> 'message_type'))
      AND (finished.selection -> 'since_ms' IS NULL OR finished.selection -> 'since_ms' <= a.selection -> 'since_ms')
      AND (finished.selection -> 'until_ms' IS NULL OR finished.selection -> 'until_ms' >= a.selection -> 'until_ms')
      AND (finished.selection -> 'messages' IS NULL OR finished.selection -> 'judges_replays' IS NOT NULL OR a.selection -> 'judges_replays' IS NULL)
      AND (finished.selection -> 'messages' IS NULL OR a.selection -> 'messages' IS NOT NULL AND NOT EXISTS (
          SELECT FROM jsonb_array_elements(a.selection -> 'messages') AS named
          WHERE named - 'destination' NOT IN (SELECT jsonb_array_elements(finished.selection -> 'messages') - 'destination')
            AND named || '{"id": null, "destination": null, "is_copy": false}' NOT IN (SELECT jsonb_array_elements(finished.selection -> 'messages'))
      ));
END
$function$;
COMMENT ON FUNCTION outbox.finish_erasure IS 'Records that this erasure has left nothing behind. That also finishes the earlier erasures that it covers.';

-- On a logical subscriber, the table may exist already.
CREATE TABLE IF NOT EXISTS outbox.archive_upload (
    id         uuid NOT NULL,
    expires_at timestamptz NOT NULL,
    PRIMARY KEY (id)
);
COMMENT ON TABLE outbox.archive_upload IS 'The objects that purges are writing to the archive now. An erasure waits for them, because they may have text that it has just erased.';
COMMENT ON COLUMN outbox.archive_upload.id IS 'Random.';
COMMENT ON COLUMN outbox.archive_upload.expires_at IS 'By this time the purge has stored the object or given up, even if it could not delete this row.';
