-- The logins, besides superusers, that may create logins and grant the role $1. Before Postgres 16, CREATEROLE is enough.
SELECT quote_ident(r.rolname) AS login
FROM pg_catalog.pg_roles AS r
WHERE r.rolcanlogin AND r.rolcreaterole AND NOT r.rolsuper
  AND (current_setting('server_version_num')::int < 160000
       OR pg_has_role(r.oid, to_regrole(quote_ident($1))::oid, 'MEMBER WITH ADMIN OPTION'))
ORDER BY r.oid
LIMIT 3
