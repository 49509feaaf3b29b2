-- Step 1 of README.md for a table that Debezium's outbox event router reads. After common.sql:
--   psql -1 -v ON_ERROR_STOP=1 -f debezium.sql
-- It makes functions only, and can be run again. Another table: put its name in place of `outboxevent` in the three files of
-- this shape. Columns of your own: the three places that say so.

SELECT migrate_in.check_free('enqueue_outboxevent', 'public.outboxevent');

CREATE OR REPLACE FUNCTION migrate_in.enqueue_outboxevent(
    id                 uuid,
    aggregatetype      text,
    aggregateid        text,
    type               text,
    payload            text,
    tracingspancontext text,
    further            jsonb DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    old_table CONSTANT text := 'public.outboxevent';
BEGIN
    IF id IS NULL THEN
        PERFORM migrate_in.reject(old_table, 'id', 'is NULL', 'a uuid', 'The old table would have refused it, too.');
    END IF;
    PERFORM migrate_in.check_text(old_table, 'aggregatetype', aggregatetype, 1024, 'order');
    PERFORM migrate_in.check_text(old_table, 'type', type, 256, 'OrderPlaced');
    IF aggregateid IS NOT NULL THEN -- Without one, the router sends no key: no order.
        PERFORM migrate_in.check_text(old_table, 'aggregateid', aggregateid, 1024, '42');
    END IF;
    IF payload IS NULL OR payload = '' THEN -- Its length and its characters are outbox.enqueue's to check.
        PERFORM migrate_in.check_text(old_table, 'payload', payload, 1048576, '{}');
    END IF;
    RETURN outbox.enqueue(
        destination   => (migrate_in.route_of(old_table, 'aggregatetype', aggregatetype)).destination,
        message_type  => type,
        payload       => payload,
        message_group => aggregateid,
        message_id    => id,
        headers       => jsonb_build_object('aggregatetype', aggregatetype) || jsonb_strip_nulls(coalesce(further, '{}')),
        traceparent   => migrate_in.traceparent_in(tracingspancontext),
        tracestate    => migrate_in.property(tracingspancontext, 'tracestate')
    );
END
$function$;
COMMENT ON FUNCTION migrate_in.enqueue_outboxevent IS 'A row of Debezium''s outbox as a message; its argument further has what is to be a header.';

-- ---------------------------------------------------------------------------------------------------------
-- What the view does in place of the table

-- With the owner's rights: who may INSERT into the view needs no right on the outbox, and can send to no other destination.
CREATE OR REPLACE FUNCTION migrate_in.outboxevent_insert() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    -- Columns of your own: give those that consumers need as headers, as in jsonb_build_object('version', NEW.version).
    PERFORM migrate_in.enqueue_outboxevent(NEW.id::uuid, NEW.aggregatetype::text, NEW.aggregateid::text, NEW.type::text,
                                           NEW.payload::text, NEW.tracingspancontext::text);
    RETURN NEW;
END
$function$;
COMMENT ON FUNCTION migrate_in.outboxevent_insert IS 'INSERT: enqueues the row.';

-- A row that its own transaction inserted counts as deleted: a producer that inserts and deletes, as Quarkus does, checks
-- the number. No message is deleted: it is to be published. Of others none counts, so that a clean-up in steps comes to an end.
CREATE OR REPLACE FUNCTION migrate_in.outboxevent_delete() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    RETURN CASE WHEN migrate_in.is_new(OLD.id::uuid) THEN OLD END;
END
$function$;
COMMENT ON FUNCTION migrate_in.outboxevent_delete IS 'DELETE: changes nothing.';

CREATE OR REPLACE FUNCTION migrate_in.outboxevent_update() RETURNS trigger
LANGUAGE plpgsql
AS $function$
BEGIN
    RAISE EXCEPTION 'public.outboxevent is a view: an event is not changed once it is written'
        USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'INSERT a new event.';
END
$function$;
COMMENT ON FUNCTION migrate_in.outboxevent_update IS 'UPDATE: refused, as the router takes no UPDATE either.';

-- ---------------------------------------------------------------------------------------------------------
-- What the old table still holds

CREATE OR REPLACE FUNCTION migrate_in.import_outboxevent(since timestamptz, most integer DEFAULT 1000) RETURNS bigint
LANGUAGE plpgsql
SET TimeZone = 'UTC' -- What a column without a time zone has.
AS $function$
DECLARE
    old         record;
    n_moved     bigint := 0;
    problem     text;
    column_name text;
    hint        text;
BEGIN
    PERFORM migrate_in.check_import('public.outboxevent', most);
    IF since IS NULL THEN
        RAISE EXCEPTION 'nothing imported: since is NULL; allowed: the time of the first row that was not published'
            USING ERRCODE = 'invalid_parameter_value', COLUMN = 'since', HINT = 'All rows: since => ''-infinity''';
    END IF;
    LOCK TABLE public.outboxevent_old IN SHARE ROW EXCLUSIVE MODE;
    FOR old IN
        SELECT o.tableoid AS part, o.ctid AS place, o.* -- A place is unique within one partition only.
        FROM public.outboxevent_old AS o
        WHERE o."timestamp" IS NULL OR o."timestamp" >= since
        ORDER BY o."timestamp", o.tableoid, o.ctid
        LIMIT most
    LOOP
        -- Columns of your own: as above.
        PERFORM migrate_in.put_first('public.outboxevent', migrate_in.enqueue_outboxevent(
            old.id::uuid, old.aggregatetype::text, old.aggregateid::text, old.type::text, old.payload::text,
            old.tracingspancontext::text
        ), old."timestamp");
        DELETE FROM public.outboxevent_old AS o WHERE o.tableoid = old.part AND o.ctid = old.place;
        n_moved := n_moved + 1;
    END LOOP;
    RETURN n_moved;
EXCEPTION WHEN invalid_parameter_value THEN
    GET STACKED DIAGNOSTICS problem = MESSAGE_TEXT, column_name = COLUMN_NAME, hint = PG_EXCEPTION_HINT;
    IF old IS NULL THEN
        RAISE;
    END IF;
    RAISE EXCEPTION 'import stopped at the row with id % of public.outboxevent_old: %', old.id, problem
        USING ERRCODE = 'invalid_parameter_value', COLUMN = column_name, HINT = hint;
END
$function$;
COMMENT ON FUNCTION migrate_in.import_outboxevent IS 'Moves so many rows to the outbox, oldest first, and returns how many; 0: there are no more.';

-- The way back: in the transaction of debezium-back.sql, after the table has its name again.
CREATE OR REPLACE FUNCTION migrate_in.return_outboxevent() RETURNS bigint
LANGUAGE plpgsql
SET TimeZone = 'UTC'
AS $function$
DECLARE
    message    record;
    old        public.outboxevent;
    written_at timestamptz := '-infinity';
    n_moved    bigint := 0;
BEGIN
    FOR message IN
        SELECT m.*
        FROM outbox.message AS m
        WHERE m.id IN (
            SELECT id FROM outbox.message
            WHERE available_at IS NULL AND dispatched_at IS NULL AND dead_at IS NULL
            UNION ALL
            SELECT id FROM outbox.message
            WHERE available_at IS NOT NULL AND dispatched_at IS NULL AND dead_at IS NULL
              -- A message that is scheduled for later stays, because the old table has no column for its time.
              AND (available_at <= now() OR first_failed_at IS NOT NULL)
        )
          AND m.headers ->> 'aggregatetype' IS NOT NULL
        ORDER BY m.id
        FOR UPDATE
    LOOP
        IF message.locked_until > now() THEN
            RAISE EXCEPTION 'not switched back: message % is claimed until %', message.id, message.locked_until
                USING ERRCODE = 'object_in_use', HINT = 'Pause its destination with outbox pause, and wait until then.';
        END IF;
        -- Two of one transaction have one created_at; the old table's order is that of the time.
        written_at := greatest(message.created_at, written_at + interval '1 microsecond');
        old := NULL;
        old.id := message.message_id;
        old.aggregatetype := message.headers ->> 'aggregatetype';
        old.aggregateid := message.message_group;
        old.type := message.message_type;
        old.payload := message.payload;
        old."timestamp" := written_at;
        old.tracingspancontext := 'traceparent=' || message.traceparent;
        -- Columns of your own: from message.headers.
        INSERT INTO public.outboxevent VALUES (old.*);
        DELETE FROM outbox.message AS m WHERE m.id = message.id;
        n_moved := n_moved + 1;
    END LOOP;
    RETURN n_moved;
END
$function$;
COMMENT ON FUNCTION migrate_in.return_outboxevent IS 'Moves the due and retrying messages from the outbox to the old table, in order, and returns how many.';

REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA migrate_in FROM PUBLIC;
