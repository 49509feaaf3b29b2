-- outbox.catalog
-- List the objects in the outbox's schema. Reads catalogs only. `make schema` saves its result for a new install as the expected one.
--   $1 text  name of the outbox's schema
-- Returns one JSON object for each, in an order in which they can be created:
--   kind, name, table_name     what it is, and the table that it belongs to
--   definition                 what is compared
--   source, comment            what else creating it needs: a view's query, an index with its storage parameters
--   state                      for an index or a trigger that is out of order
--   wrong_owner, right_owner   for an object that the owner of the message table does not own
WITH place AS (
    SELECT n.oid, m.relowner AS owner
    FROM pg_catalog.pg_namespace AS n
    LEFT JOIN pg_catalog.pg_class AS m ON m.relnamespace = n.oid AND m.relname = 'message'
    WHERE n.nspname = $1::text
), relations AS (
    SELECT c.oid, c.relname::text AS name, c.relkind, c.relpersistence, c.relowner
    FROM place
    JOIN pg_catalog.pg_class AS c ON c.relnamespace = place.oid AND c.relkind IN ('r', 'p', 'v')
), columns AS (
    SELECT r.name AS table_name, r.name || '.' || a.attname AS name, a.attrelid, a.attnum, a.atttypid, a.atttypmod, a.attcollation,
           a.attidentity, a.attnotnull, a.attname, a.attstattarget
    FROM relations AS r
    JOIN pg_catalog.pg_attribute AS a ON a.attrelid = r.oid AND a.attnum > 0 AND NOT a.attisdropped
    WHERE r.relkind <> 'v'
), objects (step, kind, name, table_name, definition, source, comment, state, owner) AS (
    SELECT 0, 'schema', 'for its owner', NULL::text, CASE WHEN NOT has_schema_privilege(owner, oid, 'USAGE') THEN 'closed' ELSE 'open' END,
           NULL::text, NULL::text, NULL::text, NULL::oid
    FROM place
    UNION ALL
    SELECT 1, 'table', name, NULL, CASE WHEN relpersistence = 'p' THEN 'LOGGED' ELSE 'UNLOGGED' END, NULL,
           obj_description(oid, 'pg_class'), NULL, relowner
    FROM relations
    WHERE relkind <> 'v'
    UNION ALL
    SELECT 1, 'domain', t.typname::text, NULL, format_type(t.typbasetype, t.typtypmod), NULL, obj_description(t.oid, 'pg_type'), NULL, t.typowner
    FROM place
    JOIN pg_catalog.pg_type AS t ON t.typnamespace = place.oid AND t.typtype = 'd'
    UNION ALL
    SELECT 2, 'column', name, table_name,
           format_type(atttypid, atttypmod) || CASE WHEN attcollation = 'pg_catalog."C"'::regcollation THEN ' COLLATE "C"' ELSE '' END
               || CASE WHEN attidentity <> '' THEN ' GENERATED AS IDENTITY' ELSE '' END,
           NULL, NULL, NULL, NULL
    FROM columns
    UNION ALL
    SELECT 3, 'default', c.name, c.table_name, pg_get_expr(d.adbin, d.adrelid), NULL, NULL, NULL, NULL
    FROM columns AS c
    JOIN pg_catalog.pg_attrdef AS d ON d.adrelid = c.attrelid AND d.adnum = c.attnum
    UNION ALL
    SELECT 4, 'not_null', name, table_name, 'NOT NULL', NULL, NULL, NULL, NULL
    FROM columns
    WHERE attnotnull
    UNION ALL
    SELECT 4, 'statistics', c.name, c.table_name,
           CASE WHEN EXISTS (SELECT FROM pg_catalog.pg_stats AS s
                             WHERE s.schemaname = $1::text::name AND s.tablename = c.table_name::name AND s.attname = c.attname
                               AND num_nonnulls(s.most_common_vals, s.histogram_bounds, s.most_common_elems) > 0)
                THEN 'off, with old samples' ELSE 'off' END,
           NULL, NULL, NULL, NULL
    FROM columns AS c
    WHERE c.attstattarget = 0
    UNION ALL
    -- The other sequences are part of their identity columns.
    SELECT 5, 'sequence', c.relname::text, 'relay_bookmark', '', NULL, obj_description(c.oid, 'pg_class'), NULL, NULL
    FROM place
    JOIN pg_catalog.pg_class AS c ON c.relnamespace = place.oid AND c.relkind = 'S' AND c.relname = 'late_below'
    UNION ALL
    -- Postgres gives a primary key another name if an index of the application has the usual one.
    SELECT 5, 'constraint', CASE k.contype WHEN 'p' THEN r.name || '_pkey' ELSE k.conname::text END, r.name,
           pg_get_constraintdef(k.oid), NULL, NULL, NULL, NULL
    FROM relations AS r
    JOIN pg_catalog.pg_constraint AS k ON k.conrelid = r.oid AND k.contype IN ('p', 'c')
    UNION ALL
    SELECT 6, 'function', format('%s(%s)', f.proname, oidvectortypes(f.proargtypes)), NULL, pg_get_functiondef(f.oid),
           NULL, obj_description(f.oid, 'pg_proc'), NULL, f.proowner
    FROM place
    JOIN pg_catalog.pg_proc AS f ON f.pronamespace = place.oid AND f.prokind = 'f'
    UNION ALL
    SELECT 7, 'view', r.name, NULL,
           (SELECT string_agg(a.attname, ', ' ORDER BY a.attnum) FROM pg_catalog.pg_attribute AS a WHERE a.attrelid = r.oid),
           pg_get_viewdef(r.oid), obj_description(r.oid, 'pg_class'), NULL, r.relowner
    FROM relations AS r
    WHERE r.relkind = 'v'
    UNION ALL
    SELECT 8, 'trigger', t.tgname::text, r.name, pg_get_triggerdef(t.oid), NULL, NULL,
           CASE t.tgenabled WHEN 'A' THEN NULL WHEN 'O' THEN 'origin' ELSE 'disabled' END, NULL
    FROM relations AS r
    JOIN pg_catalog.pg_trigger AS t ON t.tgrelid = r.oid AND NOT t.tgisinternal
    UNION ALL
    -- Storage parameters are the user's to tune.
    SELECT 9, 'index', c.relname::text, r.name, regexp_replace(pg_get_indexdef(c.oid), ' WITH [(][^)]*[)]', ''),
           pg_get_indexdef(c.oid), obj_description(c.oid, 'pg_class'),
           CASE WHEN NOT (i.indisvalid AND i.indisready) THEN 'invalid' END, NULL
    FROM relations AS r
    JOIN pg_catalog.pg_index AS i ON i.indrelid = r.oid AND NOT i.indisprimary
    JOIN pg_catalog.pg_class AS c ON c.oid = i.indexrelid
)
SELECT json_strip_nulls(json_build_object(
           'kind', o.kind, 'name', o.name, 'table_name', o.table_name, 'definition', o.definition, 'source', o.source, 'comment', o.comment,
           'state', o.state,
           'wrong_owner', CASE WHEN o.owner <> place.owner THEN o.owner::regrole::text END,
           'right_owner', CASE WHEN o.owner <> place.owner OR o.definition = 'closed' THEN place.owner::regrole::text END
       ))::text AS object
FROM objects AS o
CROSS JOIN place
ORDER BY o.step, o.name COLLATE "C", o.kind
