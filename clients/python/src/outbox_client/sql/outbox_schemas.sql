-- Returns the name of each schema that holds an outbox. It needs no rights.
SELECT n.nspname
FROM pg_catalog.pg_proc AS p
JOIN pg_catalog.pg_namespace AS n ON n.oid = p.pronamespace
WHERE p.proname IN ('enqueue', 'receive', 'schema_version')
GROUP BY n.nspname
HAVING count(DISTINCT p.proname) = 3
