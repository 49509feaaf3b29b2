-- outbox.grants
-- List the grants in the outbox's schema, except those to an object's owner. Reads catalogs only.
--   $1 text  name of the outbox's schema
-- Returns one row for each privilege, in the order in which to report them:
--   role_name, grantee        who has it: the plain name, which is NULL for PUBLIC, and the name in SQL
--   privilege, is_grantable   what it allows
--   kind, name, sql_name      the object
--   column_name, sql_column   the column, if it is limited to one
--   catalog_name              the object's name in catalog.sql; for a sequence, its table's
--   is_old_view               whether it is a view that migration 25 has left in place, because the application uses it
--   n_of_kind                 how many objects ALL TABLES, ALL SEQUENCES or ALL FUNCTIONS would mean
WITH place AS (
    SELECT n.oid, n.nspname, n.nspowner, n.nspacl, m.relowner AS owner
    FROM pg_catalog.pg_namespace AS n
    JOIN pg_catalog.pg_class AS m ON m.relnamespace = n.oid AND m.relname = 'message'
    WHERE n.nspname = $1::text
), functions AS (
    SELECT f.*, format('(%s)', oidvectortypes(f.proargtypes)) AS arguments, count(*) OVER (PARTITION BY f.proname) > 1 AS is_overloaded
    FROM place
    JOIN pg_catalog.pg_proc AS f ON f.pronamespace = place.oid
), objects (position, kind, oid, name, catalog_name, sql_name, owner, acl) AS (
    -- First come the table and the views that have messages, and then the functions that may change messages.
    SELECT CASE WHEN c.relname = 'message' THEN 0
                WHEN c.relname IN ('message_with_payload', 'payload', 'message_status', 'dead_letter') THEN 1
                ELSE 4 END,
           'TABLE', c.oid, c.relname::text, c.relname::text, format('%I.%I', place.nspname, c.relname), c.relowner, c.relacl
    FROM place
    JOIN pg_catalog.pg_class AS c ON c.relnamespace = place.oid AND c.relkind IN ('r', 'p', 'v', 'm', 'f')
    UNION ALL
    SELECT CASE WHEN f.proname IN ('discard_pending', 'erase', 'reroute', 'start_replay', 'step_replay') THEN 2
                WHEN f.proname ~ 'enqueue|cancel|reschedule' THEN 3
                ELSE 5 END,
           'FUNCTION', NULL, f.proname::text, f.proname || f.arguments,
           format('%I.%I%s', place.nspname, f.proname, CASE WHEN f.is_overloaded THEN f.arguments END), f.proowner, f.proacl
    FROM place
    CROSS JOIN functions AS f
    WHERE f.prokind <> 'p'
    UNION ALL
    SELECT 6, 'SEQUENCE', NULL, c.relname::text, coalesce(owning.relname, c.relname)::text, format('%I.%I', place.nspname, c.relname),
           c.relowner, c.relacl
    FROM place
    JOIN pg_catalog.pg_class AS c ON c.relnamespace = place.oid AND c.relkind = 'S'
    LEFT JOIN pg_catalog.pg_depend AS d
        ON d.classid = 'pg_catalog.pg_class'::regclass AND d.objid = c.oid AND d.refclassid = d.classid AND d.deptype IN ('a', 'i')
    LEFT JOIN pg_catalog.pg_class AS owning ON owning.oid = d.refobjid
    UNION ALL
    -- The application needs its rights on the schema public.
    SELECT 7, 'SCHEMA', NULL, nspname::text, 'message', quote_ident(nspname), nspowner, nspacl
    FROM place
    WHERE nspname <> 'public'
), counted AS (
    SELECT *, count(*) OVER (PARTITION BY kind) AS n_of_kind FROM objects
)
SELECT r.rolname::text AS role_name, coalesce(quote_ident(r.rolname), 'PUBLIC') AS grantee, a.privilege_type AS privilege, a.is_grantable,
       o.kind, o.name, o.sql_name, acl.attname::text AS column_name, quote_ident(acl.attname) AS sql_column, o.catalog_name,
       o.name IN ('message_with_payload', 'payload') AND (obj_description(o.oid, 'pg_class') LIKE 'Kept for queries %') IS TRUE AS is_old_view,
       o.n_of_kind
FROM place
CROSS JOIN counted AS o
CROSS JOIN LATERAL (
    SELECT NULL::name AS attname, o.acl AS items
    UNION ALL
    SELECT attname, attacl FROM pg_catalog.pg_attribute WHERE attrelid = o.oid AND NOT attisdropped
) AS acl
CROSS JOIN aclexplode(acl.items) AS a
LEFT JOIN pg_catalog.pg_roles AS r ON r.oid = a.grantee
WHERE a.grantee NOT IN (o.owner, place.owner)
  -- USAGE alone opens nothing, and admission.sql lists it.
  AND NOT (o.kind = 'SCHEMA' AND a.privilege_type = 'USAGE')
  -- An upgraded outbox lets its producers receive. Only a new install has this comment.
  AND NOT (r.rolname IS NOT DISTINCT FROM 'outbox_producer'
           AND (a.privilege_type, o.name) IN (('INSERT', 'inbox'), ('EXECUTE', 'receive'), ('EXECUTE', 'do_receive'))
           AND NOT EXISTS (SELECT FROM functions AS f
                           WHERE f.proname = 'receive' AND obj_description(f.oid, 'pg_proc') LIKE '%Not for producers.'))
ORDER BY o.position, o.sql_name COLLATE "C", array_position('{SELECT, INSERT, UPDATE, DELETE}', a.privilege_type), a.privilege_type,
         acl.attname NULLS FIRST, r.rolname
