-- Does the work of Debezium's event router for each new row: it enqueues the row as it was inserted.
-- Edit the names and the two numbered places. The steps are in sql/switch/README.md.
-- This is one statement, so nothing has changed if it fails.
DO $switch$
DECLARE
    my_table  CONSTANT regclass := 'public.outboxevent';
    my_schema CONSTANT text := 'old_outbox'; -- A new schema for this table's trigger.
    -- 1. Every column, the id first. Before you add one, carry over to place 2 what your connector does with it.
    listed    CONSTANT name[] := '{id, aggregatetype, aggregateid, type, payload, timestamp, tracingspancontext}';
    -- 2. What your connector sends, where to, and in which group.
    message   CONSTANT text := $$outbox.enqueue(
        destination   => 'orders',
        message_type  => type::text,
        payload       => payload,
        message_group => aggregateid,
        headers       => jsonb_strip_nulls(jsonb_build_object('aggregatetype', aggregatetype)),
        message_id    => substring(id::text FROM '(?i)^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$')::uuid,
        -- The trace context is in the format of Java's properties: a line for each name, with a backslash before = and :.
        traceparent   => substring(tracingspancontext FROM '(?n)^traceparent=([0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2})\r?$'),
        tracestate    => regexp_replace(substring(tracingspancontext FROM '(?n)^tracestate=([ -~]+)'), '\\(.)', '\1', 'g')
    )$$;

    full_name CONSTANT text := (pg_identify_object('pg_class'::regclass, my_table, 0)).identity;
    on_insert CONSTANT text := my_schema || '.on_insert()';
    names     text;
    row_id    text;
    old_row   record;
BEGIN

SET LOCAL lock_timeout = '3s';
names := (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute
          WHERE attrelid = my_table AND attnum > 0 AND NOT attisdropped AND attname <> ALL (listed));
IF to_regnamespace(my_schema) IS NOT NULL THEN
    RAISE 'nothing was changed: a table is switched already, and its trigger needs the schema %', my_schema
        USING HINT = 'Do not drop that schema. A second table needs another my_schema, and that name in its copy of back.sql.';
ELSIF (SELECT relkind = 'v' FROM pg_class WHERE oid = my_table) THEN
    RAISE 'not switched: % is a view', my_table USING HINT = 'See sql/switch/README.md#convert-a-view';
ELSIF names IS NOT NULL THEN
    RAISE 'not switched: this file does not list these columns of %: %', my_table, names
        USING HINT = 'If your connector uses one, carry that over to place 2. Then list each at place 1.';
ELSIF EXISTS (SELECT FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE inhparent = my_table AND NOT relispartition) THEN
    RAISE 'not switched: tables inherit from %, and their rows would bypass the trigger', my_table;
END IF;

-- A view of release 0.12.0 kept its destinations in a table.
IF has_schema_privilege(to_regnamespace('migrate_in'), 'USAGE') THEN
    names := (SELECT string_agg(DISTINCT quote_literal(destination), ', ') FROM migrate_in.route
              WHERE old_table = full_name AND strpos(message, quote_literal(destination)) = 0);
    IF names IS NOT NULL THEN
        RAISE 'not switched: place 2 lacks these destinations of migrate_in.route: %', names;
    END IF;
END IF;

EXECUTE format('CREATE SCHEMA %1$s; CREATE FUNCTION %1$s.forward(%2$s) RETURNS bigint LANGUAGE sql
    SET timezone = UTC SET search_path = pg_catalog, pg_temp AS %3$L', my_schema, full_name,
    format('SELECT (SELECT %s FROM (SELECT ($1).*) AS inserted) FROM (SELECT NULL::text AS tracingspancontext) AS if_the_table_lacks_it', message));

-- Tries your edits on old rows, and undoes that. Row security can hide them from the trial, but no new row from the trigger.
BEGIN
    PERFORM outbox.enqueue('trial', 'trial', '{}');
    IF NOT row_security_active(my_table) THEN
        FOR old_row IN EXECUTE format('SELECT %I AS id, (t.*)::%2$s AS whole FROM %2$s AS t LIMIT 100', listed[1], full_name) LOOP
            row_id := old_row.id;
            EXECUTE format('SELECT %s.forward($1)', my_schema) USING old_row.whole;
        END LOOP;
    END IF;
    IF row_id IS NULL THEN
        BEGIN -- A row of NULLs still shows a wrong destination.
            EXECUTE format('SELECT %s.forward(NULL)', my_schema);
        EXCEPTION WHEN data_exception OR raise_exception THEN
            IF SQLERRM ~ '^not enqueued: \w+ (?!is NULL)' THEN RAISE; END IF;
        END;
        RAISE WARNING 'no row was tried, so only a test insert shows whether your producers can still write to %', my_table;
    END IF;
    RAISE SQLSTATE 'UNDO0';
EXCEPTION
    WHEN SQLSTATE 'UNDO0' THEN NULL;
    WHEN OTHERS THEN RAISE 'not switched: the trial failed%: %', coalesce(' at the row with id ' || row_id, ''), SQLERRM USING ERRCODE = SQLSTATE,
        HINT = 'Check your edits. If a row is at fault, allow for it at place 2, as in coalesce(payload, ''{}''), or delete it once it is sent.';
END;

-- It runs with your rights, so producers need none on the outbox.
EXECUTE format('CREATE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS %L',
               on_insert, format('BEGIN PERFORM %s.forward(NEW); RETURN NULL; END', my_schema));

-- Only the table's owner may attach it to a table, which each new partition needs. Default privileges may have let others.
EXECUTE (SELECT concat('REVOKE ALL ON FUNCTION ', on_insert, ' FROM PUBLIC', string_agg(', ' || grantee::regrole, ''))
         FROM pg_proc, aclexplode(proacl) WHERE oid = on_insert::regprocedure AND grantee NOT IN (0, proowner));
EXECUTE (SELECT format('GRANT EXECUTE ON FUNCTION %s TO %s', on_insert, relowner::regrole) FROM pg_class WHERE oid = my_table);
EXECUTE format('CREATE TRIGGER forward AFTER INSERT ON %s FOR EACH ROW EXECUTE FUNCTION %s', my_table, on_insert);

END
$switch$;
