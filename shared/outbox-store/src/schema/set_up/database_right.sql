-- Whether the login $2 has the right $1 on the database $3, and how this session could grant it. NULL means the session's own.
-- A login that doesn't exist yet will have the rights of PUBLIC.
SELECT has_database_privilege(coalesce(r.rolname, 'public'), d.oid, $1::text) AS has_right,
       has_database_privilege(d.oid, $1 || ' WITH GRANT OPTION') AS may_grant,
       pg_has_role(session_user, d.datdba,
                   CASE WHEN current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END) AS may_become_owner,
       $1 AS "right",
       quote_ident(wanted.login) AS login,
       'database' AS kind,
       quote_ident(d.datname) AS object,
       d.datdba::regrole::text AS owner,
       pg_get_userbyid(d.datdba)::text AS owner_name,
       quote_ident(session_user) AS session_login,
       quote_ident(current_user) AS session_role
FROM (SELECT coalesce($2::text, current_user) AS login) AS wanted
JOIN pg_catalog.pg_database AS d ON d.datname = coalesce($3::text, current_database())
LEFT JOIN pg_catalog.pg_roles AS r ON r.rolname = wanted.login
