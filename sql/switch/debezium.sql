-- Does the work of Debezium's event router for each new row: it enqueues the row as it was inserted.
-- Edit the names and the two numbered places. The steps are in docs/migrating/another-outbox.md.
-- This is one statement, so nothing has changed if it fails.
DO $switch$
DECLARE
    my_table CONSTANT regclass := 'public.outboxevent';
    -- 1. Every column. Before you add one, carry over to place 2 what your connector does with it.
    listed   CONSTANT name[] := '{id, aggregatetype, aggregateid, type, payload, timestamp, tracingspancontext}';
    names    text;
BEGIN

SET LOCAL lock_timeout = '3s';
CREATE SCHEMA old_outbox;

CREATE FUNCTION old_outbox.forward(new_row public.outboxevent) RETURNS bigint
LANGUAGE sql SET timezone = 'UTC' SET search_path = pg_catalog, pg_temp
AS $$
    SELECT (
        -- 2. What your connector sends, where to, and in which group.
        SELECT outbox.enqueue(
            destination   => 'orders',
            message_type  => type::text,
            payload       => payload,
            message_group => aggregateid,
            headers       => jsonb_strip_nulls(jsonb_build_object('aggregatetype', aggregatetype)),
            message_id    => substring(id::text FROM '(?i)^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$')::uuid,
            -- The trace context is in the format of Java's properties: a line for each name, with a backslash before = and :.
            traceparent   => substring(tracingspancontext FROM '(?n)^traceparent=([0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2})\r?$'),
            tracestate    => regexp_replace(substring(tracingspancontext FROM '(?n)^tracestate=([ -~]+)'), '\\(.)', '\1', 'g')
        )
        FROM (SELECT (new_row).*) AS inserted
    )
    FROM (SELECT NULL::text AS tracingspancontext) AS if_the_table_lacks_it
$$;

names := (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute
          WHERE attrelid = my_table AND attnum > 0 AND NOT attisdropped AND attname <> ALL (listed));
IF (SELECT relkind = 'v' FROM pg_class WHERE oid = my_table) THEN
    RAISE 'not switched: % is a view', my_table USING HINT = 'See docs/migrating/another-outbox.md#convert-a-view';
ELSIF names IS NOT NULL THEN
    RAISE 'not switched: this file does not list these columns of %: %', my_table, names
        USING HINT = 'If your connector uses one, carry that over to place 2. Then list each at place 1.';
ELSIF EXISTS (SELECT FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE inhparent = my_table AND NOT relispartition) THEN
    RAISE 'not switched: tables inherit from %, and their rows would bypass the trigger', my_table;
END IF;

-- A view of release 0.12.0 kept its destinations in a table.
IF has_schema_privilege(to_regnamespace('migrate_in'), 'USAGE') THEN
    names := (SELECT string_agg(DISTINCT quote_literal(destination), ', ') FROM migrate_in.route AS r
              WHERE r.old_table = (pg_identify_object('pg_class'::regclass, my_table, 0)).identity
                AND strpos(pg_get_functiondef('old_outbox.forward'::regproc), quote_literal(destination)) = 0);
    IF names IS NOT NULL THEN
        RAISE 'not switched: place 2 lacks these destinations of migrate_in.route: %', names;
    END IF;
END IF;

-- Tries your edits on old rows, and undoes that. Row security can hide them from the trial, but no new row from the trigger.
BEGIN
    PERFORM outbox.enqueue('trial', 'trial', '{}'); -- Even if there is none.
    IF NOT row_security_active(my_table) THEN
        PERFORM old_outbox.forward(old_row) FROM public.outboxevent AS old_row LIMIT 100;
    END IF;
    RAISE SQLSTATE 'UNDO0';
EXCEPTION
    WHEN SQLSTATE 'UNDO0' THEN NULL;
    WHEN OTHERS THEN RAISE 'not switched: the trial failed: %', SQLERRM USING ERRCODE = SQLSTATE;
END;

-- It runs with your rights, so producers need none on the outbox.
CREATE FUNCTION old_outbox.on_insert() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ BEGIN PERFORM old_outbox.forward(NEW); RETURN NULL; END $$;

-- Only the table's owner may attach it to a table, which each new partition needs. Default privileges may have let others.
EXECUTE (SELECT concat('REVOKE ALL ON FUNCTION old_outbox.on_insert FROM PUBLIC', string_agg(', ' || grantee::regrole, ''))
         FROM pg_proc, aclexplode(proacl) WHERE oid = 'old_outbox.on_insert'::regproc AND grantee NOT IN (0, proowner));
EXECUTE (SELECT 'GRANT EXECUTE ON FUNCTION old_outbox.on_insert TO ' || relowner::regrole FROM pg_class WHERE oid = my_table);

CREATE TRIGGER forward AFTER INSERT ON public.outboxevent FOR EACH ROW EXECUTE FUNCTION old_outbox.on_insert();

END
$switch$;
