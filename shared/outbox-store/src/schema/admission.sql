-- outbox.admission
-- List the roles that have USAGE on the outbox's schema, except its owners. Reads catalogs only.
--   $1 text  name of the outbox's schema
-- Returns each role's name in SQL.
SELECT DISTINCT coalesce(quote_ident(r.rolname), 'PUBLIC') COLLATE "C" AS grantee
FROM pg_catalog.pg_namespace AS n
LEFT JOIN pg_catalog.pg_class AS m ON m.relnamespace = n.oid AND m.relname = 'message'
CROSS JOIN aclexplode(n.nspacl) AS a
LEFT JOIN pg_catalog.pg_roles AS r ON r.oid = a.grantee
WHERE n.nspname = $1::text AND a.privilege_type = 'USAGE'
  AND a.grantee NOT IN (n.nspowner, coalesce(m.relowner, n.nspowner), 'pg_database_owner'::regrole::oid)
ORDER BY grantee
