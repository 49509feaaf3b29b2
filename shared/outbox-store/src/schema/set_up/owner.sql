-- Who owns the outbox in the schema $1, or else that schema, and what this session lacks to migrate there.
-- It reads only the catalog, so it needs no right on the schema.
SELECT quote_ident(current_user) AS login,
       quote_ident(session_user) AS session_login,
       o.rolname::text AS owner_name,
       quote_ident(o.rolname) AS owner,
       pg_has_role(o.oid, 'USAGE') IS FALSE AS lacks_owner,
       o.rolsuper IS TRUE AS is_superuser,
       pg_has_role(session_user, o.oid,
                   CASE WHEN current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END) AS may_become_owner,
       -- A member of rds_iam can't sign in with a password.
       (o.rolsuper OR pg_has_role(o.oid, to_regrole('rds_iam')::oid, 'MEMBER')) IS NOT TRUE AS may_join_owner,
       NOT (me.rolcreaterole OR me.rolsuper) AND EXISTS (
           SELECT FROM unnest(ARRAY['outbox_producer', 'outbox_consumer', 'outbox_relay', 'outbox_admin']) AS name
           WHERE to_regrole(name) IS NULL
       ) AS lacks_createrole
FROM pg_catalog.pg_roles AS me
JOIN pg_catalog.pg_database AS d ON d.datname = current_database()
LEFT JOIN pg_catalog.pg_namespace AS n ON n.nspname = $1::text
LEFT JOIN pg_catalog.pg_class AS c ON c.relnamespace = n.oid AND c.relname = 'message'
LEFT JOIN pg_catalog.pg_roles AS o ON o.oid = CASE
    WHEN coalesce(c.relowner, n.nspowner) = 'pg_database_owner'::regrole THEN d.datdba
    ELSE coalesce(c.relowner, n.nspowner)
END
WHERE me.rolname = current_user
