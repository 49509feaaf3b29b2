-- Does your poller's work for each new row: at the commit, it marks the row and enqueues it.
-- Edit the names and the four numbered places. The steps are in sql/switch/README.md.
-- This is one statement, so nothing has changed if it fails.
DO $switch$
DECLARE
    my_table  CONSTANT regclass := 'public.outbox_messages';
    my_schema CONSTANT text := 'old_outbox'; -- A new schema for this table's trigger.
    -- 1. Every column, the id first. Before you add one, carry over to places 2 to 4 what your poller does with it.
    listed    CONSTANT name[] := '{id, type, payload, created_at, processed_at}';
    -- 2. How your poller marks a row as sent. If it deletes the row, write NULL without the dollar signs.
    mark      CONSTANT text := $$processed_at = now()$$;
    -- 3. Which rows it sends, now or later.
    unsent    CONSTANT text := $$processed_at IS NULL$$;
    -- 4. What it sends, where to, in which group, and when. Times without a zone are UTC.
    message   CONSTANT text := $$outbox.enqueue(
        destination   => 'orders',
        message_type  => type::text,
        payload       => payload,
        message_group => 'all',
        available_at  => NULL,
        -- Only a UUID is kept. A number may come again after its sequence restarts, and that message would count as a duplicate.
        message_id    => substring(id::text FROM '(?i)^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$')::uuid
    )$$;

    full_name CONSTANT text := (pg_identify_object('pg_class'::regclass, my_table, 0)).identity;
    on_insert CONSTANT text := my_schema || '.on_insert()';
    names     text;
    row_id    text;
    old_row   record;
    is_sent   boolean;
BEGIN

SET LOCAL lock_timeout = '3s';
names := (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute
          WHERE attrelid = my_table AND attnum > 0 AND NOT attisdropped AND attname <> ALL (listed));
IF to_regnamespace(my_schema) IS NOT NULL THEN
    RAISE 'nothing was changed: a table is switched already, and its trigger needs the schema %', my_schema
        USING HINT = 'Do not drop that schema. A second table needs another my_schema, and that name in its copy of back.sql.';
ELSIF (SELECT relkind = 'v' FROM pg_class WHERE oid = my_table) THEN
    RAISE 'not switched: % is a view', my_table USING HINT = 'See sql/switch/README.md#convert-a-view';
ELSIF row_security_active(my_table) THEN
    RAISE 'not switched: row security can hide rows of % from %', my_table, current_user
        USING HINT = 'Use a login with BYPASSRLS, or let your poller call outbox.enqueue.';
ELSIF names IS NOT NULL THEN
    RAISE 'not switched: this file does not list these columns of %: %', my_table, names
        USING HINT = 'If your poller uses one, carry that over to places 2 to 4. Then list each at place 1.';
ELSIF EXISTS (SELECT FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE inhparent = my_table AND NOT relispartition) THEN
    RAISE 'not switched: tables inherit from %, and their rows would bypass the trigger', my_table
        USING HINT = 'Let your poller call outbox.enqueue.';
ELSIF NOT EXISTS (SELECT FROM pg_index JOIN pg_attribute ON (attrelid, attnum) = (indrelid, indkey[0])
                  WHERE indrelid = my_table AND attname = listed[1] AND indisvalid AND indpred IS NULL) THEN
    RAISE 'not switched: no index of % starts with the column %, so each commit would read the whole table', my_table, listed[1]
        USING HINT = 'Create such an index. The id must be the first column at place 1.';
ELSIF mark IS NOT NULL AND NOT EXISTS (SELECT FROM unnest(listed) AS name, concat('\m', name, '\M') AS word WHERE mark ~* word AND unsent ~* word) THEN
    RAISE 'not switched: the mark of place 2 sets no column of the condition of place 3, so your poller would send each row again';
END IF;

-- A view of release 0.12.0 kept its destinations and groups in a table.
IF has_schema_privilege(to_regnamespace('migrate_in'), 'USAGE') THEN
    names := (SELECT string_agg(DISTINCT quote_literal(name), ', ') FROM migrate_in.route, unnest(ARRAY[destination, message_group]) AS name
              WHERE old_table = full_name AND strpos(message, quote_literal(name)) = 0);
    IF names IS NOT NULL THEN
        RAISE 'not switched: place 4 lacks these destinations and groups of migrate_in.route: %', names;
    END IF;
END IF;

-- Your own triggers keep this session's search path, except for schemas in which others could plant code that would run with your rights.
names := (SELECT string_agg(quote_ident(nspname) || ', ', '' ORDER BY array_position(current_schemas(false), nspname)) FROM pg_namespace
          WHERE nspname = ANY (current_schemas(false)) AND nspname !~ '^pg_' AND NOT EXISTS (
              SELECT FROM aclexplode(nspacl) WHERE privilege_type = 'CREATE' AND grantee NOT IN (nspowner, quote_ident(current_user)::regrole)));

-- It takes a row's id, and whether to send even a marked row. Without the coalesce, Postgres may scan the poller's partial index for each row.
EXECUTE format('CREATE SCHEMA %1$s; CREATE FUNCTION %1$s.forward(anyelement, boolean DEFAULT false) RETURNS bigint LANGUAGE plpgsql
    SET timezone = UTC SET search_path = pg_catalog, %2$s pg_temp SET row_security = off SET enable_seqscan = off SET jit = off AS %3$L',
    my_schema, names, format($body$ #variable_conflict use_column
    DECLARE enqueued bigint; is_unsent boolean;
    BEGIN
        FOR enqueued, is_unsent IN %1$s WHERE %2$I = $1 AND coalesce($2 OR (%3$s), false) RETURNING %4$s, %5$L AND (%3$s) LOOP
            IF is_unsent THEN
                RAISE 'a row with the mark of place 2 still meets the condition of place 3, so your poller would send it again';
            END IF;
        END LOOP;
        RETURN enqueued;
    END $body$, coalesce('UPDATE ' || full_name || ' SET ' || mark, 'DELETE FROM ' || full_name), listed[1], unsent, message, mark IS NOT NULL));

-- Tries your edits on old rows, and undoes that.
BEGIN
    EXECUTE format($$SELECT outbox.enqueue('trial', 'trial', '{}'), %s.forward((NULL::%s).%I)$$, my_schema, full_name, listed[1]);
    FOR old_row IN EXECUTE format('SELECT %I AS id FROM %s LIMIT 100 FOR UPDATE SKIP LOCKED', listed[1], my_table) LOOP
        row_id := old_row.id;
        EXECUTE format('SELECT %s.forward($1, true) IS NOT NULL', my_schema) INTO is_sent USING old_row.id;
        IF NOT is_sent THEN
            RAISE 'nothing was enqueued';
        END IF;
    END LOOP;
    row_id := NULL;
    IF NOT FOUND THEN
        BEGIN -- A row of NULLs still shows a wrong destination.
            EXECUTE format('SELECT %s FROM %s RIGHT JOIN (SELECT) AS one ON false', message, my_table);
        EXCEPTION WHEN data_exception OR raise_exception THEN
            IF SQLERRM ~ '^not enqueued: \w+ (?!is NULL)' THEN RAISE; END IF;
        END;
        RAISE WARNING 'no row was tried, so only a test insert shows whether your producers can still write to %', my_table;
    END IF;
    SET CONSTRAINTS ALL IMMEDIATE;
    RAISE SQLSTATE 'UNDO0';
EXCEPTION
    WHEN SQLSTATE 'UNDO0' THEN NULL;
    WHEN OTHERS THEN RAISE 'not switched: the trial failed%: %', coalesce(' at the row with id ' || row_id, ''), SQLERRM USING ERRCODE = SQLSTATE,
        HINT = 'Check your edits. If a row is at fault, allow for it at place 4, as in coalesce(payload, ''{}''), or delete it once it is sent.';
END;

-- It runs with your rights, so producers need none on the outbox.
EXECUTE format('CREATE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS %L',
               on_insert, format('BEGIN PERFORM %s.forward(NEW.%I); RETURN NULL; END', my_schema, listed[1]));

-- Only the table's owner may attach it to a table, which each new partition needs. Default privileges may have let others.
EXECUTE (SELECT concat('REVOKE ALL ON FUNCTION ', on_insert, ' FROM PUBLIC', string_agg(', ' || grantee::regrole, ''))
         FROM pg_proc, aclexplode(proacl) WHERE oid = on_insert::regprocedure AND grantee NOT IN (0, proowner));
EXECUTE (SELECT format('GRANT EXECUTE ON FUNCTION %s TO %s', on_insert, relowner::regrole) FROM pg_class WHERE oid = my_table);
EXECUTE format('CREATE CONSTRAINT TRIGGER forward AFTER INSERT ON %s INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION %s', my_table, on_insert);

END
$switch$;
