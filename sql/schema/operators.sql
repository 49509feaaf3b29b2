-- What operators and programs call. These functions have the owner's rights, and each does one narrow thing with them.

CREATE OR REPLACE FUNCTION outbox.discard_pending(ids bigint[], with_tried boolean, actor text, selection jsonb, reason text) RETURNS bigint
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    WITH locked AS MATERIALIZED (
        SELECT m.id
        FROM outbox.message AS m
        WHERE m.id = ANY (discard_pending.ids)
          AND CASE
              WHEN m.dead_at IS NOT NULL OR m.dispatched_at IS NOT NULL THEN false
              WHEN discard_pending.with_tried THEN m.locked_until IS NULL OR m.locked_until <= now()
              ELSE m.attempts = 0 AND m.first_failed_at IS NULL
          END
        FOR UPDATE OF m SKIP LOCKED
    ),
    discarded AS (
        DELETE FROM outbox.message AS m
        WHERE m.id = ANY (ARRAY(SELECT id FROM locked))
        RETURNING m.id, m.enqueued_as, m.message_id
    ),
    counted AS (
        SELECT count(*) AS n_messages,
               jsonb_object_agg(id, message_id)
                   || coalesce(jsonb_object_agg(enqueued_as, message_id) FILTER (WHERE enqueued_as IS NOT NULL), '{}') AS message_ids,
               range_agg(int8range(id, id, '[]'))
                   + coalesce(range_agg(int8range(enqueued_as, enqueued_as, '[]')) FILTER (WHERE enqueued_as IS NOT NULL), '{}') AS changed_ids
        FROM discarded
    ),
    audited AS (
        INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details, changed_ids)
        SELECT discard_pending.actor, 'discard', discard_pending.selection, n_messages, discard_pending.reason, message_ids, changed_ids
        FROM counted
        WHERE n_messages > 0
    )
    SELECT n_messages FROM counted
$function$;
COMMENT ON FUNCTION outbox.discard_pending IS 'Deletes pending messages for good, and writes that down. Returns how many.';

CREATE OR REPLACE FUNCTION outbox.reroute(
    ids bigint[], destination text, dead_until timestamptz, with_tried boolean, actor text, selection jsonb, reason text,
    OUT n_rerouted bigint, OUT n_there bigint
) RETURNS record
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    WITH locked AS MATERIALIZED (
        SELECT m.id, m.message_id, m.destination, m.message_group
        FROM outbox.message AS m
        WHERE m.id = ANY (reroute.ids)
          AND m.destination <> reroute.destination
          AND CASE
              WHEN reroute.dead_until IS NOT NULL THEN m.dead_at <= reroute.dead_until AND m.erased_at IS NULL
              WHEN m.dead_at IS NOT NULL OR m.dispatched_at IS NOT NULL THEN false
              WHEN reroute.with_tried THEN m.locked_until IS NULL OR m.locked_until <= now()
              ELSE m.attempts = 0 AND m.first_failed_at IS NULL
          END
        FOR UPDATE OF m SKIP LOCKED
    ),
    there AS MATERIALIZED (
        SELECT locked.id
        FROM locked
        JOIN outbox.message AS m ON m.message_id = locked.message_id
        WHERE m.destination = reroute.destination
    ),
    movable AS MATERIALIZED (
        SELECT * FROM locked WHERE id NOT IN (SELECT id FROM there)
    ),
    -- Each group's unfinished messages, up to the first that cannot move now. One that the destination already has never
    -- moves and blocks nothing, even if it was in an earlier batch.
    unbroken AS MATERIALIZED (
        SELECT head.id
        FROM (
            SELECT destination, message_group, count(*) AS n_messages
            FROM movable
            WHERE message_group IS NOT NULL
              AND reroute.dead_until IS NULL
            GROUP BY destination, message_group
        ) AS of_group
        CROSS JOIN LATERAL (
            SELECT first.id, bool_and(first.id IN (SELECT id FROM movable)) OVER (ORDER BY first.id) AS is_unbroken
            FROM (
                SELECT m.id, m.message_group
                FROM outbox.message AS m
                WHERE m.destination >= of_group.destination
                  AND m.destination <= of_group.destination
                  AND m.message_group >= of_group.message_group
                  AND m.dispatched_at IS NULL
                  AND (m.dead_at IS NULL OR m.holds_group)
                  AND (m.id IN (SELECT id FROM movable) OR NOT EXISTS (
                      SELECT FROM outbox.message AS copy
                      WHERE copy.message_id = m.message_id AND copy.destination = reroute.destination
                      OFFSET 0 -- Keeps it a lookup in the index.
                  ))
                ORDER BY m.destination, m.message_group, m.id
                LIMIT of_group.n_messages
            ) AS first
            WHERE first.message_group = of_group.message_group
        ) AS head
        WHERE head.is_unbroken
    ),
    rerouted AS (
        UPDATE outbox.message AS m
        SET destination = reroute.destination,
            attempts = 0,
            lost_claims = 0,
            locked_until = NULL,
            claim_token = NULL
        FROM movable
        WHERE m.id = movable.id
          AND (movable.message_group IS NULL
               OR reroute.dead_until IS NOT NULL
               OR movable.id IN (SELECT id FROM unbroken))
        RETURNING m.id, movable.destination AS old_destination
    ),
    counted AS (
        SELECT count(*) AS n_messages, jsonb_object_agg(id, old_destination) AS old_destinations, range_agg(int8range(id, id, '[]')) AS changed_ids
        FROM rerouted
    ),
    audited AS (
        INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details, changed_ids)
        SELECT reroute.actor, 'reroute', reroute.selection, n_messages, reroute.reason, old_destinations, changed_ids
        FROM counted
        WHERE n_messages > 0
    )
    SELECT n_messages, (SELECT count(*) FROM there)
    FROM counted
$function$;
COMMENT ON FUNCTION outbox.reroute IS 'Sends messages to another destination, and writes that down: the dead ones that died until then, which stay dead, or the pending ones if dead_until is NULL. Returns how many, and how many stay because that destination has their message id already.';

CREATE OR REPLACE FUNCTION outbox.next_ids(
    OUT table_name text, OUT sequence_name text, OUT next_id bigint, OUT last_id bigint
) RETURNS SETOF record
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET lock_timeout = '500ms'
AS $function$
DECLARE
    numbered record;
BEGIN
    FOR numbered IN
        SELECT c.relname, c.oid::regclass::text AS place, a.attname
        FROM pg_class AS message
        JOIN pg_class AS c ON c.relnamespace = message.relnamespace AND c.relkind = 'r'
            AND c.relname IN ('audit', 'message', 'run')
        JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attidentity <> '' AND NOT a.attisdropped
        WHERE message.oid = 'outbox.message'::regclass
        ORDER BY c.relname
    LOOP
        table_name := numbered.relname;
        sequence_name := pg_get_serial_sequence(numbered.place, numbered.attname);
        EXECUTE format('SELECT last_value + is_called::integer, (SELECT max(%I) FROM %s) FROM %s',
                       numbered.attname, numbered.place, sequence_name)
            INTO next_id, last_id;
        RETURN NEXT;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.next_ids IS 'For each table whose ids the database makes: the next one, and the highest that is there.';

CREATE OR REPLACE FUNCTION outbox.oldest_transaction(
    OUT age_seconds double precision, OUT pid integer, OUT state text, OUT application_name text, OUT hidden_sessions bigint
) RETURNS record
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    SELECT oldest.age_seconds, oldest.pid, oldest.state, oldest.application_name, hidden.n_sessions
    FROM (
        SELECT count(*) AS n_sessions
        FROM pg_stat_activity AS a
        WHERE a.datname = current_database()
          AND a.pid <> pg_backend_pid()
          AND a.query = '<insufficient privilege>'
    ) AS hidden
    LEFT JOIN (
        SELECT extract(epoch FROM clock_timestamp() - a.xact_start)::double precision AS age_seconds,
               a.pid, a.state, a.application_name
        FROM pg_stat_activity AS a
        WHERE a.datname = current_database()
          AND a.backend_type = 'client backend'
          AND a.pid <> pg_backend_pid()
          AND a.xact_start IS NOT NULL
        ORDER BY a.xact_start
        LIMIT 1
    ) AS oldest ON true
$function$;
COMMENT ON FUNCTION outbox.oldest_transaction IS 'The oldest open transaction of this database, and how many sessions the owner of the schema is not allowed to look at.';

-- An idle run found nothing due. It refreshes the row of an earlier idle run, whose report then gets idle_since: the start of the first
-- run that the row stands for, in seconds since 1970. Each function or machine has its own row, and so do its woken runs.
--
-- A new session plans each statement when it first reaches it. So a woken run that sent something usually reaches only the INSERT.
CREATE OR REPLACE FUNCTION outbox.record_run(function text, run_by text, duration_ms bigint, error_code text, report jsonb) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' SET enable_seqscan = off
SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
AS $function$
#variable_conflict use_variable
DECLARE
    ended        CONSTANT timestamptz := clock_timestamp();
    started      CONSTANT timestamptz := ended - least(greatest(duration_ms, '0'), 31536000000)::float8 * interval '1 millisecond';
    earlier      record;
    run_id       bigint;
    deletes_old  boolean;
BEGIN
    IF current_setting('transaction_read_only')::boolean THEN -- It is always on during recovery.
        RETURN false;
    END IF;

    IF error_code IS NULL AND report @> '{"claimed": 0, "dead": 0, "oldest_due_seconds": 0}' THEN
        -- A row never spans an outage, a failed run or a message that was left waiting.
        FOR earlier IN
            SELECT r.id, r.ended_at,
                   r.error_code IS NULL AND r.report @> '{"oldest_due_seconds": 0}' AS was_fine,
                   split_part(r.run_by, '/', 1) = split_part(run_by, '/', 1)
                       AND r.report - 'duration_ms' - 'idle_since' = report - 'duration_ms' AS is_alike
            FROM outbox.run AS r
            WHERE r.function = function
              AND r.ended_at > started - interval '10 minutes' - coalesce((report -> 'interval_seconds')::float8, '0') * interval '1 second'
            ORDER BY r.ended_at DESC
            LIMIT 100
        LOOP
            EXIT WHEN NOT earlier.was_fine;
            CONTINUE WHEN NOT earlier.is_alike;
            UPDATE outbox.run AS r
            SET run_by = left(run_by, 256), db_user = DEFAULT, started_at = started, ended_at = ended,
                report = jsonb_set(report, '{idle_since}', coalesce(r.report -> 'idle_since', to_jsonb(date_part('epoch', r.started_at))))
            WHERE r.id = earlier.id
            RETURNING r.id, earlier.ended_at < date_bin('10 minutes', ended, 'epoch') INTO run_id, deletes_old;
            EXIT;
        END LOOP;
    END IF;

    IF run_id IS NULL THEN
        INSERT INTO outbox.run AS r (function, run_by, started_at, ended_at, error_code, report)
        VALUES (function, left(run_by, 256), started, ended, left(error_code, 256), report)
        RETURNING r.id, NOT jsonb_exists(report, 'woken') OR r.id % '50' = '0' INTO run_id, deletes_old;
    END IF;

    -- Deleting up to a hundred rows keeps the table small at little cost. It leaves room for the next fifty, and this run's row stays.
    IF deletes_old THEN
        DELETE FROM outbox.run WHERE id = ANY (ARRAY(
            SELECT r.id FROM outbox.run AS r
            WHERE r.id = ANY (ARRAY(SELECT o.id FROM outbox.run AS o WHERE o.function = function ORDER BY o.ended_at LIMIT 100))
              AND (r.ended_at < now() - interval '7 days' OR r.function = 'relay' AND r.id <= run_id - 49950)
            FOR UPDATE SKIP LOCKED));
    END IF;
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.record_run IS 'Records a run of the relay or the purge that has just ended, and deletes old ones. Idle runs of a relay share a row. Returns false where the database takes no writes.';
