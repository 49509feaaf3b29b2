-- In a schema that was renamed or copied, puts its own name into the texts that still name the original (sql/schema/guard.sql).
-- So a migration needs no copy of the functions that it doesn't change. It needs the locks of lock.sql, and the variables own_names and
-- outbox_schema.
<<own_name>>
DECLARE
    names      CONSTANT text[] := ARRAY(SELECT jsonb_array_elements_text(entry -> 2) FROM jsonb_array_elements(own_names) AS entry
                                        WHERE entry ->> 1 IN ('table', 'index', 'function'));
    functions  CONSTANT text[] := ARRAY(SELECT jsonb_array_elements_text(entry -> 2) FROM jsonb_array_elements(own_names) AS entry
                                        WHERE entry ->> 1 = 'function');
    own_prefix CONSTANT text := left('outbox.message', -length('message'));
    spelling   CONSTANT text := (SELECT substring(prosrc, '(?n)parse_ident[(]''([^'']*)[.]message''') FROM pg_catalog.pg_proc
                                 WHERE pronamespace = outbox_schema AND proname = 'check_schema');
    old_name   CONSTANT text := (parse_ident(spelling))[1];
    stale      text;
    definition text;
BEGIN
    EXIT own_name WHEN old_name = (parse_ident('outbox.message'))[1];

    -- Programs quote the name, and the files for psql don't. After a repair, a schema has both spellings.
    SELECT format(E'(?<![\\w."])(%s)[.](?=(%s)\\M)', string_agg(regexp_replace(name, E'[^\\w\\u0080-\\U0010FFFF]', E'\\\\\\&', 'g'), '|'),
                  array_to_string(names, '|'))
    INTO stale
    FROM unnest(ARRAY[spelling, '"' || replace(old_name, '"', '""') || '"', CASE WHEN old_name = 'outbox' THEN old_name END]) AS name;

    FOR definition IN
        SELECT pg_get_functiondef(f.oid) FROM pg_catalog.pg_proc AS f
        WHERE f.pronamespace = outbox_schema AND f.proname = ANY (functions) AND f.prokind = 'f'
        UNION ALL
        SELECT format('CREATE OR REPLACE VIEW %s AS %s', v.oid::regclass, pg_get_viewdef(v.oid)) FROM pg_catalog.pg_class AS v
        WHERE v.relnamespace = outbox_schema AND v.relname = 'bookmark_state'
    LOOP
        IF definition ~ stale THEN
            EXECUTE regexp_replace(definition, stale, replace(own_prefix, E'\\', E'\\\\'), 'g');
        END IF;
    END LOOP;

    -- As when the install repairs such a schema, the relays start without a bookmark.
    DELETE FROM outbox.relay_bookmark;
    DELETE FROM outbox.late_message;
    PERFORM setval(to_regclass('outbox.late_below'), 0);
END;
