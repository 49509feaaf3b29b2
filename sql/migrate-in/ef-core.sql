-- Step 1 of README.md for a table as EF Core makes it: "Id", "Type", "Payload", "CreatedAt", "ProcessedAt". After common.sql:
--   psql -1 -v ON_ERROR_STOP=1 -f ef-core.sql
-- It makes functions only, and can be run again. Other names, such as "Content" or "OccurredOnUtc": put yours in place of these
-- in the three files of this shape. snake-case.sql is the same for names without capitals.

SELECT migrate_in.check_free('enqueue_outboxmessages', 'public."OutboxMessages"');

CREATE OR REPLACE FUNCTION migrate_in.enqueue_outboxmessages(id uuid, type text, payload text) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    old_table CONSTANT text := 'public."OutboxMessages"';
    route     migrate_in.route;
BEGIN
    IF id IS NULL THEN
        PERFORM migrate_in.reject(old_table, '"Id"', 'is NULL', 'an id', 'The old table would have refused it, too.');
    END IF;
    PERFORM migrate_in.check_text(old_table, '"Type"', type, 256, 'OrderPlaced');
    IF payload IS NULL OR payload = '' THEN -- Its length and its characters are outbox.enqueue's to check.
        PERFORM migrate_in.check_text(old_table, '"Payload"', payload, 1048576, '{}');
    END IF;
    route := migrate_in.route_of(old_table, '"Type"', type);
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
COMMENT ON FUNCTION migrate_in.enqueue_outboxmessages IS 'A row of the old outbox as a message.';

-- ---------------------------------------------------------------------------------------------------------
-- What the view does in place of the table

-- With the owner's rights: who may INSERT into the view needs no right on the outbox, and can send to no other destination.
CREATE OR REPLACE FUNCTION migrate_in.outboxmessages_insert() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    IF NEW."ProcessedAt" IS NOT NULL THEN
        PERFORM migrate_in.reject('public."OutboxMessages"', '"ProcessedAt"', 'has a time', 'NULL',
                                  'The relay of the outbox says what was published.');
    END IF;
    IF NEW."Id" IS NULL THEN
        NEW."Id" := migrate_in.next_identity('public."OutboxMessages_old"', 'Id');
    END IF;
    PERFORM migrate_in.enqueue_outboxmessages(
        migrate_in.message_id_of('public."OutboxMessages"', 'Id', NEW."Id"), NEW."Type"::text, NEW."Payload"::text
    );
    RETURN NEW;
END
$function$;
COMMENT ON FUNCTION migrate_in.outboxmessages_insert IS 'INSERT: enqueues the row.';

-- A row that its own transaction inserted counts as deleted, as its producer checks the number; the message stays all the same.
-- Of others none counts, so that a clean-up in steps comes to an end: `outbox purge` deletes.
CREATE OR REPLACE FUNCTION migrate_in.outboxmessages_delete() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    RETURN CASE WHEN migrate_in.is_new(migrate_in.message_id_of('public."OutboxMessages"', 'Id', OLD."Id")) THEN OLD END;
END
$function$;
COMMENT ON FUNCTION migrate_in.outboxmessages_delete IS 'DELETE: changes nothing.';

CREATE OR REPLACE FUNCTION migrate_in.outboxmessages_update() RETURNS trigger
LANGUAGE plpgsql
AS $function$
BEGIN
    RAISE EXCEPTION 'public."OutboxMessages" is a view: only the relay of the outbox says what was published'
        USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'Stop the old relay: it would publish each message again.';
END
$function$;
COMMENT ON FUNCTION migrate_in.outboxmessages_update IS 'UPDATE: refused, so that an old relay that still runs is noticed.';

-- ---------------------------------------------------------------------------------------------------------
-- What the old table still holds

CREATE OR REPLACE FUNCTION migrate_in.import_outboxmessages(most integer DEFAULT 1000) RETURNS bigint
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
    PERFORM migrate_in.check_import('public."OutboxMessages"', most);
    LOCK TABLE public."OutboxMessages_old" IN SHARE ROW EXCLUSIVE MODE;
    FOR old IN
        SELECT o.tableoid AS part, o.ctid AS place, o.* -- A place is unique within one partition only.
        FROM public."OutboxMessages_old" AS o
        WHERE o."ProcessedAt" IS NULL
        ORDER BY o."CreatedAt", o.tableoid, o.ctid
        LIMIT most
    LOOP
        PERFORM migrate_in.put_first('public."OutboxMessages"', migrate_in.enqueue_outboxmessages(
            migrate_in.message_id_of('public."OutboxMessages"', 'Id', old."Id"), old."Type"::text, old."Payload"::text
        ), old."CreatedAt");
        DELETE FROM public."OutboxMessages_old" AS o WHERE o.tableoid = old.part AND o.ctid = old.place;
        n_moved := n_moved + 1;
    END LOOP;
    RETURN n_moved;
EXCEPTION WHEN invalid_parameter_value THEN
    GET STACKED DIAGNOSTICS problem = MESSAGE_TEXT, column_name = COLUMN_NAME, hint = PG_EXCEPTION_HINT;
    IF old IS NULL THEN
        RAISE;
    END IF;
    RAISE EXCEPTION 'import stopped at the row with "Id" % of public."OutboxMessages_old": %', old."Id", problem
        USING ERRCODE = 'invalid_parameter_value', COLUMN = column_name, HINT = hint;
END
$function$;
COMMENT ON FUNCTION migrate_in.import_outboxmessages IS 'Moves so many unprocessed rows to the outbox, oldest first, and returns how many; 0: there are no more.';

-- The way back: in the transaction of ef-core-back.sql, after the table has its name again.
CREATE OR REPLACE FUNCTION migrate_in.return_outboxmessages() RETURNS bigint
LANGUAGE plpgsql
SET TimeZone = 'UTC'
AS $function$
DECLARE
    message    record;
    old        public."OutboxMessages";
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
          AND m.destination IN (SELECT r.destination FROM migrate_in.route AS r WHERE r.old_table = 'public."OutboxMessages"')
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
        old."Id" := migrate_in.returned_id('public."OutboxMessages"', 'Id', message.message_id);
        old."Type" := message.message_type;
        old."Payload" := message.payload;
        old."CreatedAt" := written_at;
        INSERT INTO public."OutboxMessages" OVERRIDING SYSTEM VALUE VALUES (old.*);
        DELETE FROM outbox.message AS m WHERE m.id = message.id;
        n_moved := n_moved + 1;
    END LOOP;
    RETURN n_moved;
END
$function$;
COMMENT ON FUNCTION migrate_in.return_outboxmessages IS 'Moves the due and retrying messages from the outbox to the old table, in order, and returns how many.';

REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA migrate_in FROM PUBLIC;
