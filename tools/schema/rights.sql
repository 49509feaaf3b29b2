-- Prints what each role may do in a new install, as Rust. Run by `make schema`.
WITH objects (step, name, column_name, position, acl) AS (
    SELECT 1, relname, NULL::name, 0, relacl FROM pg_class WHERE relnamespace = 'outbox'::regnamespace
    UNION ALL
    SELECT 1, relname, attname, attnum, attacl
    FROM pg_class AS c JOIN pg_attribute ON attrelid = c.oid
    WHERE relnamespace = 'outbox'::regnamespace
    UNION ALL
    SELECT 2, proname, NULL, 0, proacl FROM pg_proc WHERE pronamespace = 'outbox'::regnamespace
),
rights AS (
    SELECT upper(substring(r.rolname FROM '^outbox_(.*)')) AS list, o.step, o.name, a.privilege_type AS privilege,
           string_agg(o.column_name, ', ' ORDER BY o.position) AS columns
    FROM objects AS o
    CROSS JOIN aclexplode(o.acl) AS a
    JOIN pg_roles AS r ON r.oid = a.grantee
    WHERE r.rolname IN ('outbox_relay', 'outbox_admin', 'outbox_producer', 'outbox_consumer')
    GROUP BY 1, 2, 3, 4
)
SELECT format(E'\npub(super) const %s: &[super::Right] = &[\n%s];', list,
              string_agg(format(E'    ("%s", "%s", "%s"),\n', privilege, name, columns), ''
                         -- Doctor lists missing rights in this order, so those on the messages come early.
                         ORDER BY step, name <> 'message', name COLLATE "C", privilege <> 'SELECT', privilege))
FROM rights
GROUP BY list
ORDER BY list;

SELECT format(E'\n/// The functions that are closed to PUBLIC.\npub(super) const CLOSED: &[&str] = &[\n%s];',
              string_agg(format(E'    "%s",\n', proname), '' ORDER BY proname))
FROM (
    SELECT DISTINCT proname FROM pg_proc
    WHERE pronamespace = 'outbox'::regnamespace AND NOT has_function_privilege('public', oid, 'EXECUTE')
) AS closed;
