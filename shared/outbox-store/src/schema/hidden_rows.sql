-- outbox.hidden_rows
-- Find the tables whose row security may hide rows from this login, from outbox_relay or outbox_admin, or from their owner.
-- Reads catalogs only, and works where there is no outbox too.
--   $1 text    name of the outbox's schema
--   $2 text[]  the outbox's tables
-- Returns the table and the role; whether that is the login, and whether it is the owner; and the statement that shows it all rows.
-- A role sees all rows if each command that it may run has a permissive policy USING (true), and no restrictive one with a condition.
-- A shared role is judged by the logins that use it here, if it has any, because policies and BYPASSRLS may have been given to those.
WITH secured AS MATERIALIZED (
    SELECT c.oid, c.relname, c.relnamespace, c.relowner, c.relforcerowsecurity, format('%I.%I', n.nspname, c.relname) AS place
    FROM pg_catalog.pg_namespace AS n
    JOIN pg_catalog.pg_class AS c ON c.relnamespace = n.oid
    WHERE n.nspname = $1::text AND c.relrowsecurity AND c.relname = ANY ($2::text[])
), judged AS (
    SELECT t.oid, judged.oid AS role_oid, judged.rolname, acting.oid AS acting_oid,
           acting.rolsuper OR acting.rolbypassrls OR NOT t.relforcerowsecurity AND pg_has_role(acting.oid, t.relowner, 'USAGE') AS is_exempt
    FROM secured AS t
    JOIN pg_catalog.pg_roles AS judged ON judged.rolname IN (current_user, 'outbox_relay', 'outbox_admin') OR judged.oid = t.relowner
    JOIN pg_catalog.pg_roles AS acting
        ON acting.oid = judged.oid
        OR judged.rolname IN ('outbox_relay', 'outbox_admin') AND judged.rolname <> current_user
           AND acting.rolcanlogin AND pg_has_role(acting.oid, judged.oid, 'USAGE') AND NOT pg_has_role(acting.oid, t.relowner, 'USAGE')
           AND has_database_privilege(acting.oid, current_database(), 'CONNECT') AND has_schema_privilege(acting.oid, t.relnamespace, 'USAGE')
), blind AS (
    SELECT j.oid, j.role_oid, j.rolname, bool_or(NOT policies.are_open AND policies.has_condition) AS is_restricted
    FROM judged AS j
    CROSS JOIN LATERAL (
        SELECT coalesce(bool_and(of_command.is_open AND NOT of_command.has_condition), true) AS are_open,
               coalesce(bool_or(of_command.has_condition), false) AS has_condition
        FROM (VALUES ('r', has_any_column_privilege(j.role_oid, j.oid, 'SELECT')),
                     ('w', has_any_column_privilege(j.role_oid, j.oid, 'UPDATE')),
                     ('d', has_table_privilege(j.role_oid, j.oid, 'DELETE'))) AS command (letter, is_granted)
        CROSS JOIN LATERAL (
            SELECT count(*) FILTER (WHERE p.polpermissive AND pg_get_expr(p.polqual, p.polrelid) = 'true') > 0 AS is_open,
                   count(*) FILTER (WHERE NOT p.polpermissive AND pg_get_expr(p.polqual, p.polrelid) <> 'true') > 0 AS has_condition
            FROM pg_catalog.pg_policy AS p
            WHERE p.polrelid = j.oid AND p.polcmd::text IN ('*', command.letter)
              AND EXISTS (SELECT FROM unnest(p.polroles) AS r WHERE CASE WHEN r = 0 THEN true ELSE pg_has_role(j.acting_oid, r, 'USAGE') END)
        ) AS of_command
        WHERE command.is_granted
    ) AS policies
    GROUP BY j.oid, j.role_oid, j.rolname
    HAVING NOT coalesce(bool_and(j.is_exempt OR policies.are_open) FILTER (WHERE j.acting_oid <> j.role_oid),
                        bool_and(j.is_exempt OR policies.are_open))
)
SELECT t.relname::text AS table_name, b.rolname::text AS role_name, b.rolname = current_user AS is_login, b.role_oid = t.relowner AS is_owner,
       CASE
           WHEN b.role_oid = t.relowner THEN format('ALTER TABLE %s NO FORCE ROW LEVEL SECURITY', t.place)
           WHEN b.is_restricted THEN format('ALTER TABLE %s DISABLE ROW LEVEL SECURITY', t.place)
           ELSE format('CREATE POLICY %I ON %s TO %I USING (true)', b.rolname || '_sees_all', t.place, b.rolname)
       END AS statement
FROM blind AS b
JOIN secured AS t ON t.oid = b.oid
ORDER BY t.relname <> 'message', t.relname, b.rolname NOT IN ('outbox_relay', 'outbox_admin'), b.rolname
