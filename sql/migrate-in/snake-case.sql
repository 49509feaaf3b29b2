-- Step 1 of README.md for a hand-made table: id, type, payload, created_at, processed_at. After common.sql:
--   psql -1 -v ON_ERROR_STOP=1 -f snake-case.sql
-- It makes functions only, and can be run again. Other names, such as content or occurred_at: put yours in place of these
-- in the three files of this shape. ef-core.sql is the same for names with capitals.

SELECT migrate_in.check_free('enqueue_outbox_messages', 'public.outbox_messages');

CREATE OR REPLACE FUNCTION migrate_in.enqueue_outbox_messages(id uuid, type text, payload text) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    old_table CONSTANT text := 'public.outbox_messages';
    route     migrate_in.route;
BEGIN
    IF id IS NULL THEN
        PERFORM migrate_in.reject(old_table, 'id', 'is NULL', 'an id', 'The old table would have refused it, too.');
    END IF;
    PERFORM migrate_in.check_text(old_table, 'type', type, 256, 'OrderPlaced');
    IF payload IS NULL OR payload = '' THEN -- Its length and its characters are outbox.enqueue's to check.
        PERFORM migrate_in.check_text(old_table, 'payload', payload, 1048576, '{}');
    END IF;
    route := migrate_in.route_of(old_table, 'type', type);
    -- An order by entity needs to know the entity: put a column of your own in place of the route's group.
    RETURN outbox.enqueue(
        destination   => route.destination,
        message_type  => type,
        payload       => payload,
        message_group => route.message_group,
        message_id    => id
    );
END
$function$;
COMMENT ON FUNCTION migrate_in.enqueue_outbox_messages IS 'A row of the old outbox as a message.';

-- ---------------------------------------------------------------------------------------------------------
-- What the view does in place of the table

-- With the owner's rights: who may INSERT into the view needs no right on the outbox, and can send to no other destination.
CREATE OR REPLACE FUNCTION migrate_in.outbox_messages_insert() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    IF NEW.processed_at IS NOT NULL THEN
        PERFORM migrate_in.reject('public.outbox_messages', 'processed_at', 'has a time', 'NULL',
                                  'The relay of the outbox says what was published.');
    END IF;
    IF NEW.id IS NULL THEN
        NEW.id := migrate_in.next_identity('public.outbox_messages_old', 'id');
    END IF;
    PERFORM migrate_in.enqueue_outbox_messages(
        migrate_in.message_id_of('public.outbox_messages', 'id', NEW.id), NEW.type::text, NEW.payload::text
    );
    RETURN NEW;
END
$function$;
COMMENT ON FUNCTION migrate_in.outbox_messages_insert IS 'INSERT: enqueues the row.';

-- A row that its own transaction inserted counts as deleted, as its producer checks the number; the message stays all the same.
-- Of others none counts, so that a clean-up in steps comes to an end: `outbox purge` deletes.
CREATE OR REPLACE FUNCTION migrate_in.outbox_messages_delete() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    RETURN CASE WHEN migrate_in.is_new(migrate_in.message_id_of('public.outbox_messages', 'id', OLD.id)) THEN OLD END;
END
$function$;
COMMENT ON FUNCTION migrate_in.outbox_messages_delete IS 'DELETE: changes nothing.';

CREATE OR REPLACE FUNCTION migrate_in.outbox_messages_update() RETURNS trigger
LANGUAGE plpgsql
AS $function$
BEGIN
    RAISE EXCEPTION 'public.outbox_messages is a view: only the relay of the outbox says what was published'
        USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'Stop the old relay: it would publish each message again.';
END
$function$;
COMMENT ON FUNCTION migrate_in.outbox_messages_update IS 'UPDATE: refused, so that an old relay that still runs is noticed.';

-- ---------------------------------------------------------------------------------------------------------
-- What the old table still holds

CREATE OR REPLACE FUNCTION migrate_in.import_outbox_messages(most integer DEFAULT 1000) RETURNS bigint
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
    PERFORM migrate_in.check_import('public.outbox_messages', most);
    LOCK TABLE public.outbox_messages_old IN SHARE ROW EXCLUSIVE MODE;
    FOR old IN
        SELECT o.tableoid AS part, o.ctid AS place, o.* -- A place is unique within one partition only.
        FROM public.outbox_messages_old AS o
        WHERE o.processed_at IS NULL
        ORDER BY o.created_at, o.tableoid, o.ctid
        LIMIT most
    LOOP
        PERFORM migrate_in.put_first('public.outbox_messages', migrate_in.enqueue_outbox_messages(
            migrate_in.message_id_of('public.outbox_messages', 'id', old.id), old.type::text, old.payload::text
        ), old.created_at);
        DELETE FROM public.outbox_messages_old AS o WHERE o.tableoid = old.part AND o.ctid = old.place;
        n_moved := n_moved + 1;
    END LOOP;
    RETURN n_moved;
EXCEPTION WHEN invalid_parameter_value THEN
    GET STACKED DIAGNOSTICS problem = MESSAGE_TEXT, column_name = COLUMN_NAME, hint = PG_EXCEPTION_HINT;
    IF old IS NULL THEN
        RAISE;
    END IF;
    RAISE EXCEPTION 'import stopped at the row with id % of public.outbox_messages_old: %', old.id, problem
        USING ERRCODE = 'invalid_parameter_value', COLUMN = column_name, HINT = hint;
END
$function$;
COMMENT ON FUNCTION migrate_in.import_outbox_messages IS 'Moves so many unprocessed rows to the outbox, oldest first, and returns how many; 0: there are no more.';

-- The way back: in the transaction of snake-case-back.sql, after the table has its name again.
CREATE OR REPLACE FUNCTION migrate_in.return_outbox_messages() RETURNS bigint
LANGUAGE plpgsql
SET TimeZone = 'UTC'
AS $function$
DECLARE
    message    record;
    old        public.outbox_messages;
    written_at timestamptz := '-infinity';
    n_moved    bigint := 0;
BEGIN
    FOR message IN
        SELECT m.*
        FROM migrate_in.message AS m
        WHERE m.id IN (
            SELECT id FROM outbox.message
            WHERE available_at IS NULL AND dispatched_at IS NULL AND dead_at IS NULL
            UNION ALL
            SELECT id FROM outbox.message
            WHERE available_at IS NOT NULL AND dispatched_at IS NULL AND dead_at IS NULL
              -- A message that is scheduled for later stays, because the old table has no column for its time.
              AND (available_at <= now() OR first_failed_at IS NOT NULL)
        )
          AND m.destination IN (SELECT r.destination FROM migrate_in.route AS r WHERE r.old_table = 'public.outbox_messages')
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
        old.id := migrate_in.returned_id('public.outbox_messages', 'id', message.message_id);
        old.type := message.message_type;
        old.payload := message.payload;
        old.created_at := written_at;
        INSERT INTO public.outbox_messages OVERRIDING SYSTEM VALUE VALUES (old.*);
        DELETE FROM outbox.message AS m WHERE m.id = message.id;
        n_moved := n_moved + 1;
    END LOOP;
    RETURN n_moved;
END
$function$;
COMMENT ON FUNCTION migrate_in.return_outbox_messages IS 'Moves the due and retrying messages from the outbox to the old table, in order, and returns how many.';

REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA migrate_in FROM PUBLIC;
