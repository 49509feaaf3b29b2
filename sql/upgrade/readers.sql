-- Gives readers what was added after the first release, so that their queries and dumps keep working. None of it shows a payload to a
-- login that can't read it already. It needs the variables own_names and outbox_schema.
DECLARE
    messages         CONSTANT regclass := 'outbox.message';
    has_row_security CONSTANT boolean := (SELECT relrowsecurity FROM pg_catalog.pg_class WHERE oid = messages);
    -- What was added and has no payloads. Only its owner can grant it, and `outbox migrate` reports a wrong owner.
    added CONSTANT oid[] := ARRAY(
        SELECT oid FROM pg_catalog.pg_class
        WHERE relnamespace = outbox_schema AND pg_has_role(relowner, 'USAGE')
          AND relname IN ('wake', 'relay_bookmark', 'late_message', 'late_below', 'bookmark_state', 'replay', 'archive_upload',
                          'identity', 'identity_state', 'identity_history', 'place', 'inbox_failure', 'failing', 'archive_state'));
    statement text;
BEGIN
    FOR statement IN
        WITH readers AS (
            SELECT c.relname, a.grantee
            FROM pg_catalog.pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
            WHERE c.relnamespace = outbox_schema AND c.relname IN ('message', 'audit') AND a.privilege_type = 'SELECT'
        ), added_columns AS (
            SELECT name FROM jsonb_array_elements(own_names) AS entry CROSS JOIN jsonb_array_elements_text(entry -> 2) AS name
            WHERE entry ->> 1 = 'column'
        ), columns AS (
            SELECT c.oid, a.attname, a.attacl, c.relname || '.' || a.attname IN (SELECT name FROM added_columns) AS is_added
            FROM pg_catalog.pg_class AS c
            JOIN pg_catalog.pg_attribute AS a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
            WHERE c.relnamespace = outbox_schema AND c.relname IN ('message', 'destination', 'inbox')
        ), column_readers AS (
            SELECT c.oid, a.grantee
            FROM columns AS c CROSS JOIN aclexplode(c.attacl) AS a
            WHERE NOT c.is_added AND a.privilege_type = 'SELECT'
            GROUP BY c.oid, a.grantee
            HAVING count(DISTINCT c.attname) = (SELECT count(*) FROM columns AS every WHERE every.oid = c.oid AND NOT every.is_added)
        ), grants (relation, column_name, grantee) AS (
            -- A dump of the schema needs the audit. A login that sees only some messages must not learn of the others' groups.
            SELECT unnest(added), NULL::name, grantee
            FROM readers
            WHERE relname = 'audit' OR relname = 'message' AND NOT has_row_security AND grantee IS DISTINCT FROM to_regrole('outbox_relay')
            UNION
            -- A login with a grant on each column could run SELECT *.
            SELECT c.oid, c.attname, r.grantee FROM column_readers AS r JOIN columns AS c ON c.oid = r.oid AND c.is_added
        )
        SELECT format('GRANT SELECT %s ON %s TO %s', '(' || quote_ident(column_name) || ')', relation::regclass,
                      coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'))
        FROM grants
    LOOP
        EXECUTE statement;
    END LOOP;

    -- An event trigger may have turned on row security in an added table. Without a policy, that shuts out the relay and the purge.
    -- So it is opened to its owner, and to the roles that have a grant on it and see every message.
    FOR statement IN
        SELECT format('CREATE POLICY sees_all_messages ON %s TO %s USING (true)', c.oid::regclass,
                      string_agg(DISTINCT a.grantee::regrole::text, ', '))
        FROM pg_catalog.pg_class AS c
        CROSS JOIN aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) AS a
        WHERE c.oid = ANY (added) AND c.relrowsecurity AND NOT EXISTS (SELECT FROM pg_catalog.pg_policy WHERE polrelid = c.oid)
          AND CASE WHEN a.grantee = 0 THEN false
                   WHEN a.grantee = c.relowner THEN true
                   WHEN NOT has_table_privilege(a.grantee, messages, 'SELECT') THEN false
                   ELSE NOT has_row_security OR EXISTS (
                       SELECT FROM pg_catalog.pg_policy AS p CROSS JOIN unnest(p.polroles) AS listed
                       WHERE p.polrelid = messages AND p.polpermissive AND p.polcmd IN ('*', 'r') AND pg_get_expr(p.polqual, messages) = 'true'
                         AND CASE WHEN listed = 0 THEN true ELSE pg_has_role(a.grantee, listed, 'USAGE') END)
              END
        GROUP BY c.oid
    LOOP
        EXECUTE statement;
    END LOOP;
END;
