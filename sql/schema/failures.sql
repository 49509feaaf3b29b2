-- Records a consumer's failures, and gives a failing message up.

-- A given-up message keeps its row for as long as its inbox row.
CREATE OR REPLACE FUNCTION outbox.purge_failures(n_pages integer) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = off SET enable_tidscan = on SET jit = off
AS $function$
DECLARE
    all_pages CONSTANT bigint := pg_relation_size('outbox.inbox_failure') / current_setting('block_size')::integer;
BEGIN
    IF all_pages > 0 THEN
        DELETE FROM outbox.inbox_failure
        WHERE ctid = ANY (ARRAY(
            SELECT f.ctid FROM outbox.inbox_failure AS f TABLESAMPLE SYSTEM (least(100, 100.0 * n_pages / all_pages))
            WHERE CASE WHEN (SELECT true FROM outbox.inbox AS i WHERE i.consumer = f.consumer AND i.message_id = f.inbox_id)
                       THEN f.given_up_at IS NULL
                       ELSE f.last_failed_at <= now() - interval '28 days' END
            FOR UPDATE OF f SKIP LOCKED));
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.purge_failures IS 'Part of outbox.purge_inbox and outbox.note_failure: deletes the failures that are over, in about that many random pages.';

-- SQS's count of deliveries proves no failure, because it also rises for the messages behind a failed one in a batch. So this keeps its
-- own count. A crash reports nothing, and is counted when the next delivery begins.
CREATE OR REPLACE FUNCTION outbox.do_note_failure(
    consumer text, inbox_id uuid, message_id uuid, source text, message_type text, error_type text, n_deliveries integer, is_ignored boolean,
    transport_id uuid
) RETURNS boolean
LANGUAGE plpgsql SET lock_timeout = '500ms' SET enable_seqscan = off SET jit = off
AS $function$
#variable_conflict use_column
DECLARE
    has_failed CONSTANT boolean := error_type IS NOT NULL;
BEGIN
    -- While its message_id could not be read, the message went by the id from SQS. No inbox row would ever end that record.
    IF transport_id <> inbox_id THEN
        DELETE FROM outbox.inbox_failure AS f
        WHERE f.consumer = do_note_failure.consumer AND f.inbox_id = transport_id AND f.given_up_at IS NULL;
    END IF;

    PERFORM FROM outbox.inbox AS i WHERE i.consumer = do_note_failure.consumer AND i.message_id = do_note_failure.inbox_id;
    IF FOUND THEN
        RETURN true;
    END IF;

    -- An ignored message never gets an inbox row, so its failure ends here. A failure that was over starts anew.
    DELETE FROM outbox.inbox_failure AS f
    WHERE f.consumer = do_note_failure.consumer AND f.inbox_id = do_note_failure.inbox_id
      AND (is_ignored OR f.given_up_at IS NOT NULL OR f.last_failed_at <= now() - interval '28 days')
      AND NOT EXISTS (SELECT FROM outbox.inbox AS i WHERE i.consumer = f.consumer AND i.message_id = f.inbox_id);
    IF is_ignored THEN
        RETURN true;
    END IF;

    INSERT INTO outbox.inbox_failure AS f (consumer, inbox_id, message_id, source, message_type, error_type, n_deliveries, n_failures, started_at)
    VALUES (consumer, inbox_id, message_id, left(source, 256), left(message_type, 256), left(error_type, 256), n_deliveries,
            has_failed::integer, CASE WHEN NOT has_failed THEN now() END)
    ON CONFLICT (consumer, inbox_id) DO UPDATE
    SET message_type = coalesce(excluded.message_type, f.message_type),
        error_type = coalesce(excluded.error_type, f.error_type),
        n_deliveries = excluded.n_deliveries,
        n_failures = f.n_failures + (has_failed OR f.started_at IS NOT NULL)::integer,
        last_failed_at = now(),
        started_at = excluded.started_at,
        classified_at = CASE
            WHEN (coalesce(excluded.message_type, f.message_type), coalesce(excluded.error_type, f.error_type))
                 IS DISTINCT FROM (f.message_type, f.error_type) OR f.n_failures = 0 THEN now()
            ELSE f.classified_at
        END;

    -- Not every inbox calls purge_inbox, so what fills the table also cleans it. That must not cost the record.
    BEGIN
        SET LOCAL lock_timeout = '1ms';
        PERFORM outbox.purge_failures(n_pages => 2);
    EXCEPTION WHEN OTHERS OR query_canceled THEN
        NULL;
    END;
    RETURN false;
END
$function$;
COMMENT ON FUNCTION outbox.do_note_failure IS 'Part of outbox.note_failure: all but the check of the schema.';

CREATE OR REPLACE FUNCTION outbox.note_failure(
    consumer text, inbox_id uuid, message_id uuid, source text, message_type text, error_type text, n_deliveries integer, is_ignored boolean,
    transport_id uuid DEFAULT NULL
) RETURNS boolean
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
RETURN CASE WHEN outbox.check_schema() IS NULL
            THEN outbox.do_note_failure(consumer, inbox_id, message_id, source, message_type, error_type, n_deliveries, is_ignored, transport_id) END;
COMMENT ON FUNCTION outbox.note_failure IS 'Records a failed delivery. Call it after the rollback, in a transaction of its own. Without an error_type, it records that a delivery begins, so that a crash shows too. With is_ignored, it removes the record. transport_id is the id from SQS: a record under it ends once the message has another inbox_id. True means that the message is finished or given up, so acknowledge it.';

-- A running handler holds its message's inbox row, and wins if it commits. Waiting for it here would keep the rows before it locked.
-- So a try gets only a moment. If one message is busy, each gets a try of its own, and the caller tries the busy ones again.
CREATE OR REPLACE FUNCTION outbox.give_up(
    consumer text, inbox_ids uuid[], actor text, selection jsonb, reason text, OUT n_given_up bigint, OUT n_busy bigint
) RETURNS record
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '20ms' SET enable_seqscan = off SET jit = off
AS $function$
DECLARE
    n_done    integer := 0;
    n_at_once integer := cardinality(inbox_ids);
    given_up  jsonb := '{}';
BEGIN
    n_given_up := 0;
    n_busy := 0;
    WHILE n_done < cardinality(inbox_ids) LOOP
        BEGIN
            -- The OFFSET and the CASE keep the planner from reading all of the consumer's failures.
            WITH wanted AS (
                SELECT failure.*
                FROM unnest(inbox_ids[n_done + 1 : n_done + n_at_once]) AS given (id)
                CROSS JOIN LATERAL (
                    SELECT f.inbox_id, f.message_id FROM outbox.failing AS f WHERE f.consumer = give_up.consumer AND f.inbox_id = given.id OFFSET 0
                ) AS failure
            ), taken AS (
                INSERT INTO outbox.inbox AS i (consumer, message_id, expires_at)
                SELECT give_up.consumer, inbox_id, now() + interval '70 days' FROM wanted
                ON CONFLICT DO NOTHING
                RETURNING i.message_id
            ), marked AS (
                UPDATE outbox.inbox_failure AS f SET given_up_at = now()
                WHERE f.message_id = ANY (ARRAY(SELECT message_id FROM wanted))
                  AND CASE WHEN f.consumer = give_up.consumer THEN f.inbox_id IN (SELECT message_id FROM taken) END
                RETURNING f.inbox_id, f.message_id
            )
            SELECT given_up || coalesce(jsonb_object_agg(inbox_id, message_id), '{}'), n_given_up + count(*) INTO given_up, n_given_up
            FROM marked;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF n_at_once > 1 THEN
                n_at_once := 1;
                CONTINUE;
            END IF;
            n_busy := n_busy + 1;
        END;
        n_done := n_done + n_at_once;
    END LOOP;

    IF n_given_up > 0 THEN
        SET LOCAL lock_timeout = '3s';
        INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details, changed_ids)
        VALUES (actor, 'give_up', selection || jsonb_build_object('consumer', consumer), n_given_up, reason, given_up, '{}');
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.give_up IS 'Makes a consumer skip these failing messages for 70 days, with an audit row. It leaves out those that a handler is working on, and counts them as busy.';
