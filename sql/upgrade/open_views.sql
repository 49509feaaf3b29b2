-- Up to release 0.12.0, the scripts that took over another outbox replaced its table by a view. That view has no row security, and got the
-- default privileges. This stops while it lets a role read or insert more than the table does. If that table is gone or
-- renamed, it stops only for PUBLIC and the usual names of a web API's roles, because any other role may be a producer.
DO $block$
DECLARE
    exposed record;
BEGIN
    IF to_regnamespace('migrate_in') IS NOT NULL THEN
        WITH RECURSIVE on_outbox (oid) AS ( -- The database may have other outboxes.
            SELECT oid FROM pg_catalog.pg_class
            WHERE relname = 'message' AND relnamespace = to_regnamespace(quote_ident((parse_ident('outbox.message'))[1]))
            UNION
            SELECT w.ev_class
            FROM on_outbox JOIN pg_catalog.pg_depend AS d ON d.refobjid = on_outbox.oid
            JOIN pg_catalog.pg_rewrite AS w ON (w.tableoid, w.oid) = (d.classid, d.objid)
        )
        SELECT format('%s.%I', v.relnamespace::regnamespace, v.relname) AS view_name, quote_ident(v.relname) AS short_name,
               format('%s.%I', v.relnamespace::regnamespace, (v.relname || '_old')::name) AS table_name, t.oid IS NULL AS is_alone,
               string_agg(DISTINCT coalesce(nullif(g.grantee, 0)::regrole::text, 'PUBLIC'), ', ') AS roles,
               CASE WHEN EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = v.oid AND attname = 'tracingspancontext')
                    THEN 'debezium.sql' ELSE 'poller.sql' END AS file
        INTO exposed
        FROM on_outbox JOIN pg_catalog.pg_class AS v USING (oid)
        LEFT JOIN pg_catalog.pg_class AS t ON (t.relnamespace, t.relname) = (v.relnamespace, (v.relname || '_old')::name)
        JOIN pg_catalog.pg_attribute AS vc ON vc.attrelid = v.oid AND vc.attnum > 0
        LEFT JOIN pg_catalog.pg_attribute AS tc ON (tc.attrelid, tc.attname) = (t.oid, vc.attname)
        CROSS JOIN aclexplode(coalesce(v.relacl, acldefault('r', v.relowner)) || vc.attacl) AS g
        JOIN (VALUES ('SELECT', 'r'), ('INSERT', 'a')) AS used (privilege, command) ON used.privilege = g.privilege_type
        JOIN pg_catalog.pg_roles AS r ON NOT r.rolsuper AND CASE g.grantee WHEN 0 THEN true ELSE pg_has_role(r.oid, g.grantee, 'USAGE') END
        WHERE v.oid IN (SELECT tgrelid FROM pg_catalog.pg_trigger JOIN pg_catalog.pg_proc AS f ON f.oid = tgfoid
                        WHERE f.pronamespace = to_regnamespace('migrate_in'))
          AND has_schema_privilege(r.oid, v.relnamespace, 'USAGE')
          AND NOT (used.privilege = 'SELECT' AND concat(v.reloptions) ~* 'security_invoker=(t|on|y|1)')
          AND (t.oid IS NULL AND (r.rolname ~* 'anon|^authenticated$' OR g.grantee = 0 AND has_schema_privilege('public', v.relnamespace, 'USAGE'))
               OR NOT has_column_privilege(r.oid, t.oid, tc.attnum, used.privilege)
               OR t.relrowsecurity AND NOT r.rolbypassrls AND (t.relforcerowsecurity OR NOT pg_has_role(r.oid, t.relowner, 'USAGE'))
                  AND ( -- Whether the policies let the role have every row.
                      SELECT bool_or(p.polpermissive AND rule = 'true') AND bool_and(p.polpermissive OR rule IS NULL OR rule = 'true')
                      FROM pg_catalog.pg_policy AS p
                      CROSS JOIN pg_get_expr(coalesce(CASE used.command WHEN 'a' THEN p.polwithcheck END, p.polqual), t.oid) AS rule
                      WHERE p.polrelid = t.oid AND p.polcmd::text IN ('*', used.command)
                        AND EXISTS (SELECT FROM unnest(p.polroles) AS role WHERE role = 0 OR pg_has_role(r.oid, role, 'USAGE'))
                  ) IS NOT TRUE)
        GROUP BY v.oid, t.oid, 1, 2, 3 ORDER BY 1 LIMIT 1;

        IF exposed.is_alone THEN
            RAISE object_not_in_prerequisite_state USING
                MESSAGE = format('the view %s has no old table %s, and lets these public roles read or insert rows: %s',
                                 exposed.view_name, exposed.table_name, exposed.roles),
                HINT = format('If you renamed or moved that table, undo that. Otherwise grant your producers their own rights on the view, and run '
                              || '`REVOKE ALL ON %s FROM %s CASCADE` as its owner. Then migrate again.', exposed.view_name, exposed.roles);
        ELSIF FOUND THEN
            -- With -1, psql 14 would commit without a missing file.
            RAISE object_not_in_prerequisite_state USING
                MESSAGE = format('the view %s lets these roles read or insert rows that its old table %s denies them: %s',
                                 exposed.view_name, exposed.table_name, exposed.roles),
                HINT = format('Edit sql/switch/%1$s as sql/switch/README.md#convert-a-view says. In that folder, run '
                              || '`psql "$DATABASE_URL" -v ON_ERROR_STOP=1 -c ''%2$s'' -f %1$s -c ''%3$s''`. Then migrate again.',
                              exposed.file,
                              replace(format('BEGIN; SET LOCAL lock_timeout = 3000; DROP VIEW %s; ALTER TABLE %s RENAME TO %s',
                                             exposed.view_name, exposed.table_name, exposed.short_name), '''', '''"''"'''),
                              replace(format('ALTER TABLE %s ENABLE TRIGGER forward; COMMIT', exposed.view_name), '''', '''"''"'''));
        END IF;
    END IF;
END;
$block$;
