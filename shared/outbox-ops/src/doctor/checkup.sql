-- outbox.checkup
-- Find what can harm an outbox even though every statement works: settings, users' triggers and rules, and the login's rights.
-- Reads catalogs only, and works where there is no outbox too.
--   $1 text  name of the outbox's schema
-- Returns one row for each fact: aspect, name and value. The aspects are:
--   setting         a setting's value in this session
--   trigger, rule   one that a user has added to the message table
--   autovacuum      the message table, if autovacuum is off there
--   too_many        a right that a relay must not have, if the login has the relay's role and not the admin's
--   tls             the protocol and the cipher, or none
--   login           superuser or owner
--   age             the age of the database's oldest row, in transactions
--   cache           how many ids a session reserves, if more than one
--   shut_out        an application's role, and the table whose row security has no policy for it
--   login_shut_out  the same, if that stops this login
WITH place AS (
    SELECT n.oid, n.nspowner, m.oid AS message
    FROM pg_catalog.pg_namespace AS n
    LEFT JOIN pg_catalog.pg_class AS m ON m.relnamespace = n.oid AND m.relname = 'message'
    WHERE n.nspname = $1::text
)
SELECT 'setting' AS aspect, s.name, s.setting AS value
FROM pg_catalog.pg_settings AS s
WHERE s.name IN ('synchronous_commit', 'autovacuum', 'track_counts')
UNION ALL
SELECT 'trigger', t.tgname::text, 'enabled'
FROM place
JOIN pg_catalog.pg_trigger AS t ON t.tgrelid = place.message
JOIN pg_catalog.pg_proc AS f ON f.oid = t.tgfoid
WHERE NOT t.tgisinternal AND f.pronamespace <> place.oid AND t.tgenabled IN ('O', 'A')
UNION ALL
SELECT 'rule', r.rulename::text, 'message'
FROM place
JOIN pg_catalog.pg_rewrite AS r ON r.ev_class = place.message
UNION ALL
SELECT 'autovacuum', c.relname::text, 'off'
FROM place
JOIN pg_catalog.pg_class AS c ON c.relnamespace = place.oid AND c.relname = 'message'
CROSS JOIN unnest(c.reloptions) AS o (option)
WHERE o.option LIKE 'autovacuum_enabled=%' AND NOT split_part(o.option, '=', 2)::boolean
UNION ALL
SELECT 'cache', 'message_id_seq', s.seqcache::text
FROM place
JOIN pg_catalog.pg_class AS c ON c.relnamespace = place.oid AND c.relname = 'message_id_seq'
JOIN pg_catalog.pg_sequence AS s ON s.seqrelid = c.oid AND s.seqcache > 1
UNION ALL
SELECT DISTINCT CASE WHEN pg_has_role(r.oid, 'USAGE') AND row_security_active(c.oid) THEN 'login_shut_out' ELSE 'shut_out' END,
       needed.role_name, needed.table_name
FROM place
CROSS JOIN (VALUES ('outbox_producer', 'message', 'a'), ('outbox_producer', 'message', 'r'), ('outbox_consumer', 'inbox', 'a'))
    AS needed (role_name, table_name, command)
JOIN pg_catalog.pg_class AS c ON c.relnamespace = place.oid AND c.relname = needed.table_name AND c.relrowsecurity
JOIN pg_catalog.pg_roles AS r ON r.rolname = needed.role_name
WHERE NOT EXISTS (
    SELECT FROM pg_catalog.pg_policy AS p CROSS JOIN unnest(p.polroles) AS grantee
    WHERE p.polrelid = c.oid AND p.polpermissive AND p.polcmd::text IN ('*', needed.command)
      AND CASE WHEN grantee = 0 THEN true ELSE pg_has_role(grantee, r.oid, 'USAGE') END
)
UNION ALL
SELECT 'too_many', p.name, 'message'
FROM place
JOIN pg_catalog.pg_roles AS relay ON relay.rolname = 'outbox_relay'
JOIN pg_catalog.pg_roles AS admin ON admin.rolname = 'outbox_admin'
JOIN pg_catalog.pg_roles AS login ON login.rolname = current_user
CROSS JOIN unnest(ARRAY['INSERT', 'DELETE', 'TRUNCATE', 'TRIGGER']) AS p (name)
WHERE NOT login.rolsuper
  AND pg_has_role(login.oid, relay.oid, 'USAGE')
  AND NOT pg_has_role(login.oid, admin.oid, 'USAGE')
  AND NOT pg_has_role(login.oid, place.nspowner, 'USAGE')
  AND has_table_privilege(login.oid, place.message, p.name)
UNION ALL
SELECT 'tls', coalesce(s.version, 'none'), coalesce(s.cipher, 'none')
FROM pg_catalog.pg_stat_ssl AS s
WHERE s.pid = pg_backend_pid()
UNION ALL
SELECT 'login', r.rolname::text, CASE WHEN r.rolsuper THEN 'superuser' ELSE 'owner' END
FROM pg_catalog.pg_roles AS r
LEFT JOIN place ON true
WHERE r.rolname = current_user
  AND (r.rolsuper OR pg_has_role(r.oid, place.nspowner, 'USAGE'))
UNION ALL
SELECT 'age', d.datname::text, age(d.datfrozenxid)::text
FROM pg_catalog.pg_database AS d
WHERE d.datname = current_database()
ORDER BY aspect, name
