-- Returns 'missing' if there is no outbox, or else what the login is to it: 'owner', 'user' or 'stranger'. It needs no rights.
SELECT CASE
    WHEN count(*) = 0 THEN 'missing'
    WHEN bool_or(pg_has_role(p.proowner, 'USAGE')) THEN 'owner'
    WHEN bool_or(has_schema_privilege(n.oid, 'USAGE') AND has_function_privilege(p.oid, 'EXECUTE')) THEN 'user'
    ELSE 'stranger'
END
FROM pg_catalog.pg_proc AS p
JOIN pg_catalog.pg_namespace AS n ON n.oid = p.pronamespace
WHERE n.nspname = {schema} AND p.proname IN ('enqueue', 'receive')
