-- Moves USAGE on the schema from the four roles, which the whole server shares, to their members. It waits for no producer or relay.
-- It needs the variables outbox_schema and outbox_owner.
<<admit>>
DECLARE
    schema_name CONSTANT text := outbox_schema::regnamespace;
    shared      CONSTANT oid[] := ARRAY(SELECT oid FROM pg_catalog.pg_roles
                                        WHERE rolname IN ('outbox_producer', 'outbox_consumer', 'outbox_relay', 'outbox_admin'));
    -- An owner may have restricted the schema already.
    open_roles  CONSTANT oid[] := ARRAY(SELECT DISTINCT a.grantee FROM pg_catalog.pg_namespace AS n CROSS JOIN aclexplode(n.nspacl) AS a
                                        WHERE n.oid = outbox_schema AND a.privilege_type = 'USAGE' AND a.grantee = ANY (shared));
    was_used    boolean;
    members     text[];
    closed      regrole[];
    closing     text;
    newcomer    text;
BEGIN
    EXIT admit WHEN open_roles = '{}';

    -- A migration tool builds each new database by installing an old version and upgrading it. That must not admit the whole server.
    -- Sizes are read because row security may hide rows, and a subscriber's sequence never moves. An index also stays large after a purge.
    was_used := (SELECT is_called FROM outbox.message_id_seq) OR EXISTS (
        SELECT FROM pg_catalog.pg_class AS c
        WHERE c.relnamespace = outbox_schema
          AND CASE WHEN c.relname IN ('message', 'inbox', 'identity', 'run') THEN pg_relation_size(c.oid) > 0
                   WHEN c.relname = 'inbox_pkey' THEN pg_relation_size(c.oid) > current_setting('block_size')::integer END);

    WITH RECURSIVE membership AS (
        -- Since Postgres 16, a role's creator is a member without its rights.
        SELECT m.roleid, m.member FROM pg_catalog.pg_auth_members AS m
        WHERE NOT to_jsonb(m) @> jsonb_build_object('inherit_option', false, 'set_option', false)
    ), present (oid) AS (
        -- These can act in this database: by connecting, as the owner of a function, or through a member.
        SELECT r.oid FROM pg_catalog.pg_roles AS r
        WHERE NOT r.rolsuper AND (has_database_privilege(r.oid, current_database(), 'CONNECT')
                                  OR r.oid IN (SELECT proowner FROM pg_catalog.pg_proc))
        UNION
        SELECT m.roleid FROM membership AS m JOIN present AS p ON p.oid = m.member
    )
    -- Only direct members are named, so a group stays a group, and its later members need no grant.
    SELECT coalesce(array_agg(quote_ident(r.rolname) ORDER BY r.rolname), '{}') INTO members
    FROM pg_catalog.pg_roles AS r
    WHERE was_used AND r.oid IN (SELECT oid FROM present) AND r.oid <> ALL (shared) AND r.oid <> outbox_owner
      AND r.oid IN (SELECT m.member FROM membership AS m, unnest(open_roles) AS open_role
                    WHERE CASE WHEN m.roleid = ANY (shared) THEN pg_has_role(m.roleid, open_role, 'USAGE') END);

    -- A shared role that was itself made a login, or a function's owner, must keep working. `outbox doctor` has a note for it.
    closed := ARRAY(SELECT r.oid FROM pg_catalog.pg_roles AS r
                    WHERE r.oid = ANY (open_roles) AND NOT (was_used AND (r.rolcanlogin OR r.oid IN (SELECT proowner FROM pg_catalog.pg_proc))));
    closing := format('REVOKE USAGE ON SCHEMA %s FROM %s', schema_name, array_to_string(closed, ', '));

    EXECUTE format('GRANT USAGE ON SCHEMA %s TO pg_database_owner', schema_name);
    FOREACH newcomer IN ARRAY members LOOP
        BEGIN
            EXECUTE format('GRANT USAGE ON SCHEMA %s TO %s', schema_name, newcomer);
        EXCEPTION WHEN undefined_object THEN
            members := array_remove(members, newcomer); -- A generated login has just been dropped.
        END;
    END LOOP;
    IF closed <> '{}' THEN
        EXECUTE closing;
    END IF;
    IF NOT has_schema_privilege(outbox_owner::oid, outbox_schema, 'USAGE') THEN
        EXECUTE format('GRANT USAGE ON SCHEMA %s TO %s', schema_name, outbox_owner); -- Many functions run with its rights.
    END IF;

    -- GRANT and REVOKE only warn a login that doesn't own the schema, and REVOKE leaves what another role has granted.
    IF EXISTS (SELECT FROM pg_catalog.pg_namespace AS n CROSS JOIN aclexplode(n.nspacl) AS a
               WHERE n.oid = outbox_schema AND a.privilege_type = 'USAGE' AND a.grantee = ANY (closed::oid[])) THEN
        RAISE insufficient_privilege USING MESSAGE = format(
            'this login may not revoke the USAGE of the shared roles. As the role that has granted it, run this, and migrate again: '
                || 'GRANT USAGE ON SCHEMA %s TO %s; %s',
            schema_name, array_to_string(ARRAY['pg_database_owner', outbox_owner::text] || members, ', '), closing);
    END IF;
    IF members <> '{}' THEN
        RAISE NOTICE 'besides its owners, the outbox now admits %', array_to_string(members, ', ')
            USING HINT = format('For a login of another team, run: REVOKE USAGE ON SCHEMA %s FROM that_login', schema_name);
    END IF;
END;
