-- Stops before anything changes if an object of the application has a name that the outbox is about to use. Some would be replaced or
-- taken over without an error. It needs the variables own_names and found_version, which is 0 for an install.
DECLARE
    own_schema     CONSTANT oid := to_regnamespace(quote_ident((parse_ident('outbox.message'))[1]));
    -- An upgrade needs these names on its way, and a later migration gives them up. An install never uses them.
    passing_names  CONSTANT jsonb := '[[12, "function", ["finish_upgrade"]], [12, "table", ["message_with_payload", "payload"]],
                                       [20, "function", ["refuse_source"]]]';
    prepared_until integer;
    obstacles      text;
BEGIN
    -- A logical subscriber gets tables and columns ahead of its version, from migration 16 and from subscriber.sql.
    SELECT coalesce(max(CASE a.attname WHEN 'moved_by' THEN 19 ELSE 999 END), 0) INTO prepared_until
    FROM pg_catalog.pg_attribute AS a
    WHERE found_version >= 15
      AND (a.attrelid, a.attname) IN ((to_regclass('outbox.relay_bookmark'), 'moved_by'), (to_regclass('outbox.identity'), 'unsure_ids'));

    -- The kind `table` includes views and domains, and `index` includes sequences. Only the first has a type of the same name.
    WITH coming AS (
        SELECT entry ->> 1 AS kind, name::name, to_regclass(own_schema::regnamespace || '.' || split_part(name, '.', 1)) AS relation,
               split_part(name, '.', 2)::name AS part
        FROM jsonb_array_elements(CASE found_version WHEN 0 THEN own_names ELSE own_names || passing_names END) AS entry
        CROSS JOIN CAST(entry ->> 0 AS integer) AS since
        CROSS JOIN jsonb_array_elements_text(entry -> 2) AS name
        WHERE (found_version = 0 OR since > greatest(found_version, 8))
          AND NOT (entry ->> 1 = 'column' AND since <= prepared_until OR entry ->> 1 = 'table' AND since <= least(prepared_until, 20))
          -- The table from subscriber.sql has our comment.
          AND NOT (name = 'inbox_failure' AND found_version >= 15 AND starts_with(
              coalesce(obj_description(to_regclass('outbox.inbox_failure'), 'pg_class'), ''), 'Messages that a consumer has failed.'))
    ), taken (catalog, id, column_number) AS (
        SELECT 'pg_catalog.pg_class'::regclass::oid, relation::oid, 0 FROM coming WHERE kind IN ('table', 'index') AND relation IS NOT NULL
        UNION
        SELECT t.tableoid, t.oid, 0
        FROM coming JOIN pg_catalog.pg_type AS t ON (t.typnamespace, t.typname, t.typrelid, 'table') = (own_schema, name, 0, kind)
        UNION
        SELECT f.tableoid, f.oid, 0
        FROM coming JOIN pg_catalog.pg_proc AS f ON (f.pronamespace, f.proname, 'function') = (own_schema, name, kind)
        UNION
        SELECT t.tableoid, t.oid, 0
        FROM coming JOIN pg_catalog.pg_trigger AS t ON (t.tgrelid, t.tgname, 'trigger') = (relation, part, kind)
        UNION
        SELECT 'pg_catalog.pg_class'::regclass, a.attrelid, a.attnum
        FROM coming JOIN pg_catalog.pg_attribute AS a ON (a.attrelid, a.attname, 'column') = (relation, part, kind)
        WHERE name NOT IN ('message.enqueued_as', 'message.enqueued_by')
        UNION
        -- These two may be ours already. Then they have our comments (subscriber.sql, index_25.sql), or the first has its index.
        SELECT 'pg_catalog.pg_class'::regclass, a.attrelid, a.attnum
        FROM pg_catalog.pg_attribute AS a
        JOIN (VALUES ('enqueued_as', 'The id that the enqueue returned'), ('enqueued_by', 'The transaction that inserted it'))
            AS ours (name, comment) ON ours.name = a.attname
        WHERE found_version BETWEEN 1 AND 24 AND a.attrelid = to_regclass('outbox.message')
          AND starts_with(col_description(a.attrelid, a.attnum), ours.comment) IS NOT TRUE
          AND (ours.name = 'enqueued_by' OR to_regclass('outbox.message_enqueued_as_new') IS NULL)
        UNION
        -- An application may have added this column for its own cleanup. The one from subscriber.sql has our comment.
        SELECT 'pg_catalog.pg_class'::regclass, a.attrelid, a.attnum
        FROM pg_catalog.pg_attribute AS a
        WHERE found_version BETWEEN 1 AND 22 AND (a.attrelid, a.attname) = (to_regclass('outbox.inbox'), 'expires_at')
          AND col_description(a.attrelid, a.attnum) IS DISTINCT FROM 'When the row may be purged. NULL means never.'
        UNION
        -- Migration 16 drops this table, in which earlier releases kept their history.
        SELECT 'pg_catalog.pg_class'::regclass, a.attrelid, 0
        FROM pg_catalog.pg_attribute AS a
        WHERE found_version BETWEEN 1 AND 15 AND a.attrelid = to_regclass('outbox.migration_history') AND a.attnum > 0
          AND NOT a.attisdropped AND a.attname NOT IN ('version', 'name', 'applied_on', 'checksum')
    )
    SELECT string_agg(described, ', ' ORDER BY described) INTO obstacles
    FROM taken CROSS JOIN pg_describe_object(catalog, id, column_number) AS described;

    IF obstacles IS NOT NULL THEN
        RAISE duplicate_object USING MESSAGE = 'the outbox needs the names of these objects, so it has changed nothing: ' || obstacles,
            HINT = CASE WHEN found_version = 0 THEN 'Give the outbox a schema of its own with OUTBOX_SCHEMA, or rename them.'
                        ELSE 'Rename them or move them to another schema, and migrate again.' END;
    END IF;
END;
