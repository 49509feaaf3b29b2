-- Stops a schema that was renamed or copied from acting on the original, until `outbox migrate` has recreated its functions.
--
-- A function body in quotes names its schema as text, which a rename doesn't change. But Postgres binds a RETURN body, a parameter's
-- default and a view to the objects themselves. Each way into the schema has one of these checks:
--
--   Most public functions   A RETURN body calls check_schema. What doesn't fit in one expression is in a function do_NAME.
--   enqueue, lock_groups    A RETURN body allows no parameter of any type, and slows an unprepared call by 15%. So one default calls
--                           check_schema, and the body calls check_caller in case that argument is given.
--   Triggers                They compare TG_TABLE_SCHEMA.
--   Programs                They call schema_version before any internal function.
--
-- Both checks are IMMUTABLE, so they run only while a statement is planned. Postgres discards all plans when a schema is created or renamed.

CREATE OR REPLACE FUNCTION outbox.installed_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 26;
COMMENT ON FUNCTION outbox.installed_version IS 'Part of outbox.schema_version. It also works in a schema that was renamed or copied.';

CREATE OR REPLACE FUNCTION outbox.check_schema(neighbour regprocedure DEFAULT 'outbox.installed_version()') RETURNS text
LANGUAGE plpgsql IMMUTABLE
AS $function$
DECLARE
    actual text;
BEGIN
    -- The quick test fails if the schema is in the search_path.
    IF neighbour::text = quote_ident((parse_ident('outbox.message'))[1]) || '.installed_version()' THEN
        RETURN actual; -- NULL. Returning a variable needs no expression.
    END IF;
    actual := (pg_identify_object_as_address('pg_catalog.pg_proc'::regclass, neighbour, 0)).object_names[1];
    IF actual <> (parse_ident('outbox.message'))[1] THEN
        RAISE SQLSTATE 'OB003' USING MESSAGE = format(
            'the outbox in schema %1$s was renamed or copied from %2$s: run `outbox migrate` for schema %1$s',
            to_json(actual), to_json((parse_ident('outbox.message'))[1]));
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_schema IS 'Raises the error OB003 if the schema was renamed or copied, so that its functions name another one. Otherwise it returns NULL.';

-- A copy's function calls the original's check_caller, which must find out where its caller is. PG_ROUTINE_OID needs Postgres 16.
CREATE OR REPLACE FUNCTION outbox.check_caller(witness anyarray) RETURNS text
LANGUAGE plpgsql IMMUTABLE
AS $function$
DECLARE
    own_name   CONSTANT text := (parse_ident('outbox.message'))[1];
    own        CONSTANT regnamespace := to_regnamespace(quote_ident(own_name));
    frame      CONSTANT text := '"?(enqueue|enqueue_strict|enqueue_many|lock_groups)"?[(]"?(text|jsonb)"?[[,]';
    caller     regnamespace;
    stack      text COLLATE "C";
    copy       record;
    statements text;
    own_call   text;
    copys_call text;
BEGIN
    -- The witness got its type when this session compiled the caller, so it shows a rename since then. Callers wrap it in
    -- CASE WHEN false, which makes it a constant.
    caller := to_regnamespace((pg_identify_object('pg_catalog.pg_type'::regclass, pg_typeof(witness), 0)).schema);

    -- The call stack has the name that the caller had then. The words around it depend on the server's language.
    IF caller = own THEN
        GET DIAGNOSTICS stack = PG_CONTEXT;
        caller := to_regnamespace((regexp_match(stack, '((("[^"]*")+|[a-z0-9_]+)[.])?' || frame, 'n'))[2]);
    END IF;

    -- That name lacks a schema that was in the search_path. Then a copy that still names this schema counts as the caller if a
    -- calling statement names it, or if neither those statements nor the search_path lead here.
    IF caller IS NULL THEN
        FOR copy IN
            SELECT n.oid, n.nspname
            FROM pg_catalog.pg_proc AS f
            JOIN pg_catalog.pg_namespace AS n ON n.oid = f.pronamespace
            WHERE f.proname = 'check_schema' AND n.oid <> own
              AND strpos(replace(f.prosrc, '"', ''), replace('''outbox.message''', '"', '')) > 0
        LOOP
            -- The statements follow the caller's frame. Each text becomes lower-case words, with a space before each.
            SELECT words[1], words[2], words[3] INTO statements, own_call, copys_call
            FROM (SELECT array_agg(regexp_replace(' ' || lower(replace(phrase, '"', '')), E'[^a-z0-9_.\\u0080-\\U0010FFFF]+', ' ', 'g')) AS words
                  FROM unnest(ARRAY[concat(array_to_string((regexp_split_to_array(stack, frame))[2:], ' '), ' ', current_query()),
                                    own_name || '.enqueue', copy.nspname || '.enqueue']) AS phrase) AS plain;
            IF strpos(statements, copys_call) > 0
               OR NOT pg_function_is_visible('outbox.check_caller'::regproc)
                  AND (strpos(statements, own_call) = 0 OR statements ~ ' enqueue(_strict|_many)? ')
            THEN
                caller := copy.oid;
            END IF;
        END LOOP;
    END IF;

    IF caller <> own THEN
        RAISE SQLSTATE 'OB003' USING MESSAGE = format(
            'the outbox in schema %1$s was renamed or copied from %2$s: run `outbox migrate` for schema %1$s',
            to_json((parse_ident(caller::text))[1]), to_json(own_name));
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_caller IS 'Raises the error OB003 if a function of a copied schema has called it. Otherwise it returns NULL.';
