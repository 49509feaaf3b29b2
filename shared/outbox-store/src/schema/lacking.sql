-- outbox.lacking
-- Compare the rights in the database with those that the outbox needs. Reads catalogs only, and works where there is no outbox too.
--   $1 text    name of the outbox's schema
--   $2 text[]  role of each right
--   $3 text[]  privileges
--   $4 text[]  table, view or function of each
--   $5 text[]  columns of each, with commas between; the empty text for all
--   $6 text[]  functions that not everybody may call
--   $7 boolean whether to judge the login in place of the roles
-- Returns what is missing: the role; the right as a GRANT has it before TO; the statement that mends it; and whether the login
-- is a member of the role. Objects that do not exist are left out: the version of the outbox shows that.
-- A login also needs USAGE on the schema. The roles never get it, because the whole server shares them.
-- Where the roles have no column grant on the messages, a restore has dropped all grants.
WITH place AS (
    SELECT n.oid, n.nspname,
           NOT EXISTS (SELECT FROM pg_catalog.pg_class AS c
                       JOIN pg_catalog.pg_attribute AS col ON col.attrelid = c.oid
                       CROSS JOIN aclexplode(col.attacl) AS a
                       WHERE c.relnamespace = n.oid AND c.relname = 'message'
                         AND col.attname = 'available_at' -- A migration after the restore grants its new columns.
                         AND a.grantee::regrole::text = ANY ($2::text[])) AS is_restored
    FROM pg_catalog.pg_namespace AS n
    WHERE n.nspname = $1::text
), functions AS (
    SELECT f.oid, f.proname, f.proacl,
           format('EXECUTE ON FUNCTION %I.%I', place.nspname, f.proname)
               || CASE WHEN count(*) OVER (PARTITION BY f.proname) > 1 THEN format('(%s)', oidvectortypes(f.proargtypes)) ELSE '' END
               AS grant_text
    FROM place
    JOIN pg_catalog.pg_proc AS f ON f.pronamespace = place.oid
), wanted AS (
    SELECT w.*, r.oid AS role_oid, judged.oid AS judged_oid, place.oid AS schema_oid, place.nspname
    FROM place
    CROSS JOIN unnest($2::text[], $3::text[], $4::text[], $5::text[]) WITH ORDINALITY
        AS w (role_name, privilege, object, columns, number)
    LEFT JOIN pg_catalog.pg_roles AS r ON r.rolname = w.role_name
    LEFT JOIN pg_catalog.pg_roles AS judged ON judged.rolname = CASE WHEN $7::boolean THEN current_user ELSE w.role_name END
), lacking AS (
    -- What depends on is_restored is granted first, in case the repair is interrupted.
    SELECT 0 AS number, w.role_name, w.role_oid, format('USAGE ON SCHEMA %I', w.nspname) AS grant_text
    FROM wanted AS w
    WHERE $7 AND w.number = 1 AND NOT has_schema_privilege(w.schema_oid, 'USAGE')
    UNION ALL
    SELECT 0, 'pg_database_owner', 'pg_database_owner'::regrole::oid, format('USAGE ON SCHEMA %I', place.nspname)
    FROM place
    WHERE place.is_restored AND NOT $7 AND NOT has_schema_privilege('pg_database_owner', place.oid, 'USAGE')
    UNION ALL
    -- Producers could receive, unless the function has the comment that a new install gives it.
    SELECT 0, 'outbox_producer', to_regrole('outbox_producer')::oid,
           unnest(ARRAY[f.grant_text, format('EXECUTE ON FUNCTION %I.do_receive', place.nspname),
                        format('INSERT ON %I.inbox', place.nspname)])
    FROM place
    JOIN functions AS f ON f.proname = 'receive'
    WHERE place.is_restored AND NOT $7 AND obj_description(f.oid, 'pg_proc') NOT LIKE '%Not for producers.'
    UNION ALL
    SELECT w.number, w.role_name, w.role_oid, f.grant_text
    FROM wanted AS w
    JOIN functions AS f ON f.proname = w.object
    WHERE w.privilege = 'EXECUTE'
      AND CASE WHEN $7 THEN has_function_privilege(w.judged_oid, f.oid, 'EXECUTE') IS NOT TRUE
               -- What everybody may call now would be missing once that is revoked.
               ELSE NOT EXISTS (SELECT FROM aclexplode(f.proacl) AS a WHERE a.grantee = w.role_oid) END
    UNION ALL
    SELECT w.number, w.role_name, w.role_oid, format('%s ON %I.%I', w.privilege, w.nspname, w.object)
    FROM wanted AS w
    JOIN pg_catalog.pg_class AS c ON c.relnamespace = w.schema_oid AND c.relname = w.object
    WHERE w.privilege <> 'EXECUTE' AND w.columns = ''
      AND has_table_privilege(w.judged_oid, c.oid, w.privilege) IS NOT TRUE
    UNION ALL
    SELECT w.number, w.role_name, w.role_oid,
           format('%s (%s) ON %I.%I', w.privilege, string_agg(a.attname, ', ' ORDER BY a.attnum), w.nspname, w.object)
    FROM wanted AS w
    JOIN pg_catalog.pg_class AS c ON c.relnamespace = w.schema_oid AND c.relname = w.object
    JOIN pg_catalog.pg_attribute AS a ON a.attrelid = c.oid AND a.attname = ANY (string_to_array(w.columns, ', '))
    WHERE w.privilege <> 'EXECUTE' AND w.columns <> ''
      AND has_column_privilege(w.judged_oid, c.oid, a.attnum, w.privilege) IS NOT TRUE
    GROUP BY w.number, w.role_name, w.role_oid, w.privilege, w.nspname, w.object
)
SELECT m.role_name, m.grant_text, m.statement, m.is_member
FROM (
    SELECT DISTINCT ON (w.role_name) -2 AS number, w.role_name, '' AS grant_text,
           format('CREATE ROLE %I NOLOGIN', w.role_name) AS statement, false AS is_member
    FROM wanted AS w
    WHERE w.role_oid IS NULL AND NOT $7
    UNION ALL
    SELECT -1, 'PUBLIC', f.grant_text, format('REVOKE %s FROM PUBLIC', f.grant_text), true
    FROM functions AS f
    WHERE f.proname = ANY ($6::text[]) AND has_function_privilege('public', f.oid, 'EXECUTE')
    UNION ALL
    -- Logins with direct grants need this sequence to write a message.
    SELECT 0, 'outbox_producer', '', format('GRANT SELECT ON %I.late_below TO PUBLIC', place.nspname), true
    FROM place
    JOIN pg_catalog.pg_class AS c ON c.relnamespace = place.oid AND c.relname = 'late_below'
    WHERE place.is_restored AND NOT $7 AND NOT has_table_privilege('public', c.oid, 'SELECT')
    UNION ALL
    SELECT l.number, l.role_name, l.grant_text, format('GRANT %s TO %I', l.grant_text, l.role_name),
           coalesce(pg_has_role(current_user, l.role_oid, 'USAGE'), false)
    FROM lacking AS l
) AS m
ORDER BY m.number, m.grant_text, m.role_name
