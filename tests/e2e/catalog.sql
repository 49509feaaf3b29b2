-- The versions of the rows that describe the outbox and the logins. Any DDL or grant changes one.
SELECT 'relation ' || relname, xmin::text FROM pg_class WHERE relnamespace = to_regnamespace('outbox')
UNION ALL
SELECT 'function ' || oid::regprocedure, xmin::text FROM pg_proc WHERE pronamespace = to_regnamespace('outbox')
UNION ALL
SELECT 'role ' || rolname, xmin::text FROM pg_authid
UNION ALL
SELECT member::regrole || ' in ' || roleid::regrole, xmin::text FROM pg_auth_members
ORDER BY 1, 2
