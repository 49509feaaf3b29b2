-- First step of README.md, for each shape of an old outbox: where its messages go, and the parts that all shapes share.
--   psql -1 -v ON_ERROR_STOP=1 -f common.sql
-- As the owner of the outbox, who also owns the old table, or is a member of the role that does. It changes nothing that is
-- there, and can be run again. For an outbox in another schema put that schema's name in place of `outbox.` in these files.

CREATE SCHEMA IF NOT EXISTS migrate_in;
COMMENT ON SCHEMA migrate_in IS 'Takes what producers insert into an old outbox to the outbox. Drop it when they call outbox.enqueue.';

CREATE TABLE IF NOT EXISTS migrate_in.route (
    old_table     text NOT NULL,
    route_key     text NOT NULL,
    destination   text NOT NULL,
    message_group text,
    CONSTRAINT route_pkey PRIMARY KEY (old_table, route_key),
    CONSTRAINT route_destination_length CHECK (char_length(destination) BETWEEN 1 AND 128 AND destination <> '*'),
    CONSTRAINT route_group_length CHECK (octet_length(message_group) BETWEEN 1 AND 1024)
);
COMMENT ON TABLE migrate_in.route IS 'Which destination the rows of an old table go to.';
COMMENT ON COLUMN migrate_in.route.old_table IS 'The old table, as its file has it: public.outboxevent.';
COMMENT ON COLUMN migrate_in.route.route_key IS 'Value of the column that decides (aggregatetype, or the type); ''*'': any other.';
COMMENT ON COLUMN migrate_in.route.destination IS 'Name in the relay''s setting OUTBOX_DESTINATIONS.';
COMMENT ON COLUMN migrate_in.route.message_group IS 'For a table without an aggregate''s id: one group for all these rows, or NULL for no order.';

CREATE TABLE IF NOT EXISTS migrate_in.switched (
    old_table   text        NOT NULL,
    next_id     bigint      NOT NULL,
    last_id     bigint      NOT NULL,
    switched_at timestamptz NOT NULL DEFAULT now(),
    CONSTRAINT switched_pkey PRIMARY KEY (old_table)
);
COMMENT ON TABLE migrate_in.switched IS 'The ids kept for the backlog of an old table: lower than those of all that came through its view.';

-- ---------------------------------------------------------------------------------------------------------
-- Words for what is wrong: the old table's own names, and never a payload

CREATE OR REPLACE FUNCTION migrate_in.reject(old_table text, column_name text, problem text, allowed text, hint text)
RETURNS void
LANGUAGE plpgsql STABLE
AS $function$
BEGIN
    RAISE EXCEPTION 'not enqueued: column % of % %; allowed: %', column_name, old_table, problem, allowed
        USING ERRCODE = 'invalid_parameter_value', TABLE = old_table, COLUMN = column_name, HINT = hint;
END
$function$;
COMMENT ON FUNCTION migrate_in.reject IS 'Raises the error that refuses a column of a row.';

CREATE OR REPLACE FUNCTION migrate_in.check_text(old_table text, column_name text, value text, most_bytes integer, example text)
RETURNS void
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    problem text := CASE
        WHEN value IS NULL THEN 'is NULL'
        WHEN value = '' THEN 'is empty'
        WHEN octet_length(value) > most_bytes THEN format('has %s bytes', octet_length(value))
        ELSE outbox.character_problem(value)
    END;
BEGIN
    IF problem IS NOT NULL THEN
        PERFORM migrate_in.reject(old_table, column_name, problem,
                                  format('1 to %s bytes of characters that SQS accepts', most_bytes),
                                  format('For example %L', example));
    END IF;
END
$function$;
COMMENT ON FUNCTION migrate_in.check_text IS 'Refuses a column that is NULL, empty, too long, or has a character that SQS and SNS do not carry.';

CREATE OR REPLACE FUNCTION migrate_in.route_of(old_table text, column_name text, key text) RETURNS migrate_in.route
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    found migrate_in.route;
BEGIN
    SELECT r.* INTO found
    FROM migrate_in.route AS r
    WHERE r.old_table = route_of.old_table
      AND r.route_key IN (key, '*')
    ORDER BY r.route_key = '*'
    LIMIT 1;
    IF found.destination IS NULL THEN
        PERFORM migrate_in.reject(old_table, column_name, format('is %L, which no row of migrate_in.route has', left(key, 64)),
                                  'a route_key of that table',
                                  format('INSERT INTO migrate_in.route (old_table, route_key, destination) VALUES (%L, %L, %L)',
                                         old_table, left(key, 64), 'orders'));
    END IF;
    RETURN found;
END
$function$;
COMMENT ON FUNCTION migrate_in.route_of IS 'Where a row goes; refuses one that has no route.';

-- A second table of the same shape needs functions of its own: with those of the first, its rows would go the other's way.
CREATE OR REPLACE FUNCTION migrate_in.check_free(function_name name, old_table text) RETURNS void
LANGUAGE plpgsql
AS $function$
BEGIN
    IF EXISTS (
        SELECT FROM pg_catalog.pg_proc AS p
        WHERE p.pronamespace = 'migrate_in'::regnamespace
          AND p.proname = function_name
          AND position(quote_literal(old_table) IN p.prosrc) = 0
    ) THEN
        RAISE EXCEPTION 'migrate_in.% serves another table already, and not %', function_name, old_table
            USING ERRCODE = 'duplicate_function',
                  HINT = 'Put another name in place of that in the names of all functions and triggers, too, in the three files.';
    END IF;
END
$function$;
COMMENT ON FUNCTION migrate_in.check_free IS 'Refuses to replace the functions of another old table.';

-- ---------------------------------------------------------------------------------------------------------
-- Ids: a message's is a uuid. One that is a number is made from it and the table's name, and can be read from it again

CREATE OR REPLACE FUNCTION migrate_in.number_prefix(old_table text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN left(md5(old_table), 8) || '-' || substr(md5(old_table), 9, 4) || '-8000-8000-';
COMMENT ON FUNCTION migrate_in.number_prefix IS 'What the message ids of that table start with, so that those of two tables never meet.';

CREATE OR REPLACE FUNCTION migrate_in.message_id_of(old_table text, column_name name, id bigint) RETURNS uuid
LANGUAGE plpgsql STABLE
AS $function$
BEGIN
    IF id NOT BETWEEN 0 AND 281474976710655 THEN
        PERFORM migrate_in.reject(old_table, quote_ident(column_name), format('is %s', id), '0 to 281474976710655', 'For example 1');
    END IF;
    RETURN (migrate_in.number_prefix(old_table) || lpad(to_hex(id), 12, '0'))::uuid;
END
$function$;
COMMENT ON FUNCTION migrate_in.message_id_of(text, name, bigint) IS 'The message id for an id that is a number.';

CREATE OR REPLACE FUNCTION migrate_in.message_id_of(old_table text, column_name name, id uuid) RETURNS uuid
LANGUAGE sql IMMUTABLE
RETURN id;
COMMENT ON FUNCTION migrate_in.message_id_of(text, name, uuid) IS 'The id itself.';

CREATE OR REPLACE FUNCTION migrate_in.message_id_of(old_table text, column_name name, id text) RETURNS uuid
LANGUAGE plpgsql STABLE
AS $function$
BEGIN
    IF id !~ '^[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}$' THEN
        PERFORM migrate_in.reject(old_table, quote_ident(column_name), format('is %L', left(id, 64)), 'a uuid',
                                  'For example 6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d');
    END IF;
    RETURN id::uuid;
END
$function$;
COMMENT ON FUNCTION migrate_in.message_id_of(text, name, text) IS 'The message id for an id that is a text.';

CREATE OR REPLACE FUNCTION migrate_in.number_of(old_table text, message_id text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN format('CASE WHEN left(%2$s::text, 24) = %1$L THEN (''x'' || right(%2$s::text, 12))::bit(48)::bigint END',
              migrate_in.number_prefix(old_table), message_id);
COMMENT ON FUNCTION migrate_in.number_of IS 'An expression: the number that a message id was made from; NULL if it came by another way.';

-- ---------------------------------------------------------------------------------------------------------
-- The trace context of Debezium's column tracingspancontext: a java.util.Properties, as text

CREATE OR REPLACE FUNCTION migrate_in.property(properties text, name text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN regexp_replace(substring(properties FROM '(?n)^\s*' || name || '\s*[=:]\s*(.*?)\s*$'), '\\(.)', '\1', 'g');
COMMENT ON FUNCTION migrate_in.property IS 'The value of that name, its escapes taken out; NULL if there is none.';

CREATE OR REPLACE FUNCTION migrate_in.traceparent_in(properties text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN substring(migrate_in.property(properties, 'traceparent') FROM '^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$');
COMMENT ON FUNCTION migrate_in.traceparent_in IS 'The W3C trace context, if it is there and well formed. Others, such as uber-trace-id, are left out.';

-- ---------------------------------------------------------------------------------------------------------
-- Parts of the switch: the view gets the types, the defaults and the rights of the old table

CREATE OR REPLACE FUNCTION migrate_in.type_of(old_table regclass, column_name name) RETURNS text
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    found text := (
        SELECT format_type(a.atttypid, a.atttypmod)
        FROM pg_catalog.pg_attribute AS a
        WHERE a.attrelid = old_table AND a.attname = column_name AND a.attnum > 0 AND NOT a.attisdropped
    );
BEGIN
    IF found IS NULL THEN
        RAISE EXCEPTION 'not switched: % has no column %', old_table, column_name
            USING ERRCODE = 'undefined_column', HINT = 'Put your name of the column in place of it in all files of this shape.';
    END IF;
    RETURN found;
END
$function$;
COMMENT ON FUNCTION migrate_in.type_of IS 'The type of a column of the old table, as the view is to have it.';

CREATE OR REPLACE FUNCTION migrate_in.payload_type_of(old_table regclass, column_name name) RETURNS text
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    found text := migrate_in.type_of(old_table, column_name);
BEGIN
    IF found !~ '^(text|character varying|jsonb?|xml)' THEN
        RAISE EXCEPTION 'not switched: column % of % is a %; allowed: text, varchar, json, jsonb, xml', column_name, old_table, found
            USING ERRCODE = 'datatype_mismatch', HINT = 'SQS and SNS carry text. Have producers write base64, for example.';
    END IF;
    RETURN found;
END
$function$;
COMMENT ON FUNCTION migrate_in.payload_type_of IS 'The type of the payload''s column; refuses one that is no text.';

CREATE OR REPLACE FUNCTION migrate_in.id_as(old_table text, renamed regclass, column_name name) RETURNS text
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    found text := migrate_in.type_of(renamed, column_name);
BEGIN
    IF found IN ('smallint', 'integer', 'bigint') THEN
        -- Written out, as a reader of the view needs a right on each function in it.
        RETURN format('(%s)::%s', migrate_in.number_of(old_table, 'm.message_id'), found);
    ELSIF found !~ '^(uuid|text|character)' THEN
        RAISE EXCEPTION 'not switched: column % of % is a %; allowed: uuid, text, varchar, smallint, integer, bigint',
                        column_name, renamed, found
            USING ERRCODE = 'datatype_mismatch', HINT = 'A message has a uuid: write what makes one of it.';
    END IF;
    RETURN 'm.message_id::' || found;
END
$function$;
COMMENT ON FUNCTION migrate_in.id_as IS 'An expression: the id of a message in the type that the old table has it in.';

CREATE OR REPLACE FUNCTION migrate_in.time_as(value text, old_type text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN format(CASE WHEN old_type LIKE 'timestamp% without time zone' THEN '(%s AT TIME ZONE ''UTC'')::%s' ELSE '%s::%s' END,
              value, old_type);
COMMENT ON FUNCTION migrate_in.time_as IS 'A time of the outbox in the type that the old table has it in; without a time zone: in UTC.';

CREATE OR REPLACE FUNCTION migrate_in.next_identity(old_table regclass, column_name name) RETURNS text
LANGUAGE sql VOLATILE
RETURN (
    SELECT nextval(pg_get_serial_sequence(old_table::text, column_name)::regclass)::text
    FROM pg_catalog.pg_attribute AS a
    WHERE a.attrelid = old_table AND a.attname = column_name AND a.attidentity <> ''
);
COMMENT ON FUNCTION migrate_in.next_identity IS 'The next value of an identity column, which a view can''t have; NULL if it is none.';

CREATE OR REPLACE FUNCTION migrate_in.returned_id(old_table text, column_name name, message_id uuid) RETURNS text
LANGUAGE plpgsql VOLATILE
AS $function$
DECLARE
    number bigint;
BEGIN
    IF migrate_in.type_of(old_table, column_name) NOT IN ('smallint', 'integer', 'bigint') THEN
        RETURN message_id;
    END IF;
    EXECUTE 'SELECT ' || migrate_in.number_of(old_table, '$1') INTO number USING message_id;
    -- One that came by another way gets the next number, as if it were inserted.
    number := coalesce(number, nextval(pg_get_serial_sequence(old_table, column_name)));
    IF number IS NULL THEN
        RAISE EXCEPTION 'not switched back: message % was not made from a number, and column % of % has no sequence',
                        message_id, column_name, old_table
            USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'Have the relay publish it first.';
    END IF;
    RETURN number;
END
$function$;
COMMENT ON FUNCTION migrate_in.returned_id IS 'The id that a message has in the old table.';

CREATE OR REPLACE FUNCTION migrate_in.copy_defaults(old_table regclass, new_view regclass) RETURNS void
LANGUAGE plpgsql
AS $function$
DECLARE
    statement text;
BEGIN
    FOR statement IN
        SELECT format('ALTER VIEW %s ALTER COLUMN %I SET DEFAULT %s', new_view, a.attname, pg_get_expr(d.adbin, d.adrelid))
        FROM pg_catalog.pg_attribute AS a
        JOIN pg_catalog.pg_attrdef AS d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
        JOIN pg_catalog.pg_attribute AS v ON v.attrelid = new_view AND v.attname = a.attname
        WHERE a.attrelid = old_table AND a.attgenerated = ''
    LOOP
        EXECUTE statement;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION migrate_in.copy_defaults IS 'Gives the view the defaults of the old table.';

CREATE OR REPLACE FUNCTION migrate_in.copy_rights(old_table regclass, new_view regclass) RETURNS void
LANGUAGE plpgsql
AS $function$
DECLARE
    statement text;
BEGIN
    FOR statement IN
        SELECT format('GRANT %s%s ON %s TO %s', acl.privilege_type, acl.of_column, new_view,
                      CASE acl.grantee WHEN 0 THEN 'PUBLIC' ELSE acl.grantee::regrole::text END)
        FROM (
            SELECT e.privilege_type, '' AS of_column, e.grantee
            FROM pg_catalog.pg_class AS c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) AS e
            WHERE c.oid = old_table
            UNION ALL
            SELECT e.privilege_type, format(' (%I)', a.attname), e.grantee
            FROM pg_catalog.pg_attribute AS a
            JOIN pg_catalog.pg_attribute AS v ON v.attrelid = new_view AND v.attname = a.attname
            CROSS JOIN aclexplode(a.attacl) AS e
            WHERE a.attrelid = old_table
        ) AS acl
        WHERE acl.privilege_type IN ('INSERT', 'SELECT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE statement;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION migrate_in.copy_rights IS 'Lets everybody do with the view what he may do with the old table.';

-- ---------------------------------------------------------------------------------------------------------
-- The backlog goes before all that came through the view: messages of a group are published in order of id

-- Twice as many ids are skipped, and the upper half is kept: what other sessions take meanwhile is in the lower one.
CREATE OR REPLACE FUNCTION migrate_in.reserve_ids(old_table text, n_ids bigint DEFAULT 10000000) RETURNS void
LANGUAGE plpgsql
AS $function$
DECLARE
    ids   CONSTANT regclass := pg_get_serial_sequence('outbox.message', 'id');
    first CONSTANT bigint := nextval(ids);
    unpaused text;
BEGIN
    IF NOT EXISTS (SELECT FROM migrate_in.route AS r WHERE r.old_table = reserve_ids.old_table) THEN
        RAISE EXCEPTION 'not switched: no row of migrate_in.route has the old_table %', old_table
            USING ERRCODE = 'object_not_in_prerequisite_state',
                  HINT = 'Each INSERT would fail. Write the name as it stands here, with its quotes.';
    END IF;
    SELECT string_agg(DISTINCT r.destination, ', ') INTO unpaused
    FROM migrate_in.route AS r
    WHERE r.old_table = reserve_ids.old_table
      AND NOT EXISTS (SELECT FROM outbox.destination AS d WHERE d.name IN (r.destination, '*') AND d.paused_at IS NOT NULL);
    IF unpaused IS NOT NULL THEN
        RAISE WARNING 'these destinations are not paused, so the relay sends their new messages unchecked: %', unpaused
            USING HINT = 'A filter or rule may drop them. Run outbox pause now, and outbox doctor before you resume.';
    END IF;
    PERFORM setval(ids, first + 2 * n_ids);
    INSERT INTO migrate_in.switched AS s (old_table, next_id, last_id)
    VALUES (reserve_ids.old_table, first + n_ids + 1, first + 2 * n_ids)
    ON CONFLICT ON CONSTRAINT switched_pkey
    DO UPDATE SET next_id = excluded.next_id, last_id = excluded.last_id, switched_at = now();
END
$function$;
COMMENT ON FUNCTION migrate_in.reserve_ids IS 'Keeps so many ids for the backlog of an old table; it does not read that table. Warns of destinations that are not paused.';

CREATE OR REPLACE FUNCTION migrate_in.check_import(old_table text, most integer) RETURNS void
LANGUAGE plpgsql
AS $function$
BEGIN
    IF most IS NULL OR most NOT BETWEEN 1 AND 100000 THEN
        RAISE EXCEPTION 'nothing imported: most is %; allowed: 1 to 100000', coalesce(most::text, 'NULL')
            USING ERRCODE = 'invalid_parameter_value', COLUMN = 'most', HINT = 'For example most => 1000';
    END IF;
    -- One import at a time.
    PERFORM FROM migrate_in.switched AS s WHERE s.old_table = check_import.old_table FOR UPDATE;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'nothing imported: % is not switched to a view yet', old_table
            USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'Run the file of this shape that ends in -switch.sql.';
    END IF;
END
$function$;
COMMENT ON FUNCTION migrate_in.check_import IS 'Refuses an import before the switch or of no rows, and waits for another import.';

CREATE OR REPLACE FUNCTION migrate_in.put_first(old_table text, enqueued_id bigint, created_at timestamptz) RETURNS void
LANGUAGE plpgsql
AS $function$
DECLARE
    kept migrate_in.switched;
BEGIN
    SELECT s.* INTO STRICT kept FROM migrate_in.switched AS s WHERE s.old_table = put_first.old_table;
    IF kept.next_id > kept.last_id THEN
        RAISE EXCEPTION 'import stopped: all ids that were kept for % are used', old_table
            USING ERRCODE = 'program_limit_exceeded', HINT = 'When nothing of it waits: SELECT migrate_in.reserve_ids(...).';
    END IF;
    -- Not one that was in the outbox already: outbox.enqueue returned its id.
    UPDATE outbox.message AS m
    SET id = kept.next_id,
        created_at = CASE WHEN isfinite(put_first.created_at) THEN least(put_first.created_at, now()) ELSE now() END
    WHERE m.id = enqueued_id
      AND m.id > kept.last_id
      AND m.created_at = now();
    IF FOUND THEN
        UPDATE migrate_in.switched AS s SET next_id = s.next_id + 1 WHERE s.old_table = put_first.old_table;
    END IF;
END
$function$;
COMMENT ON FUNCTION migrate_in.put_first IS 'Gives a message that this transaction enqueued the next id that is kept for the backlog, and the age of its old row.';

CREATE OR REPLACE FUNCTION migrate_in.is_new(message_id uuid) RETURNS boolean
LANGUAGE sql STABLE
SET plan_cache_mode = force_custom_plan
RETURN EXISTS (
    SELECT FROM outbox.ids_of(is_new.message_id) AS of (id)
    JOIN outbox.message AS m ON m.id = of.id
    WHERE m.created_at = now()
);
COMMENT ON FUNCTION migrate_in.is_new IS 'Whether this transaction enqueued it.';

REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA migrate_in FROM PUBLIC;

-- Before schema version 12, a generated message id was a UUID of version 8 that began with its row's id.
CREATE OR REPLACE VIEW migrate_in.message AS
SELECT *
FROM outbox.message
WHERE message_id_generated IS NOT TRUE
  AND NOT starts_with(encode(uuid_send(message_id), 'hex'), lpad(to_hex(id), 12, '0') || '8');
COMMENT ON VIEW migrate_in.message IS 'Messages whose producer gave the message id. Only these can have come from an old table.';
