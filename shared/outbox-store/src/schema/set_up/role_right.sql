-- What this session may do with the role $1. A role that doesn't exist yet will be its own creation.
-- Before Postgres 16, CREATEROLE is enough to grant a role.
SELECT quote_ident(current_user) AS login,
       me.rolcreaterole OR me.rolsuper AS may_create_roles,
       r.oid IS NULL OR me.rolsuper OR NOT r.rolsuper AND (
           pg_has_role(r.oid, 'MEMBER WITH ADMIN OPTION')
           OR me.rolcreaterole AND current_setting('server_version_num')::int < 160000
       ) AS may_grant,
       -- Then this login can't join the role.
       pg_has_role(r.oid, me.oid, 'MEMBER') IS TRUE AS is_member_of_login
FROM pg_catalog.pg_roles AS me
LEFT JOIN pg_catalog.pg_roles AS r ON r.rolname = $1::text
WHERE me.rolname = current_user
