-- Whether the schema $2 admits the login $1, and how this session could grant that. It has the columns of database_right.sql.
-- USAGE that comes from one of the four shared roles doesn't count, because the owner should revoke that.
-- A login that doesn't exist yet will have the rights of PUBLIC, and a schema that doesn't exist yet will be this session's.
SELECT EXISTS (SELECT FROM aclexplode(coalesce(n.nspacl, acldefault('n', o.oid))) AS a
               WHERE a.privilege_type = 'USAGE'
                 AND (a.grantee = r.oid
                      OR a.grantee::regrole::text NOT IN ('outbox_producer', 'outbox_consumer', 'outbox_relay', 'outbox_admin'))
                 AND CASE WHEN a.grantee = 0 THEN true ELSE pg_has_role(r.oid, a.grantee, 'USAGE') END) AS has_right,
       has_schema_privilege(n.oid, 'USAGE WITH GRANT OPTION') IS NOT FALSE AS may_grant,
       pg_has_role(session_user, o.oid,
                   CASE WHEN current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END) AS may_become_owner,
       'USAGE' AS "right",
       quote_ident($1::text) AS login,
       'schema' AS kind,
       quote_ident($2::text) AS object,
       quote_ident(o.rolname) AS owner,
       o.rolname::text AS owner_name,
       quote_ident(session_user) AS session_login,
       quote_ident(current_user) AS session_role
FROM pg_catalog.pg_database AS d
LEFT JOIN pg_catalog.pg_namespace AS n ON n.nspname = $2::text
LEFT JOIN pg_catalog.pg_roles AS r ON r.rolname = $1::text
JOIN pg_catalog.pg_roles AS o ON CASE WHEN n.oid IS NULL THEN o.rolname = current_user
                                      WHEN n.nspowner = 'pg_database_owner'::regrole THEN o.oid = d.datdba
                                      ELSE o.oid = n.nspowner END
WHERE d.datname = current_database()
