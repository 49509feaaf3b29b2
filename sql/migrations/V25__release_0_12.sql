-- Upgrades the outbox from schema version 24 to 25. Run it as the owner of the schema, in a transaction or not.
-- Producers and consumers keep running, and so do relays and purges of 0.8.0 or later.
-- It reads the message table once, for an index. For a table over 100 MB, it stops and prints how to build that index beforehand.
DO $migration$
<<migration>>
DECLARE
    timeout_before  CONSTANT text := current_setting('lock_timeout');
    messages_before CONSTANT text := current_setting('client_min_messages');
    found_version   integer;
    outbox_schema   oid;
    outbox_owner    regrole;
    old_relations   oid[];
    old_functions   oid[];
    unused_views    regclass[];
    restore_options text[];
    has_index       boolean;
    statement       text;
    has_tables      boolean;
    locks_messages  boolean := true; -- True in a migration that changes their table, triggers or views.
-- begin sql/upgrade/names.sql
    -- The names that the outbox uses, by the first version that has them. `make schema` writes this list.
    own_names CONSTANT jsonb := '[
        [8, "function", ["character_problem", "check_message", "chosen_for", "enqueue", "header_name_problem"]],
        [8, "function", ["header_value_problem", "holds_row_id", "ids_of", "length_problem", "most_bytes"]],
        [8, "function", ["oldest_transaction", "receive", "record_run", "schema_version", "serves_since"]],
        [8, "index", ["audit_id_seq", "audit_pkey", "destination_pkey", "inbox_pkey", "message_age_idx"]],
        [8, "index", ["message_dead_idx", "message_fresh_idx", "message_group_idx", "message_held_idx", "message_id_seq"]],
        [8, "index", ["message_identity_idx", "message_pkey", "message_scheduled_idx", "message_suspect_idx", "run_id_seq"]],
        [8, "index", ["run_latest_idx", "run_pkey"]],
        [8, "table", ["audit", "backlog", "dead_letter", "destination", "inbox"]],
        [8, "table", ["message", "message_status", "run"]],
        [9, "function", ["discard_pending", "reroute"]],
        [11, "function", ["demand_audit", "next_ids"]],
        [11, "index", ["audit_acted_idx"]],
        [11, "trigger", ["message.message_audited"]],
        [12, "column", ["message.message_id_generated", "message.payload_bytes"]],
        [12, "trigger", ["message.message_deleted", "message.message_inserted", "message.message_updated"]],
        [13, "index", ["wake_pkey"]],
        [13, "table", ["wake"]],
        [16, "column", ["message.padding"]],
        [16, "function", ["broken_rule", "check_delete", "check_update", "complete_message", "refuse_row"]],
        [17, "column", ["destination.commit_order"]],
        [17, "function", ["bounds", "destination_key", "group_heads", "group_key", "id_in_turn"]],
        [17, "function", ["is_unlocked", "list_more_groups", "list_open_transactions", "lock_bookmark", "lock_destination"]],
        [17, "function", ["lock_groups", "move_bookmark", "note_late_message", "order_message", "prepare_bookmark"]],
        [17, "function", ["read_bookmark", "take_turn", "take_turns", "tighten_bounds", "try_first_turn"]],
        [17, "function", ["undo_block", "unpack_bounds", "wait_for_lock", "widen_bounds"]],
        [17, "index", ["late_below"]],
        [17, "table", ["late_message", "relay_bookmark"]],
        [17, "trigger", ["message.message_inserted_late", "message.message_ordered", "message.message_updated_late"]],
        [18, "function", ["cancel", "change_unclaimed", "encode_bytes", "encode_payloads", "enqueue_many"]],
        [18, "function", ["enqueue_strict", "enqueued_in_transaction", "has_other_type", "insert_message", "is_plain_message"]],
        [18, "function", ["message_id_for", "repeated_id", "reschedule", "shape_problem"]],
        [18, "table", ["fallback_text"]],
        [19, "column", ["destination.claim_check", "destination.target", "destination.target_seen_at", "message.erased_at", "message.first_due_at"]],
        [19, "column", ["message.replay_id", "message.sent_as"]],
        [19, "function", ["backdate", "cancel_replay", "enqueue_probe", "erase", "start_replay"]],
        [19, "function", ["step_replay"]],
        [19, "index", ["audit_erasure_idx", "audit_new_ids_idx"]],
        [19, "table", ["replay"]],
        [20, "column", ["destination.ordered_groups"]],
        [20, "function", ["check_caller", "check_schema", "do_cancel", "do_receive", "do_reschedule"]],
        [20, "function", ["drop_bookmark", "erase_keys", "erase_mentions", "erase_samples", "finish_erasure"]],
        [20, "function", ["group_text", "installed_version", "note_place", "record_identity", "record_place"]],
        [20, "function", ["record_purge", "refuse_source", "scans_are_slow", "unfinished_ids"]],
        [20, "index", ["audit_unfinished_idx"]],
        [20, "table", ["archive_upload", "bookmark_state", "identity", "identity_history", "identity_state"]],
        [20, "table", ["place"]],
        [20, "trigger", ["destination.destination_names_place", "run.run_names_place"]],
        [21, "column", ["place.stamp"]],
        [21, "trigger", ["message.message_counted", "message.message_marked"]],
        [22, "function", ["due_groups"]],
        [23, "column", ["inbox.expires_at"]],
        [23, "function", ["bound_groups", "do_purge_inbox", "do_receive_for", "first_bounds", "purge_inbox"]],
        [23, "function", ["receive_for"]],
        [24, "function", ["limit_time"]],
        [25, "column", ["audit.changed_ids", "destination.kept_stamp", "destination.kept_target", "destination.lacks_relay", "destination.refused_at"]],
        [25, "column", ["destination.refused_target", "message.enqueued_as", "message.enqueued_by"]],
        [25, "function", ["has_just_drawn", "is_same_target", "keep_targets", "known_id", "move_if_overtaken"]],
        [25, "function", ["target_account"]],
        [25, "index", ["audit_changed_idx", "audit_erased_messages_idx", "audit_without_ids_idx", "message_enqueued_as_idx"]],
        [25, "trigger", ["message.message_committed"]]
    ]';
-- end sql/upgrade/names.sql
BEGIN

PERFORM pg_advisory_xact_lock(x'006f7574626f7821'::bigint); -- The lock of `outbox migrate`.
-- Reading a table also refreshes this session's cache of functions, which may be outdated after the wait for that lock.
IF NOT EXISTS (SELECT FROM pg_catalog.pg_proc WHERE oid = to_regprocedure('outbox.schema_version()')) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'this SQL upgrades an outbox of version 24, but found no outbox',
        HINT = E'`outbox migrate -\-print-sql` prints the SQL for this database.';
END IF;
BEGIN
    found_version := outbox.schema_version();
EXCEPTION WHEN SQLSTATE 'OB003' THEN -- The schema was renamed or copied.
    found_version := outbox.installed_version();
    locks_messages := true;
    IF found_version >= 25 THEN
        RAISE;
    END IF;
END;
IF found_version >= 25 THEN
    EXIT migration;
ELSIF found_version < 24 THEN
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = format('this SQL upgrades an outbox of version 24, but found version %s', found_version),
        HINT = format(E'`outbox migrate -\-print-sql -\-from %s` prints the SQL for this database.', found_version);
END IF;
IF current_setting('transaction_timeout', true) IS NOT NULL THEN -- Since Postgres 17.
    SET LOCAL transaction_timeout = 0;
END IF;

-- begin sql/upgrade/obstacles.sql
-- Stops before anything changes if an object of the application has a name that the outbox is about to use. Some would be replaced or
-- taken over without an error. It needs the variables own_names and found_version, which is 0 for an install.
DECLARE
    own_schema     CONSTANT oid := to_regnamespace(quote_ident((parse_ident('outbox.message'))[1]));
    -- An upgrade needs these names on its way, and migration 25 gives them up. An install never uses them.
    passing_names  CONSTANT jsonb := '[[12, "function", ["finish_upgrade"]], [12, "table", ["message_with_payload", "payload"]]]';
    prepared_until integer;
    obstacles      text;
BEGIN
    -- A logical subscriber gets tables and columns ahead of its version, from migration 16 and from subscriber.sql.
    SELECT coalesce(max(CASE a.attname WHEN 'moved_by' THEN 19 ELSE 999 END), 0) INTO prepared_until
    FROM pg_catalog.pg_attribute AS a
    WHERE found_version >= 15
      AND (a.attrelid, a.attname) IN ((to_regclass('outbox.relay_bookmark'), 'moved_by'), (to_regclass('outbox.identity'), 'unsure_ids'));

    -- The kind `table` includes views and domains, and `index` includes sequences. Only the first has a type of the same name.
    WITH coming AS (
        SELECT entry ->> 1 AS kind, name::name, to_regclass(own_schema::regnamespace || '.' || split_part(name, '.', 1)) AS relation,
               split_part(name, '.', 2)::name AS part
        FROM jsonb_array_elements(CASE found_version WHEN 0 THEN own_names ELSE own_names || passing_names END) AS entry
        CROSS JOIN CAST(entry ->> 0 AS integer) AS since
        CROSS JOIN jsonb_array_elements_text(entry -> 2) AS name
        WHERE (found_version = 0 OR since > greatest(found_version, 8))
          AND NOT (entry ->> 1 = 'column' AND since <= prepared_until OR entry ->> 1 = 'table' AND since <= least(prepared_until, 20))
    ), taken (catalog, id, column_number) AS (
        SELECT 'pg_catalog.pg_class'::regclass::oid, relation::oid, 0 FROM coming WHERE kind IN ('table', 'index') AND relation IS NOT NULL
        UNION
        SELECT t.tableoid, t.oid, 0
        FROM coming JOIN pg_catalog.pg_type AS t ON (t.typnamespace, t.typname, t.typrelid, 'table') = (own_schema, name, 0, kind)
        UNION
        SELECT f.tableoid, f.oid, 0
        FROM coming JOIN pg_catalog.pg_proc AS f ON (f.pronamespace, f.proname, 'function') = (own_schema, name, kind)
        UNION
        SELECT t.tableoid, t.oid, 0
        FROM coming JOIN pg_catalog.pg_trigger AS t ON (t.tgrelid, t.tgname, 'trigger') = (relation, part, kind)
        UNION
        SELECT 'pg_catalog.pg_class'::regclass, a.attrelid, a.attnum
        FROM coming JOIN pg_catalog.pg_attribute AS a ON (a.attrelid, a.attname, 'column') = (relation, part, kind)
        WHERE name NOT IN ('message.enqueued_as', 'message.enqueued_by')
        UNION
        -- These two may be ours already. Then they have our comments (subscriber.sql, index_25.sql), or the first has its index.
        SELECT 'pg_catalog.pg_class'::regclass, a.attrelid, a.attnum
        FROM pg_catalog.pg_attribute AS a
        JOIN (VALUES ('enqueued_as', 'The id that the enqueue returned'), ('enqueued_by', 'The transaction that inserted it'))
            AS ours (name, comment) ON ours.name = a.attname
        WHERE found_version BETWEEN 1 AND 24 AND a.attrelid = to_regclass('outbox.message')
          AND starts_with(col_description(a.attrelid, a.attnum), ours.comment) IS NOT TRUE
          AND (ours.name = 'enqueued_by' OR to_regclass('outbox.message_enqueued_as_new') IS NULL)
        UNION
        -- An application may have added this column for its own cleanup. The one from subscriber.sql has our comment.
        SELECT 'pg_catalog.pg_class'::regclass, a.attrelid, a.attnum
        FROM pg_catalog.pg_attribute AS a
        WHERE found_version BETWEEN 1 AND 22 AND (a.attrelid, a.attname) = (to_regclass('outbox.inbox'), 'expires_at')
          AND col_description(a.attrelid, a.attnum) IS DISTINCT FROM 'When the row may be purged. NULL means never.'
        UNION
        -- Migration 16 drops this table, in which earlier releases kept their history.
        SELECT 'pg_catalog.pg_class'::regclass, a.attrelid, 0
        FROM pg_catalog.pg_attribute AS a
        WHERE found_version BETWEEN 1 AND 15 AND a.attrelid = to_regclass('outbox.migration_history') AND a.attnum > 0
          AND NOT a.attisdropped AND a.attname NOT IN ('version', 'name', 'applied_on', 'checksum')
    )
    SELECT string_agg(described, ', ' ORDER BY described) INTO obstacles
    FROM taken CROSS JOIN pg_describe_object(catalog, id, column_number) AS described;

    IF obstacles IS NOT NULL THEN
        RAISE duplicate_object USING MESSAGE = 'the outbox needs the names of these objects, so it has changed nothing: ' || obstacles,
            HINT = CASE WHEN found_version = 0 THEN 'Give the outbox a schema of its own with OUTBOX_SCHEMA, or rename them.'
                        ELSE 'Rename them or move them to another schema, and migrate again.' END;
    END IF;
END;
-- end sql/upgrade/obstacles.sql

has_index := EXISTS (SELECT FROM pg_catalog.pg_index WHERE indexrelid = to_regclass('outbox.message_enqueued_as_new') AND indisvalid);
IF NOT has_index AND pg_relation_size('outbox.message') > 100 * 1024 * 1024 THEN
    -- Many migration tools show no hint, so the statements are in the message.
    RAISE object_not_in_prerequisite_state USING MESSAGE = concat_ws(chr(10),
        'the message table is too large to index while producers wait. Run these statements one by one, outside a transaction, and migrate again:',
        'SET lock_timeout = 500;',
        'ALTER TABLE outbox.message ADD COLUMN IF NOT EXISTS enqueued_as bigint;',
        'SET lock_timeout = 0;',
        'DROP INDEX CONCURRENTLY IF EXISTS outbox.message_enqueued_as_new;',
        'CREATE INDEX CONCURRENTLY message_enqueued_as_new ON outbox.message (enqueued_as) WHERE enqueued_as IS NOT NULL;');
END IF;

SELECT relnamespace, relowner INTO outbox_schema, outbox_owner FROM pg_catalog.pg_class WHERE oid = 'outbox.message'::regclass;
old_relations := ARRAY(SELECT oid FROM pg_catalog.pg_class WHERE relnamespace = outbox_schema);
old_functions := ARRAY(SELECT oid FROM pg_catalog.pg_proc WHERE pronamespace = outbox_schema);

-- begin sql/upgrade/admit_25.sql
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
-- end sql/upgrade/admit_25.sql

-- The views message_with_payload and payload go, unless the application uses them. This reads every function, so it runs before the locks.
WITH old_views AS (
    SELECT oid, relname, relowner, relacl FROM pg_catalog.pg_class
    WHERE relnamespace = outbox_schema AND relkind = 'v' AND relname IN ('message_with_payload', 'payload')
), bodies AS MATERIALIZED (
    -- Postgres records no dependency for a body in quotes. Each body becomes lower-case text, without this schema's name.
    SELECT replace(lower(replace(f.prosrc, '"', '')), lower(replace(outbox_schema::regnamespace::text, '"', '')) || '.', ' ') AS body
    FROM pg_catalog.pg_proc AS f
    WHERE CASE WHEN f.proname = ANY (ARRAY(SELECT jsonb_array_elements_text(entry -> 2)::name FROM jsonb_array_elements(own_names) AS entry))
                    AND f.pronamespace IN (SELECT pronamespace FROM pg_catalog.pg_proc WHERE proname = 'serves_since')
               THEN false -- A function of this outbox or another.
               ELSE f.prosrc ILIKE '%payload%' END
)
SELECT ARRAY(
    SELECT v.oid FROM old_views AS v
    -- A DROP would take a trigger, a rule or a grant with it, and raise no error.
    WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = v.oid)
      AND NOT EXISTS (SELECT FROM pg_catalog.pg_rewrite WHERE ev_class = v.oid AND rulename <> '_RETURN')
      AND NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = v.oid AND cardinality(attacl) > 0)
      AND NOT EXISTS (SELECT FROM aclexplode(v.relacl) AS a
                      WHERE a.grantee <> v.relowner
                        AND NOT (a.privilege_type = 'SELECT' AND a.grantee::regrole::text IN ('outbox_relay', 'outbox_admin')))
      -- A body may name the view with this schema, with a placeholder of format(), or through its search_path. A variable of that name
      -- keeps the view too, which does no harm.
      AND NOT EXISTS (SELECT FROM bodies WHERE body ~ ('(%[0-9$]*[is][.]|[^.a-z0-9_])' || v.relname || E'\\M'))
) INTO unused_views;

-- A session that waits for the message table may hold a view or a table that this migration changes. The migration then lets it
-- through, and starts again.
FOR attempt IN 1..10 LOOP
BEGIN

has_tables := false;
-- A large audit is indexed before the messages are locked, so only operators wait for it. Its rows stay as they are.
IF pg_relation_size('outbox.audit') > 8 * 1024 * 1024 THEN
    SET LOCAL lock_timeout = '10s';
    SET LOCAL client_min_messages = warning;
    ALTER TABLE outbox.audit ADD COLUMN IF NOT EXISTS changed_ids int8multirange;
    CREATE INDEX IF NOT EXISTS audit_changed_idx ON outbox.audit USING gist (changed_ids) WHERE changed_ids IS NOT NULL;
    CREATE INDEX IF NOT EXISTS audit_without_ids_idx ON outbox.audit (acted_at) WHERE changed_ids IS NULL;
    CREATE INDEX IF NOT EXISTS audit_erased_messages_idx ON outbox.audit
        USING gin ((coalesce(selection -> 'messages', selection -> 'message_type', '[null]')) jsonb_path_ops) WITH (fastupdate = off)
        WHERE action = 'erase' AND n_messages = 0 AND num_nonnulls(selection -> 'message_group_sha256', selection -> 'correlation_id_sha256') = 0;
END IF;
IF locks_messages THEN
-- Relays skip moving the bookmark while another transaction has this lock.
SET LOCAL lock_timeout = '30s';
PERFORM pg_advisory_xact_lock(hashtextextended('bookmark', 'outbox.relay_bookmark'::regclass::oid::bigint));
-- begin sql/upgrade/lock.sql
-- Takes a migration's locks at the start of its transaction. Producers queue behind a lock that is waiting, so each try is short,
-- and they catch up between tries. After ten tries it fails with 55P03.
DO $lock$
BEGIN
    -- A tool may have enqueued earlier in this transaction, and Postgres alters no table whose triggers are still to fire.
    IF EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = 'outbox.message'::regclass AND tgname = 'message_committed' AND tgdeferrable) THEN
        SET CONSTRAINTS outbox.message_committed IMMEDIATE;
        SET CONSTRAINTS outbox.message_committed DEFERRED;
    END IF;
    FOR try IN 1..10 LOOP
        BEGIN
            -- This lock blocks no producer. Autovacuum gives way to it after deadlock_timeout.
            SET LOCAL lock_timeout = '3s';
            LOCK TABLE outbox.message, outbox.destination, outbox.audit IN SHARE UPDATE EXCLUSIVE MODE;
            SET LOCAL lock_timeout = '500ms';
            LOCK TABLE outbox.message IN ACCESS EXCLUSIVE MODE;
            SET LOCAL lock_timeout = '30ms';
            LOCK TABLE outbox.destination, outbox.audit, outbox.dead_letter IN ACCESS EXCLUSIVE MODE;
            RETURN;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            PERFORM pg_sleep(0.5);
        END;
    END LOOP;
    RAISE lock_not_available USING MESSAGE = 'another transaction keeps the outbox locked: wait for it to end, then migrate again',
        HINT = 'outbox status names the oldest open transaction.';
END
$lock$;
-- end sql/upgrade/lock.sql
END IF;

has_tables := true;
SET LOCAL lock_timeout = '100ms';
SET LOCAL client_min_messages = warning;

-- begin sql/upgrade/own_name.sql
-- In a schema that was renamed or copied, puts its own name into the texts that still name the original (sql/schema/guard.sql).
-- So a migration needs no copy of the functions that it doesn't change. It needs the locks of lock.sql, and the variables own_names and
-- outbox_schema.
<<own_name>>
DECLARE
    names      CONSTANT text[] := ARRAY(SELECT jsonb_array_elements_text(entry -> 2) FROM jsonb_array_elements(own_names) AS entry
                                        WHERE entry ->> 1 IN ('table', 'index', 'function'));
    functions  CONSTANT text[] := ARRAY(SELECT jsonb_array_elements_text(entry -> 2) FROM jsonb_array_elements(own_names) AS entry
                                        WHERE entry ->> 1 = 'function');
    own_prefix CONSTANT text := left('outbox.message', -length('message'));
    spelling   CONSTANT text := (SELECT substring(prosrc, '(?n)parse_ident[(]''([^'']*)[.]message''') FROM pg_catalog.pg_proc
                                 WHERE pronamespace = outbox_schema AND proname = 'check_schema');
    old_name   CONSTANT text := (parse_ident(spelling))[1];
    stale      text;
    definition text;
BEGIN
    EXIT own_name WHEN old_name = (parse_ident('outbox.message'))[1];

    -- Programs quote the name, and the files for psql don't. After a repair, a schema has both spellings.
    SELECT format(E'(?<![\\w."])(%s)[.](?=(%s)\\M)', string_agg(regexp_replace(name, E'[^\\w\\u0080-\\U0010FFFF]', E'\\\\\\&', 'g'), '|'),
                  array_to_string(names, '|'))
    INTO stale
    FROM unnest(ARRAY[spelling, '"' || replace(old_name, '"', '""') || '"', CASE WHEN old_name = 'outbox' THEN old_name END]) AS name;

    FOR definition IN
        SELECT pg_get_functiondef(f.oid) FROM pg_catalog.pg_proc AS f
        WHERE f.pronamespace = outbox_schema AND f.proname = ANY (functions) AND f.prokind = 'f'
        UNION ALL
        SELECT format('CREATE OR REPLACE VIEW %s AS %s', v.oid::regclass, pg_get_viewdef(v.oid)) FROM pg_catalog.pg_class AS v
        WHERE v.relnamespace = outbox_schema AND v.relname = 'bookmark_state'
    LOOP
        IF definition ~ stale THEN
            EXECUTE regexp_replace(definition, stale, replace(own_prefix, E'\\', E'\\\\'), 'g');
        END IF;
    END LOOP;

    -- As when the install repairs such a schema, the relays start without a bookmark.
    DELETE FROM outbox.relay_bookmark;
    DELETE FROM outbox.late_message;
    PERFORM setval(to_regclass('outbox.late_below'), 0);
END;
-- end sql/upgrade/own_name.sql

-- ---------------------------------------------------------------------------------------------------------
-- The changes

ALTER TABLE outbox.message ADD COLUMN IF NOT EXISTS enqueued_as bigint, ADD COLUMN IF NOT EXISTS enqueued_by bigint;
COMMENT ON COLUMN outbox.message.id IS 'Order of publication inside a message group. The commit may draw a new one: see enqueued_as. Not a cursor: a lower id can commit later.';
COMMENT ON COLUMN outbox.message.enqueued_as IS 'The id that the enqueue returned, if the commit drew a new one. Otherwise NULL.';
COMMENT ON COLUMN outbox.message.enqueued_by IS 'The transaction that inserted it, if its commit had to check the order of the group. Ignore it.';
COMMENT ON COLUMN outbox.destination.commit_order IS 'Whether transactions that enqueue to the same group take turns, so that no id changes at a commit. Set it with the command outbox commit-order.';
COMMENT ON COLUMN outbox.destination.ordered_groups IS 'The option ordered_groups, as a relay last had it in its settings. If it is false, a commit never draws new ids.';

IF NOT has_index THEN
    DROP INDEX IF EXISTS outbox.message_enqueued_as_new; -- An interrupted build has left it.
    CREATE INDEX message_enqueued_as_new ON outbox.message (enqueued_as) WHERE enqueued_as IS NOT NULL;
END IF;
ALTER INDEX outbox.message_enqueued_as_new RENAME TO message_enqueued_as_idx;
COMMENT ON INDEX outbox.message_enqueued_as_idx IS 'Finds a message by the id that its enqueue returned, after the commit drew a new one.';

ALTER TABLE outbox.audit ADD COLUMN IF NOT EXISTS changed_ids int8multirange;
CREATE INDEX IF NOT EXISTS audit_changed_idx ON outbox.audit USING gist (changed_ids) WHERE changed_ids IS NOT NULL;
CREATE INDEX IF NOT EXISTS audit_without_ids_idx ON outbox.audit (acted_at) WHERE changed_ids IS NULL;
COMMENT ON COLUMN outbox.audit.changed_ids IS 'The ids of the messages that it changed. For a discard, also those that their enqueues returned. NULL if they were not recorded.';
COMMENT ON INDEX outbox.audit_changed_idx IS 'Finds the operations that changed a message.';
COMMENT ON INDEX outbox.audit_without_ids_idx IS 'Finds the rest of a message''s history: replays, changes by hand, and those of earlier releases.';

-- Replacing a view or a function resets what users have set, such as security_invoker or a search_path.
restore_options := ARRAY(
    SELECT format('ALTER VIEW %s SET (%s)', oid::regclass, array_to_string(reloptions, ', '))
    FROM pg_catalog.pg_class
    WHERE relnamespace = outbox_schema AND relname IN ('message_status', 'dead_letter', 'backlog') AND reloptions IS NOT NULL
    UNION ALL
    SELECT format('ALTER FUNCTION %s SET %s', oid::regprocedure, replace(setting, '=""', '=' || quote_literal('')))
    FROM pg_catalog.pg_proc CROSS JOIN unnest(proconfig) AS setting
    WHERE pronamespace = outbox_schema AND proname IN ('enqueue', 'enqueue_strict', 'enqueue_many') AND starts_with(setting, 'search_path='));

-- begin sql/schema/views.sql message_status dead_letter backlog
CREATE OR REPLACE VIEW outbox.message_status AS
SELECT
    id,
    message_id,
    destination,
    message_type,
    message_group,
    CASE
        WHEN dispatched_at IS NOT NULL THEN 'dispatched'
        WHEN dead_at IS NOT NULL THEN 'dead'
        WHEN locked_until > now() THEN 'claimed'
        ELSE 'pending'
    END AS status,
    attempts,
    created_at,
    available_at,
    locked_until,
    claimed_by,
    dispatched_at,
    dead_at,
    dead_reason,
    last_error_code,
    last_error,
    correlation_id,
    enqueued_as
FROM outbox.message;
COMMENT ON VIEW outbox.message_status IS 'Where each message is: pending, claimed, dispatched or dead.';
CREATE OR REPLACE VIEW outbox.dead_letter AS
SELECT id, message_id, destination, message_type, message_group, attempts, created_at, first_failed_at, dead_at, dead_reason,
       last_error_code, last_error, correlation_id, traceparent, headers, content_type, payload, holds_group, enqueued_as,
       octet_length(payload) AS payload_bytes
FROM outbox.message
WHERE dead_at IS NOT NULL;
COMMENT ON VIEW outbox.dead_letter IS 'Dead messages with all their context, waiting for a person; those with holds_group keep the rest of their group waiting.';
CREATE OR REPLACE VIEW outbox.backlog AS
SELECT
    destination,
    count(*) FILTER (WHERE class = 'due') AS due,
    count(*) FILTER (WHERE class = 'retrying') AS retrying,
    count(*) FILTER (WHERE class = 'scheduled') AS scheduled,
    count(*) FILTER (WHERE class = 'claimed') AS claimed,
    count(*) FILTER (WHERE class = 'dead') AS dead,
    coalesce(extract(epoch FROM now() - min(due_since) FILTER (WHERE due_since <= now())), 0)::double precision
        AS oldest_due_seconds,
    EXISTS (
        SELECT FROM outbox.destination AS state
        WHERE state.name IN (kept.destination, '*')
          AND state.paused_at IS NOT NULL
    ) AS paused,
    EXISTS (
        SELECT FROM outbox.destination AS state
        WHERE state.name = kept.destination
          AND state.breaker_opened_at IS NOT NULL
    ) AS breaker_open,
    count(*) FILTER (WHERE class = 'held group') AS held_groups,
    count(*) FILTER (WHERE class = 'held') AS held
FROM (
    SELECT destination, CASE WHEN locked_until > now() THEN 'claimed' ELSE 'due' END AS class, created_at AS due_since
    FROM outbox.message
    WHERE message_group IS NULL AND available_at IS NULL AND dispatched_at IS NULL AND dead_at IS NULL
    UNION ALL
    SELECT destination,
           CASE
               WHEN locked_until > now() THEN 'claimed'
               WHEN available_at IS NULL OR available_at <= now() THEN 'due'
               WHEN first_failed_at IS NOT NULL THEN 'retrying'
               ELSE 'scheduled'
           END AS class,
           coalesce(first_failed_at, greatest(created_at, available_at)) AS due_since
    FROM outbox.message
    WHERE (message_group IS NOT NULL OR available_at IS NOT NULL) AND dispatched_at IS NULL AND dead_at IS NULL
    UNION ALL
    SELECT destination, 'dead' AS class, NULL AS due_since
    FROM outbox.message
    WHERE dead_at IS NOT NULL
    UNION ALL
    SELECT DISTINCT ON (destination, message_group) destination, 'held group' AS class, NULL::timestamptz AS due_since
    FROM outbox.message
    WHERE holds_group
    UNION ALL
    -- A group can have several dead messages. A count for each group would be costed so high that Postgres compiles the query.
    SELECT m.destination, 'held' AS class, NULL AS due_since
    FROM (SELECT destination, message_group, min(id) AS first_id FROM outbox.message WHERE holds_group GROUP BY 1, 2) AS holding
    JOIN outbox.message AS m ON m.destination = holding.destination AND m.message_group = holding.message_group AND m.id > holding.first_id
    WHERE m.dispatched_at IS NULL AND m.dead_at IS NULL
) AS kept
GROUP BY destination;
COMMENT ON VIEW outbox.backlog IS 'Per destination: messages due, waiting for a retry, scheduled, claimed and dead, for how many seconds the oldest has been due, whether it is paused or its breaker is open, the groups held by a dead message and the messages behind those.';
-- end sql/schema/views.sql

-- begin sql/schema/insert.sql known_id
CREATE OR REPLACE FUNCTION outbox.known_id(destination text, message_id uuid, message_type text) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    first_id bigint;
BEGIN
    -- EXECUTE, because a plan kept from when the table was empty would scan it.
    EXECUTE 'SELECT coalesce(enqueued_as, id) FROM outbox.message WHERE message_id = $1 AND destination = $2'
        INTO first_id USING message_id, destination;
    IF first_id IS NULL THEN -- The first row is invisible to this transaction, or has just been deleted.
        RAISE EXCEPTION 'message % was enqueued to % by a concurrent transaction', message_id, destination
            USING ERRCODE = 'serialization_failure', HINT = 'Run the transaction again.';
    END IF;

    IF outbox.has_other_type(destination, message_id, message_type) THEN
        RAISE SQLSTATE 'OB002' USING COLUMN = 'message_id',
            MESSAGE = format('not enqueued: message_id %s already names a message of another type than %s in %s',
                             message_id, to_json(message_type), to_json(destination)),
            HINT = 'Give each event its own message_id, or pass none.';
    END IF;
    RETURN first_id;
END
$function$;
COMMENT ON FUNCTION outbox.known_id IS 'Part of outbox.enqueue: the id that the first enqueue of this message id returned. It raises OB002 if the type differs.';
-- end sql/schema/insert.sql

-- begin sql/schema/enqueue.sql enqueue enqueue_strict message_id_for
CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload text, message_group text DEFAULT NULL, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
#variable_conflict use_column
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
    refusal CONSTANT text[] := CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.check_message(destination, message_type, payload, message_group, headers, available_at,
                             correlation_id, traceparent, coalesce(content_type, 'application/json'))
    END;
    enqueued_id bigint;
BEGIN
    IF refusal IS NOT NULL THEN
        RAISE EXCEPTION 'not enqueued: % %; allowed: %', refusal[1], refusal[2], refusal[3]
            USING ERRCODE = 'invalid_parameter_value', COLUMN = refusal[1], HINT = format('For example %s => %s', refusal[1], refusal[4]);
    END IF;
    IF message_id IS NULL THEN -- A generated id cannot conflict, and ON CONFLICT would cost a WAL record.
        INSERT INTO outbox.message AS m (destination, message_type, payload, message_group, message_id, headers, available_at,
                                         correlation_id, traceparent, tracestate, content_type)
        VALUES (destination, message_type, payload, message_group, NULL, coalesce(headers, '{}'), available_at,
                correlation_id, traceparent, tracestate, coalesce(content_type, 'application/json'))
        RETURNING m.id INTO STRICT enqueued_id;
        RETURN enqueued_id;
    END IF;

    INSERT INTO outbox.message AS m (destination, message_type, payload, message_group, message_id, headers, available_at,
                                     correlation_id, traceparent, tracestate, content_type)
    VALUES (destination, message_type, payload, message_group, message_id, coalesce(headers, '{}'), available_at,
            correlation_id, traceparent, tracestate, coalesce(content_type, 'application/json'))
    ON CONFLICT (message_id, destination) DO NOTHING
    RETURNING m.id INTO enqueued_id;
    IF enqueued_id IS NULL THEN
        RETURN outbox.known_id(destination, message_id, message_type);
    END IF;
    RETURN enqueued_id;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, text, text, uuid, jsonb, timestamptz, text, text, text, text) IS
    'Enqueues a message in the caller''s transaction and returns its id; refuses one that could never be sent. Called again with the same message id and destination, it returns the first id and inserts nothing. If the type differs, it raises the error OB002.';
CREATE OR REPLACE FUNCTION outbox.enqueue_strict(
    destination text, message_type text, payload text, message_group text DEFAULT NULL, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.enqueue(destination, message_type, payload, message_group, message_id, headers, available_at,
                       correlation_id, traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue_strict(text, text, text, text, uuid, jsonb, timestamptz, text, text, text, text) IS
    'Another name for outbox.enqueue.';
CREATE OR REPLACE FUNCTION outbox.enqueue_strict(
    destination text, message_type text, payload bytea, message_group text DEFAULT NULL, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
    encoded record;
BEGIN
    encoded := CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.encode_bytes(payload, headers, content_type)
    END;
    RETURN outbox.enqueue(destination, message_type, encoded.payload, message_group, message_id, encoded.headers, available_at,
                          correlation_id, traceparent, tracestate, encoded.content_type);
END
$function$;
COMMENT ON FUNCTION outbox.enqueue_strict(text, text, bytea, text, uuid, jsonb, timestamptz, text, text, text, text) IS
    'Another name for outbox.enqueue with a payload of bytes.';
CREATE OR REPLACE FUNCTION outbox.message_id_for(message_type text, key anycompatiblenonarray) RETURNS uuid
LANGUAGE plpgsql STABLE SET timezone = 'UTC'
AS $function$
DECLARE
    -- As for a message group, a JSON string loses its quotes, and a char(n) its padding.
    key_text CONSTANT text := CASE WHEN rtrim(to_jsonb(key) #>> '{}') = key::text THEN key::text ELSE to_jsonb(key) #>> '{}' END;
    hash     bytea := substr(sha256(convert_to(message_type || E'\n' || key_text, 'UTF8')), 1, 16);
BEGIN
    IF hash IS NULL THEN -- For a NULL, enqueue would draw a random id, and a retry would add the message again.
        RAISE invalid_parameter_value USING MESSAGE = 'no message id: the type or the key is NULL',
            HINT = $$For example message_id_for('order.placed.v1', 42)$$;
    END IF;
    hash := set_byte(hash, 6, (get_byte(hash, 6) & 15) | 128);
    hash := set_byte(hash, 8, (get_byte(hash, 8) & 63) | 128);
    RETURN encode(hash, 'hex')::uuid;
END
$function$;
COMMENT ON FUNCTION outbox.message_id_for IS 'A message id for the event of this type about this key. The key must name that one event. The same arguments always give the same id.';
-- end sql/schema/enqueue.sql

-- begin sql/schema/enqueue_many.sql enqueue_many
CREATE OR REPLACE FUNCTION outbox.enqueue_many(messages jsonb, is_strict boolean DEFAULT outbox.check_schema() IS NOT NULL) RETURNS bigint[]
LANGUAGE plpgsql
AS $function$
DECLARE
    witness          outbox.message[]; -- If this fails, run `outbox migrate`.
    problem          text;
    refusal          text[];
    refused_index    bigint;
    given            record;
    new_ids          bigint[];
    new_message_ids  uuid[];
    new_destinations text[];
    next_new         integer := 1;
    ids              bigint[] := '{}';
BEGIN
    -- jsonb_agg returns NULL for no rows.
    IF outbox.check_caller(CASE WHEN false THEN witness END) IS NULL AND (messages IS NULL OR messages = '[]') THEN
        RETURN ids;
    END IF;
    problem := outbox.shape_problem(messages);
    IF problem IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = 'not enqueued: ' || problem, COLUMN = 'messages',
            HINT = $$For example messages => '[{"destination": "orders", "message_type": "order.placed.v1", "payload": {"id": 42}}]'$$;
    END IF;
    IF jsonb_path_exists(messages, '$[*].payload_base64') THEN
        messages := outbox.encode_payloads(messages);
    END IF;

    SELECT m.ordinality - 1, checked.refusal INTO refused_index, refusal
    FROM jsonb_populate_recordset(NULL::outbox.message, messages) WITH ORDINALITY AS m
    CROSS JOIN outbox.check_message(m.destination, m.message_type, m.payload, m.message_group, m.headers, m.available_at,
                                    m.correlation_id, m.traceparent, coalesce(m.content_type, 'application/json')) AS checked (refusal)
    WHERE checked.refusal IS NOT NULL
    LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION 'not enqueued: messages[%].% %; allowed: %', refused_index, refusal[1], refusal[2], refusal[3]
            USING ERRCODE = 'invalid_parameter_value', COLUMN = refusal[1], HINT = format('For example %s => %s', refusal[1], refusal[4]);
    END IF;

    PERFORM outbox.lock_groups(array_agg(m.destination), array_agg(m.message_group), false)
    FROM jsonb_to_recordset(messages) AS m (destination text, message_group text)
    WHERE m.message_group IS NOT NULL;

    -- Rows are inserted in the order given, so their ids ascend in that order.
    WITH inserted AS (
        INSERT INTO outbox.message AS m (destination, message_type, payload, message_group, message_id, headers, available_at,
                                         correlation_id, traceparent, tracestate, content_type)
        SELECT destination, message_type, payload, message_group, message_id, coalesce(headers, '{}'), available_at,
               correlation_id, traceparent, tracestate, coalesce(content_type, 'application/json')
        FROM jsonb_populate_recordset(NULL::outbox.message, messages)
        ON CONFLICT (message_id, destination) DO NOTHING
        RETURNING m.id, m.message_id, m.destination
    )
    SELECT array_agg(id), array_agg(message_id), array_agg(destination) INTO new_ids, new_message_ids, new_destinations
    FROM (SELECT * FROM inserted ORDER BY id) AS in_order;
    IF cardinality(new_ids) = jsonb_array_length(messages) THEN
        RETURN new_ids;
    END IF;

    -- Some message ids were known. Each message is either the next new row, or a repeat.
    FOR given IN SELECT * FROM jsonb_to_recordset(messages) AS m (destination text, message_id uuid, message_type text) LOOP
        IF nullif(given.message_id, '00000000-0000-0000-0000-000000000000') IS NULL
           OR (given.message_id = new_message_ids[next_new] AND given.destination = new_destinations[next_new])
        THEN
            ids := array_append(ids, new_ids[next_new]);
            next_new := next_new + 1;
        ELSE
            ids := array_append(ids, outbox.known_id(given.destination, given.message_id, given.message_type));
        END IF;
    END LOOP;
    RETURN ids;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue_many IS 'Enqueues a JSON array of objects whose keys are the arguments of outbox.enqueue, and returns their ids in that order. Bytes go in payload_base64. With commit order, it locks the groups first. is_strict has no effect.';
-- end sql/schema/enqueue_many.sql

-- begin sql/schema/compatibility.sql insert_message repeated_id
CREATE OR REPLACE FUNCTION outbox.insert_message(
    destination text, message_type text, payload text, message_group text, message_id uuid, headers jsonb, available_at timestamptz,
    correlation_id text, traceparent text, tracestate text, content_type text, is_strict boolean
) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.enqueue(destination, message_type, payload, message_group, message_id, headers, available_at,
                          correlation_id, traceparent, tracestate, content_type)
$function$;
COMMENT ON FUNCTION outbox.insert_message IS 'Kept for the enqueue of schema version 24. It calls outbox.enqueue.';
CREATE OR REPLACE FUNCTION outbox.repeated_id(destination text, message_id uuid, message_type text, is_strict boolean) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.known_id(destination, message_id, message_type)
$function$;
COMMENT ON FUNCTION outbox.repeated_id IS 'Kept for the enqueue of schema version 24. It calls outbox.known_id.';
-- end sql/schema/compatibility.sql

-- begin sql/schema/commit_order.sql order_message
CREATE OR REPLACE FUNCTION outbox.order_message() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    takes_turns boolean; -- False if the destination has no order, and NULL in the usual case.
BEGIN
    IF TG_TABLE_SCHEMA <> (parse_ident('outbox.message'))[1] THEN
        EXECUTE format('SELECT %I.check_schema()', TG_TABLE_SCHEMA);
    END IF;
    -- Relays record ordered_groups only hourly, so it may be left from one with another target. Each poll updates kept_target.
    SELECT state.commit_order INTO takes_turns
    FROM outbox.destination AS state
    WHERE state.name = NEW.destination
      AND (state.commit_order OR NOT (state.ordered_groups OR coalesce(state.kept_target LIKE '%.fifo', false)));

    -- A subscription's rows are in order already. So are a replay's copies, and producers must not wait for those.
    -- enqueued_by makes the commit check the row (overtaken.sql). An id that the statement gave stays, as in a restore.
    NEW.enqueued_by := CASE
        WHEN takes_turns IS NULL AND NEW.replay_id IS NULL AND current_setting('session_replication_role') <> 'replica'
             AND current_setting('transaction_isolation') LIKE 'read %'
             AND (NEW.id = pg_sequence_last_value('outbox.message_id_seq') OR outbox.has_just_drawn(NEW.id))
        THEN pg_current_xact_id()::text::bigint
    END;
    IF takes_turns IS NOT TRUE THEN
        RETURN NEW;
    ELSIF NEW.replay_id IS NOT NULL OR current_setting('session_replication_role') = 'replica' THEN
        RETURN NEW;
    END IF;
    LOOP
        BEGIN
            IF NOT outbox.try_first_turn(NEW.destination, NEW.message_group) THEN
                PERFORM outbox.take_turn(NEW.destination, NEW.message_group);
            END IF;
            NEW.id := outbox.id_in_turn(NEW.id);
            RETURN NEW;
        EXCEPTION
            WHEN SQLSTATE 'OB001' THEN -- The gate is closed.
                PERFORM outbox.wait_for_lock(~outbox.destination_key(NEW.destination));
            WHEN object_not_in_prerequisite_state THEN
                IF SQLSTATE <> '55000' THEN -- The condition matches its whole class, which includes a lock timeout.
                    RAISE;
                END IF;
                RETURN NEW; -- The session has drawn no id, so the statement gave this one.
        END;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.order_message IS 'Before the INSERT of a message in an ordered group, marks it for outbox.move_if_overtaken. With commit order, it instead waits for the group''s turn, and draws the id again if it is no longer the latest.';
-- end sql/schema/commit_order.sql

-- begin sql/schema/overtaken.sql
-- A group is sent in the order of its commits.
--
-- The relay sends a group in order of id, and an id is drawn at the INSERT. So a transaction is *overtaken* if another one commits a
-- higher id in the same group first. It then draws new ids for its messages of that group, during its COMMIT. It still holds its own
-- locks then, and takes no other. So of two transactions that change the same row, the second always sees the first one's messages.
--
-- outbox.order_message marks the rows to check, with enqueued_by. It marks none under REPEATABLE READ or SERIALIZABLE. The check could
-- see no later commit there, and Postgres itself refuses the second writer of a row.

CREATE OR REPLACE FUNCTION outbox.has_just_drawn(id bigint) RETURNS boolean
LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN id = currval('outbox.message_id_seq');
EXCEPTION WHEN object_not_in_prerequisite_state THEN -- The session has drawn no id.
    RETURN false;
END
$function$;
COMMENT ON FUNCTION outbox.has_just_drawn IS 'Part of outbox.order_message: whether this is the latest id that the session has drawn.';

-- Each row looks only at the next one of its group, so a large transaction costs the same for each message.
CREATE OR REPLACE FUNCTION outbox.move_if_overtaken() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    few_ids  CONSTANT integer := 32;
    n_later  CONSTANT bigint := pg_sequence_last_value('outbox.message_id_seq') - NEW.id;
    next_by  bigint;
    setting  text;
    first_id bigint;
    own_id   bigint;
BEGIN
    -- outbox.order_message has checked the schema for this row.
    IF n_later = 0 THEN -- Nobody has enqueued since.
        RETURN NULL;
    ELSIF n_later > few_ids THEN
        -- The search for a row that has moved or was cancelled would pass the old index entries of all the others like it.
        -- Passing a few costs less than this lookup.
        IF NOT EXISTS (SELECT FROM outbox.message AS m WHERE m.id = NEW.id) THEN
            RETURN NULL;
        END IF;
    END IF;

    -- An equality on the group would let the planner walk the primary key.
    SELECT m.enqueued_by INTO next_by
    FROM outbox.message AS m
    WHERE m.destination = NEW.destination AND (m.message_group, m.id) > (NEW.message_group, NEW.id) AND m.message_group <= NEW.message_group
      AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
    ORDER BY m.message_group, m.id
    LIMIT 1;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;

    -- The triggers fire in order of id, so this setting is a lower bound of the rows that may have to move.
    setting := 'outbox_locks.first_id_' || TG_RELID;
    first_id := set_config(setting, least(NEW.id, nullif(current_setting(setting, true), '')::bigint)::text, true);
    IF next_by = NEW.enqueued_by THEN -- That row's trigger is still to come.
        RETURN NULL;
    ELSIF NOT EXISTS (SELECT FROM outbox.message AS m WHERE m.id = NEW.id) THEN -- It has moved already, or was cancelled.
        RETURN NULL;
    ELSIF EXISTS (
        -- No message may pass a later one of its own transaction that has no mark, such as one with a given id. A visible row whose
        -- transaction is in progress is our own. xmin has only 32 bits, so its full number is counted from this transaction's.
        SELECT FROM (
            SELECT m.enqueued_by, age(m.xmin) AS age
            FROM outbox.message AS m
            WHERE m.destination = NEW.destination AND (m.message_group, m.id) > (NEW.message_group, NEW.id) AND m.message_group <= NEW.message_group
              AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
            ORDER BY m.message_group, m.id
            OFFSET 0
        ) AS later
        WHERE CASE WHEN later.enqueued_by IS NULL AND later.age <= 0
                   THEN pg_xact_status((NEW.enqueued_by - later.age)::text::xid8) = 'in progress' END
    ) THEN
        RETURN NULL;
    END IF;

    FOR own_id IN
        SELECT m.id
        FROM outbox.message AS m
        WHERE m.destination = NEW.destination AND (m.message_group, m.id) >= (NEW.message_group, first_id) AND m.message_group <= NEW.message_group
          AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group) AND m.enqueued_by = NEW.enqueued_by
        ORDER BY m.message_group, m.id
    LOOP
        UPDATE outbox.message AS m SET id = DEFAULT, enqueued_as = coalesce(m.enqueued_as, m.id) WHERE m.id = own_id;
    END LOOP;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.move_if_overtaken IS 'At COMMIT, gives this transaction''s messages of a group new ids, if another transaction has committed a higher one there.';

DROP TRIGGER IF EXISTS message_committed ON outbox.message;
CREATE CONSTRAINT TRIGGER message_committed AFTER INSERT ON outbox.message DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
    WHEN (NEW.enqueued_by IS NOT NULL)
    EXECUTE FUNCTION outbox.move_if_overtaken();
ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_committed;
-- end sql/schema/overtaken.sql

-- begin sql/schema/cancel.sql cancel reschedule
CREATE OR REPLACE FUNCTION outbox.cancel(id bigint) RETURNS text
LANGUAGE sql SET enable_seqscan = off
RETURN CASE WHEN outbox.check_schema() IS NULL THEN
    coalesce((SELECT outbox.change_unclaimed(m.id, m.message_id, true, NULL) AS outcome
              FROM outbox.message AS m
              WHERE m.id = cancel.id),
             (SELECT outbox.change_unclaimed(m.id, m.message_id, true, NULL) AS outcome
              FROM outbox.message AS m
              WHERE m.enqueued_as = cancel.id), 'not_found')
END;
COMMENT ON FUNCTION outbox.cancel(bigint) IS
    'Deletes the message with the id that outbox.enqueue returned, unless a relay has ever claimed it. Returns cancelled, too_late or not_found.';
CREATE OR REPLACE FUNCTION outbox.cancel(destination text, message_id uuid) RETURNS text
LANGUAGE sql
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_cancel(destination, message_id) END;
COMMENT ON FUNCTION outbox.cancel(text, uuid) IS 'outbox.cancel for a destination and a message id.';
CREATE OR REPLACE FUNCTION outbox.reschedule(id bigint, available_at timestamptz) RETURNS text
LANGUAGE sql SET enable_seqscan = off
RETURN CASE WHEN outbox.check_schema() IS NULL THEN
    coalesce((SELECT outbox.change_unclaimed(m.id, m.message_id, false, reschedule.available_at) AS outcome
              FROM outbox.message AS m
              WHERE m.id = reschedule.id),
             (SELECT outbox.change_unclaimed(m.id, m.message_id, false, reschedule.available_at) AS outcome
              FROM outbox.message AS m
              WHERE m.enqueued_as = reschedule.id), 'not_found')
END;
COMMENT ON FUNCTION outbox.reschedule(bigint, timestamptz) IS
    'Sets the earliest time to send a message, unless a relay has ever claimed it. NULL or a past time means now. Returns rescheduled, too_late or not_found.';
CREATE OR REPLACE FUNCTION outbox.reschedule(destination text, message_id uuid, available_at timestamptz) RETURNS text
LANGUAGE sql
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_reschedule(destination, message_id, available_at) END;
COMMENT ON FUNCTION outbox.reschedule(text, uuid, timestamptz) IS 'outbox.reschedule for a destination and a message id.';
-- end sql/schema/cancel.sql

-- begin sql/schema/backdate.sql backdate
CREATE OR REPLACE FUNCTION outbox.backdate(ids bigint[], created_ats timestamptz[]) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
AS $function$
    UPDATE outbox.message AS m
    SET created_at = created_ats[array_position(ids, coalesce(m.enqueued_as, m.id))], available_at = greatest(m.available_at, now())
    WHERE m.id = ANY (ids || ARRAY(SELECT moved.id FROM outbox.message AS moved WHERE moved.enqueued_as = ANY (ids)))
      AND m.created_at = now() -- The current transaction has enqueued it.
      AND m.claimed_by IS NULL
      AND created_ats[array_position(ids, coalesce(m.enqueued_as, m.id))] BETWEEN timestamptz 'epoch' AND now()
$function$;
COMMENT ON FUNCTION outbox.backdate IS 'Gives messages that the current transaction has enqueued an earlier created_at. Their age still counts from now. It ignores other messages, and times in the future or before 1970.';
-- end sql/schema/backdate.sql

-- begin sql/schema/operators.sql discard_pending reroute
CREATE OR REPLACE FUNCTION outbox.discard_pending(ids bigint[], with_tried boolean, actor text, selection jsonb, reason text) RETURNS bigint
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    WITH locked AS MATERIALIZED (
        SELECT m.id
        FROM outbox.message AS m
        WHERE m.id = ANY (discard_pending.ids)
          AND CASE
              WHEN m.dead_at IS NOT NULL OR m.dispatched_at IS NOT NULL THEN false
              WHEN discard_pending.with_tried THEN m.locked_until IS NULL OR m.locked_until <= now()
              ELSE m.attempts = 0 AND m.first_failed_at IS NULL
          END
        FOR UPDATE OF m SKIP LOCKED
    ),
    discarded AS (
        DELETE FROM outbox.message AS m
        WHERE m.id = ANY (ARRAY(SELECT id FROM locked))
        RETURNING m.id, m.enqueued_as, m.message_id
    ),
    counted AS (
        SELECT count(*) AS n_messages,
               jsonb_object_agg(id, message_id)
                   || coalesce(jsonb_object_agg(enqueued_as, message_id) FILTER (WHERE enqueued_as IS NOT NULL), '{}') AS message_ids,
               range_agg(int8range(id, id, '[]'))
                   + coalesce(range_agg(int8range(enqueued_as, enqueued_as, '[]')) FILTER (WHERE enqueued_as IS NOT NULL), '{}') AS changed_ids
        FROM discarded
    ),
    audited AS (
        INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details, changed_ids)
        SELECT discard_pending.actor, 'discard', discard_pending.selection, n_messages, discard_pending.reason, message_ids, changed_ids
        FROM counted
        WHERE n_messages > 0
    )
    SELECT n_messages FROM counted
$function$;
COMMENT ON FUNCTION outbox.discard_pending IS 'Deletes pending messages for good, and writes that down. Returns how many.';
CREATE OR REPLACE FUNCTION outbox.reroute(
    ids bigint[], destination text, dead_until timestamptz, with_tried boolean, actor text, selection jsonb, reason text,
    OUT n_rerouted bigint, OUT n_there bigint
) RETURNS record
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    WITH locked AS MATERIALIZED (
        SELECT m.id, m.message_id, m.destination, m.message_group
        FROM outbox.message AS m
        WHERE m.id = ANY (reroute.ids)
          AND m.destination <> reroute.destination
          AND CASE
              WHEN reroute.dead_until IS NOT NULL THEN m.dead_at <= reroute.dead_until AND m.erased_at IS NULL
              WHEN m.dead_at IS NOT NULL OR m.dispatched_at IS NOT NULL THEN false
              WHEN reroute.with_tried THEN m.locked_until IS NULL OR m.locked_until <= now()
              ELSE m.attempts = 0 AND m.first_failed_at IS NULL
          END
        FOR UPDATE OF m SKIP LOCKED
    ),
    there AS MATERIALIZED (
        SELECT locked.id
        FROM locked
        JOIN outbox.message AS m ON m.message_id = locked.message_id
        WHERE m.destination = reroute.destination
    ),
    movable AS MATERIALIZED (
        SELECT * FROM locked WHERE id NOT IN (SELECT id FROM there)
    ),
    -- Each group's unfinished messages, up to the first that cannot move now. One that the destination already has never
    -- moves and blocks nothing, even if it was in an earlier batch.
    unbroken AS MATERIALIZED (
        SELECT head.id
        FROM (
            SELECT destination, message_group, count(*) AS n_messages
            FROM movable
            WHERE message_group IS NOT NULL
              AND reroute.dead_until IS NULL
            GROUP BY destination, message_group
        ) AS of_group
        CROSS JOIN LATERAL (
            SELECT first.id, bool_and(first.id IN (SELECT id FROM movable)) OVER (ORDER BY first.id) AS is_unbroken
            FROM (
                SELECT m.id, m.message_group
                FROM outbox.message AS m
                WHERE m.destination >= of_group.destination
                  AND m.destination <= of_group.destination
                  AND m.message_group >= of_group.message_group
                  AND m.dispatched_at IS NULL
                  AND (m.dead_at IS NULL OR m.holds_group)
                  AND (m.id IN (SELECT id FROM movable) OR NOT EXISTS (
                      SELECT FROM outbox.message AS copy
                      WHERE copy.message_id = m.message_id AND copy.destination = reroute.destination
                      OFFSET 0 -- Keeps it a lookup in the index.
                  ))
                ORDER BY m.destination, m.message_group, m.id
                LIMIT of_group.n_messages
            ) AS first
            WHERE first.message_group = of_group.message_group
        ) AS head
        WHERE head.is_unbroken
    ),
    rerouted AS (
        UPDATE outbox.message AS m
        SET destination = reroute.destination,
            attempts = 0,
            lost_claims = 0,
            locked_until = NULL,
            claim_token = NULL
        FROM movable
        WHERE m.id = movable.id
          AND (movable.message_group IS NULL
               OR reroute.dead_until IS NOT NULL
               OR movable.id IN (SELECT id FROM unbroken))
        RETURNING m.id, movable.destination AS old_destination
    ),
    counted AS (
        SELECT count(*) AS n_messages, jsonb_object_agg(id, old_destination) AS old_destinations, range_agg(int8range(id, id, '[]')) AS changed_ids
        FROM rerouted
    ),
    audited AS (
        INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details, changed_ids)
        SELECT reroute.actor, 'reroute', reroute.selection, n_messages, reroute.reason, old_destinations, changed_ids
        FROM counted
        WHERE n_messages > 0
    )
    SELECT n_messages, (SELECT count(*) FROM there)
    FROM counted
$function$;
COMMENT ON FUNCTION outbox.reroute IS 'Sends messages to another destination, and writes that down: the dead ones that died until then, which stay dead, or the pending ones if dead_until is NULL. Returns how many, and how many stay because that destination has their message id already.';
-- end sql/schema/operators.sql

-- begin sql/schema/erase.sql erase finish_erasure
CREATE OR REPLACE FUNCTION outbox.erase(ids bigint[], actor text, selection jsonb, reason text) RETURNS bigint[]
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    erased_ids  bigint[];
    message_ids jsonb;
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('erase', 'outbox.replay'::regclass::oid::bigint)); -- See outbox.step_replay.
    WITH erased AS (
        UPDATE outbox.message AS m
        SET erased_at = now(), payload = '', payload_bytes = 0, padding = NULL, headers = '{}', last_error = NULL,
            last_error_code = CASE WHEN m.dead_at IS NULL THEN m.last_error_code ELSE 'erased' END
        WHERE m.id = ANY (ids) AND m.erased_at IS NULL AND coalesce(m.dispatched_at, m.dead_at) IS NOT NULL
        RETURNING m.id, coalesce(m.sent_as, m.message_id) AS message_id
    )
    SELECT coalesce(array_agg(id), '{}'), coalesce(jsonb_object_agg(id, message_id), '{}') INTO erased_ids, message_ids FROM erased;
    -- The ids name the large bodies. So a later erasure can still delete those after the purge has deleted the rows.
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details, changed_ids)
    VALUES (actor, 'erase', selection, cardinality(erased_ids), reason, message_ids,
            (SELECT coalesce(range_agg(int8range(id, id, '[]')), '{}') FROM unnest(erased_ids) AS id));
    RETURN erased_ids;
END
$function$;
COMMENT ON FUNCTION outbox.erase IS 'Removes the payloads and headers of the dispatched and dead messages among these, with an audit row. Returns the ids of those that it changed.';
CREATE OR REPLACE FUNCTION outbox.finish_erasure(operation uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    UPDATE outbox.audit AS a SET selection = a.selection - 'unfinished'
    FROM (
        SELECT o.id, o.selection, o.selection - '{operation,unfinished,is_destination_unknown,ids,message_id,messages,message_type,since_ms,until_ms}'::text[] AS exact
        FROM outbox.audit AS o
        WHERE o.action = 'erase' AND o.selection -> 'unfinished' IS NOT NULL AND o.selection ->> 'operation' = operation::text
        ORDER BY o.id
        LIMIT 1
    ) AS finished
    WHERE a.action = 'erase' AND a.selection -> 'unfinished' IS NOT NULL AND a.selection @> finished.exact
      AND (a.id < finished.id OR a.selection ->> 'operation' = operation::text)
      AND (finished.selection -> 'message_type' IS NULL OR finished.selection -> 'message_type' @> (a.selection -> 'message_type'))
      AND (finished.selection -> 'since_ms' IS NULL OR finished.selection -> 'since_ms' <= a.selection -> 'since_ms')
      AND (finished.selection -> 'until_ms' IS NULL OR finished.selection -> 'until_ms' >= a.selection -> 'until_ms')
      AND (finished.selection -> 'messages' IS NULL OR a.selection -> 'messages' IS NOT NULL AND NOT EXISTS (
          SELECT FROM jsonb_array_elements(a.selection -> 'messages') AS named
          WHERE named - 'destination' NOT IN (SELECT jsonb_array_elements(finished.selection -> 'messages') - 'destination')
            AND named || '{"id": null, "destination": null, "is_copy": false}' NOT IN (SELECT jsonb_array_elements(finished.selection -> 'messages'))
      ));
END
$function$;
COMMENT ON FUNCTION outbox.finish_erasure IS 'Records that this erasure has left nothing behind. That also finishes the earlier erasures that it covers.';
-- end sql/schema/erase.sql

-- begin sql/schema/replay.sql step_replay
CREATE OR REPLACE FUNCTION outbox.step_replay(
    replay_id bigint, from_position bigint, to_position bigint, is_last boolean, rate integer, ids bigint[], lines jsonb, still_unsent bigint[]
) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    most_saved  CONSTANT interval := '500 milliseconds'; -- A replay that had to wait does not catch up in a burst.
    selection   jsonb;
    terms       jsonb[];
    erasure_ids bigint[];
    copies      bigint[];
BEGIN
    -- An erasure writes its first audit row under this lock, before it searches. So it sees this step's copies, or this step sees that row.
    PERFORM pg_advisory_xact_lock_shared(hashtextextended('erase', 'outbox.replay'::regclass::oid::bigint));
    SELECT r.plan -> 'selection' INTO selection
    FROM outbox.replay AS r
    WHERE r.id = replay_id AND r.position = from_position AND r.ended_at IS NULL
    FOR UPDATE;
    IF NOT FOUND THEN
        RETURN false;
    END IF;

    -- The erasures without a group or correlation id that name one of these message ids or types, or only times.
    terms := ARRAY(
        SELECT DISTINCT unnest(ARRAY[jsonb_build_array(jsonb_build_object('message_id', o.message_id)), jsonb_build_array(o.message_type), '[null]'])
        FROM (
            SELECT m.message_id, m.message_type FROM outbox.message AS m WHERE m.id = ANY (ids)
            UNION ALL
            SELECT message_id, message_type FROM jsonb_to_recordset(lines) AS line (message_id uuid, message_type text)
        ) AS o
    );
    SET LOCAL enable_bitmapscan = on; -- A GIN index has no other scan.
    erasure_ids := ARRAY(
        SELECT found.id
        FROM unnest(terms) AS term
        CROSS JOIN LATERAL (
            SELECT a.id
            FROM outbox.audit AS a
            WHERE a.action = 'erase' AND a.n_messages = 0 AND a.selection -> 'operation' IS NOT NULL
              AND num_nonnulls(a.selection -> 'message_group_sha256', a.selection -> 'correlation_id_sha256') = 0
              AND coalesce(a.selection -> 'messages', a.selection -> 'message_type', '[null]') @> term
            OFFSET 0 -- With ANY (terms), Postgres would compare each row that it finds with every term again.
        ) AS found
    );
    SET LOCAL enable_bitmapscan = off;

    WITH original AS (
        SELECT m.id, m.message_id, m.created_at, m.destination, m.message_group, m.message_type, m.content_type, m.correlation_id,
               m.traceparent, m.tracestate, m.headers, m.payload
        FROM outbox.message AS m
        WHERE m.id = ANY (ids) AND m.dispatched_at IS NOT NULL AND m.erased_at IS NULL
        UNION ALL
        SELECT id, message_id, created_at, destination, message_group, message_type, content_type, correlation_id,
               traceparent, tracestate, headers::jsonb, payload
        FROM jsonb_to_recordset(lines) AS line (
            id bigint, message_id uuid, created_at timestamptz, destination text, message_group text, message_type text, content_type text,
            correlation_id text, traceparent text, tracestate text, headers text, payload text
        )
    ),
    -- An erasure may not have reached the original yet, and the archive may have been read before it.
    erasure AS MATERIALIZED (
        SELECT a.acted_at, a.selection -> 'messages' AS messages, a.selection -> 'message_type' AS types,
               a.selection ->> 'destination' AS destination,
               a.selection ->> 'message_group_sha256' AS group_digest, a.selection ->> 'correlation_id_sha256' AS correlation_digest,
               period.starts_at, period.ends_before
        FROM (
            SELECT a.acted_at, a.selection FROM outbox.audit AS a WHERE a.id = ANY (erasure_ids)
            UNION ALL
            SELECT a.acted_at, a.selection
            FROM outbox.audit AS a
            WHERE a.action = 'erase'
              AND coalesce(a.selection ->> 'message_group_sha256', a.selection ->> 'correlation_id_sha256') = ANY (ARRAY(
                  SELECT encode(sha256(convert_to(unnest(ARRAY[message_group, correlation_id]), 'UTF8')), 'hex') FROM original
              ))
            OFFSET 0 -- Keeps the planner from walking the audit by time.
        ) AS a
        CROSS JOIN LATERAL (
            SELECT timestamptz 'epoch' + (a.selection ->> 'since_ms')::bigint * interval '1 millisecond' AS starts_at,
                   timestamptz 'epoch' + ((a.selection ->> 'until_ms')::bigint + 1) * interval '1 millisecond' AS ends_before
        ) AS period
        -- Each original is compared with each of these erasures, so those of other times are left out first.
        WHERE least(a.acted_at, period.ends_before) >= (SELECT min(created_at) FROM original)
          AND coalesce(period.starts_at, '-infinity') <= (SELECT max(created_at) FROM original)
          -- An erasure by id lists its messages in its first row, but not in those of its batches.
          AND (a.selection -> 'messages' IS NOT NULL OR num_nonnulls(a.selection -> 'ids', a.selection -> 'message_id') = 0)
    ),
    -- A copy keeps created_at, which is the event's time. Its age counts from available_at.
    copy AS (
        INSERT INTO outbox.message (replay_id, sent_as, destination, available_at, created_at, message_group, message_type, content_type,
                                    correlation_id, traceparent, tracestate, headers, payload)
        SELECT step_replay.replay_id, CASE WHEN selection ->> 'ids' = 'same' THEN o.message_id END, coalesce(selection ->> 'to', o.destination),
               now(), least(o.created_at, now()), o.message_group, o.message_type, o.content_type,
               o.correlation_id, o.traceparent, o.tracestate, o.headers, o.payload
        FROM original AS o
        CROSS JOIN LATERAL (
            SELECT encode(sha256(convert_to(o.message_group, 'UTF8')), 'hex') AS group_digest,
                   encode(sha256(convert_to(o.correlation_id, 'UTF8')), 'hex') AS correlation_digest,
                   jsonb_build_array(jsonb_build_object('message_id', o.message_id, 'destination', NULL)) AS by_message_id,
                   jsonb_build_array(jsonb_build_object('message_id', o.message_id, 'destination', o.destination, 'is_copy', false)) AS by_destination,
                   jsonb_build_array(jsonb_build_object('message_id', o.message_id, 'id', o.id)) AS by_row_id
            OFFSET 0
        ) AS its
        WHERE NOT EXISTS (
            SELECT FROM erasure AS e
            WHERE e.acted_at >= o.created_at
              AND (e.starts_at IS NULL OR o.created_at >= e.starts_at) AND (e.ends_before IS NULL OR o.created_at < e.ends_before)
              AND (e.destination IS NULL OR e.destination = o.destination)
              AND (e.group_digest IS NULL OR e.group_digest = its.group_digest)
              AND (e.correlation_digest IS NULL OR e.correlation_digest = its.correlation_digest)
              AND (e.types IS NULL OR jsonb_exists(e.types, o.message_type))
              AND (e.messages IS NULL OR e.messages @> ANY (ARRAY[its.by_message_id, its.by_destination, its.by_row_id]))
        )
        ORDER BY o.id
        RETURNING id
    )
    SELECT ARRAY(SELECT id FROM copy) INTO copies;

    UPDATE outbox.replay AS r
    SET position = to_position,
        rate = step_replay.rate,
        n_messages = r.n_messages + cardinality(copies),
        unsent = CASE WHEN is_last THEN '{}' ELSE still_unsent || copies END,
        next_copy_at = greatest(r.next_copy_at, now() - most_saved) + cardinality(copies) * interval '1 second' / step_replay.rate,
        stepped_at = now(),
        ended_at = CASE WHEN is_last THEN now() END
    WHERE r.id = replay_id;
    UPDATE outbox.audit AS a SET n_messages = a.n_messages + cardinality(copies) WHERE a.id = replay_id AND copies <> '{}';
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.step_replay IS 'Inserts the next copies of a replay, and counts them in its audit row. Returns false and does nothing if the replay has ended, or is no longer at from_position.';
-- end sql/schema/replay.sql

CREATE INDEX IF NOT EXISTS audit_erased_messages_idx ON outbox.audit
    USING gin ((coalesce(selection -> 'messages', selection -> 'message_type', '[null]')) jsonb_path_ops) WITH (fastupdate = off)
    WHERE action = 'erase' AND n_messages = 0 AND num_nonnulls(selection -> 'message_group_sha256', selection -> 'correlation_id_sha256') = 0;
COMMENT ON INDEX outbox.audit_erased_messages_idx IS 'Lets a replay leave out what was erased by id, type or time.';

FOREACH statement IN ARRAY restore_options LOOP
    EXECUTE statement;
END LOOP;

-- begin sql/schema/guard.sql installed_version
CREATE OR REPLACE FUNCTION outbox.installed_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 25;
COMMENT ON FUNCTION outbox.installed_version IS 'Part of outbox.schema_version. It also works in a schema that was renamed or copied.';
-- end sql/schema/guard.sql

-- begin sql/schema/version.sql serves_since
CREATE OR REPLACE FUNCTION outbox.serves_since() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 24;
COMMENT ON FUNCTION outbox.serves_since IS 'Number of the oldest migration whose programs still work with this outbox, so that functions can be deployed after a migration.';
-- end sql/schema/version.sql

-- begin sql/schema/triggers.sql check_update
CREATE OR REPLACE FUNCTION outbox.check_update() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
AS $function$
DECLARE
    refusal text;
BEGIN
    IF TG_TABLE_SCHEMA <> (parse_ident('outbox.message'))[1] THEN
        EXECUTE format('SELECT %I.check_schema()', TG_TABLE_SCHEMA);
    END IF;
    -- A row that got past complete_message, such as with the triggers disabled, must not fail every claim.
    IF outbox.broken_rule(NEW) <> coalesce(outbox.broken_rule(OLD), '') THEN
        PERFORM outbox.refuse_row(outbox.broken_rule(NEW));
    END IF;
    IF (OLD.dead_at IS NOT NULL AND NEW.dead_at IS NULL OR OLD.dispatched_at IS NOT NULL AND NEW.dispatched_at IS NULL)
       AND pg_has_role(to_regrole('outbox_admin')::oid, 'USAGE') IS NOT TRUE THEN
        refusal := 'redrive a message; allowed: outbox_admin';
    ELSIF OLD.dead_at IS NULL AND NEW.dead_at IS NOT NULL AND pg_has_role(to_regrole('outbox_relay')::oid, 'USAGE') IS NOT TRUE THEN
        refusal := 'mark a message dead; allowed: outbox_relay';
    END IF;
    IF refusal IS NOT NULL AND NOT pg_has_role((SELECT c.relowner FROM pg_class AS c WHERE c.oid = TG_RELID), 'USAGE') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role %s may not %s', current_user, refusal);
    END IF;
    IF NEW.erased_at IS NOT NULL AND NEW.dispatched_at IS NULL AND NEW.dead_at IS NULL THEN
        RAISE check_violation USING MESSAGE = format('message %s was erased, so it can''t be sent again', NEW.id),
            HINT = E'outbox discard -\-code erased deletes erased dead messages.';
    END IF;
    -- A redrive rings the doorbell too, because a relay polls an empty outbox less often.
    IF num_nonnulls(OLD.dead_at, OLD.dispatched_at) > 0 AND num_nonnulls(NEW.dead_at, NEW.dispatched_at) = 0
       AND has_function_privilege('pg_try_advisory_xact_lock_shared(integer, integer)'::regprocedure, 'EXECUTE')
       AND has_function_privilege('pg_notify(text, text)'::regprocedure, 'EXECUTE')
    THEN
        PERFORM pg_notify('outbox_doorbell_' || TG_RELID, '') WHERE NOT pg_try_advisory_xact_lock_shared(715200001, TG_RELID::integer);
    -- So does a message that is rescheduled to an earlier time. Producers do that, so it takes the locks of complete_message.
    ELSIF OLD.available_at > greatest(NEW.available_at, now())
          AND has_function_privilege('pg_try_advisory_xact_lock_shared(integer, integer)'::regprocedure, 'EXECUTE')
          AND has_function_privilege('pg_try_advisory_xact_lock(integer, integer)'::regprocedure, 'EXECUTE')
          AND has_function_privilege('pg_notify(text, text)'::regprocedure, 'EXECUTE')
    THEN
        IF NOT pg_try_advisory_xact_lock_shared(715200001, TG_RELID::integer) THEN
            PERFORM pg_try_advisory_xact_lock_shared(715200002, TG_RELID::integer);
            PERFORM pg_notify('outbox_doorbell_' || TG_RELID, '') WHERE pg_try_advisory_xact_lock(715200003, TG_RELID::integer);
        END IF;
    END IF;
    -- Operators may edit claimed_by. It must not be cleared, because it tells outbox.cancel that a target may have the message.
    IF OLD.claimed_by IS NOT NULL AND NEW.claimed_by IS NULL THEN
        UPDATE outbox.message AS m SET claimed_by = OLD.claimed_by WHERE m.id = NEW.id;
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_update IS 'After an UPDATE, refuses a row that breaks a rule, and a state change that this role may not make. It keeps claimed_by through a redrive.';
-- end sql/schema/triggers.sql

-- begin sql/schema/identity.sql record_identity note_place
CREATE OR REPLACE FUNCTION outbox.record_identity(
    old_id uuid, old_source bytea, id uuid, source bytea, server text, database_oid oid, schema_name bytea, table_oid oid,
    created_ms bigint, names jsonb, unsure_ids uuid[], disowned text[], unsure text[]
) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
#variable_conflict use_variable
DECLARE
    recorded record;
BEGIN
    LOCK TABLE outbox.identity IN SHARE ROW EXCLUSIVE MODE;
    SELECT i.id, i.source INTO recorded FROM outbox.identity AS i ORDER BY i.first_used_at LIMIT 1;
    IF (recorded.id, recorded.source, 'outbox.identity'::regclass::oid) IS DISTINCT FROM (old_id, old_source, table_oid) THEN
        RETURN false;
    END IF;

    IF old_id IS NULL THEN
        INSERT INTO outbox.identity (id, source, server, database_oid, schema_name, table_oid, created_ms, names, unsure_ids)
        VALUES (id, source, server, database_oid, schema_name, table_oid, created_ms, names, unsure_ids);
    ELSE
        UPDATE outbox.identity AS i
        SET id = id, source = source, server = server, database_oid = database_oid, schema_name = schema_name, table_oid = table_oid,
            server_since = DEFAULT, created_ms = created_ms, names = names, unsure_ids = unsure_ids
        WHERE i.id = old_id;
    END IF;

    IF id <> old_id THEN
        UPDATE outbox.replay AS r SET is_cancelled = true, ended_at = now() WHERE r.ended_at IS NULL;
    END IF;
    IF disowned <> '{}' THEN
        DELETE FROM outbox.place AS p WHERE p.address = ANY (disowned) AND p.address <> ALL (unsure);
        UPDATE outbox.place AS p SET is_own = false WHERE p.address = ANY (disowned);
        -- A copy's destinations and purge history must not name the original's places either.
        UPDATE outbox.destination AS d SET claim_check = NULL WHERE d.claim_check = ANY (disowned);
        UPDATE outbox.run AS r SET report = r.report - 'archive' WHERE r.function = 'purge' AND r.report ->> 'archive' = ANY (disowned);
    END IF;
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.record_identity IS 'Records a first use, a move, a new name or a copy. Returns false if the identity has changed since the caller read it.';
CREATE OR REPLACE FUNCTION outbox.note_place() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    address text;
BEGIN
    IF TG_ARGV[0] = 'archive' THEN
        address := NEW.report ->> 'archive';
    ELSE
        address := nullif(NEW.claim_check, OLD.claim_check);
    END IF;
    IF address IS NOT NULL THEN
        EXECUTE format('INSERT INTO %1$I.place (kind, address) SELECT $1, $2 '
                       || 'WHERE NOT EXISTS (SELECT FROM %1$I.place WHERE kind = $1 AND address = $2 AND is_own)', TG_TABLE_SCHEMA)
        USING TG_ARGV[0], address;
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.note_place IS 'Keeps the place in S3 that a run or a destination names, also if that row was copied from another database.';
-- end sql/schema/identity.sql

ALTER TABLE outbox.destination
    ADD COLUMN IF NOT EXISTS kept_target text, ADD COLUMN IF NOT EXISTS kept_stamp text, ADD COLUMN IF NOT EXISTS refused_target text,
    ADD COLUMN IF NOT EXISTS refused_at timestamptz, ADD COLUMN IF NOT EXISTS lacks_relay boolean NOT NULL DEFAULT false;
COMMENT ON COLUMN outbox.destination.kept_target IS E'The target that relays must have, unless it moves within its account. It is never an emulator''s. Change it with `outbox resume -\-target`.';
COMMENT ON COLUMN outbox.destination.kept_stamp IS 'The running server, database and table in which kept_target was last used or accepted. A copy never matches it.';
COMMENT ON COLUMN outbox.destination.refused_target IS 'The target of the relay that was last refused.';
COMMENT ON COLUMN outbox.destination.refused_at IS 'When a relay was last refused, to within a minute.';
COMMENT ON COLUMN outbox.destination.lacks_relay IS 'Whether only refused relays have run since the refusals began.';
COMMENT ON COLUMN outbox.audit.action IS 'What: redrive, discard, reroute, replay, cancel_replay, erase, pause, resume, accept_target, commit_order_on or commit_order_off.';

-- begin sql/schema/targets.sql
-- A destination keeps its target, so that another environment's relay can't take its messages.
--
-- The first relay sets kept_target. A relay with another target replaces it only within the same account, and only in the database
-- where the kept one was last used, which the stamp of identity_history identifies. Any other relay is refused, until an operator
-- accepts its target (shared/outbox-ops/src/pause/accept_target.sql).
--
-- The column `target` can't serve for this, because relays of 0.11.0 overwrite it without a check. Operators read that column, so a
-- relay that is not refused also corrects it. It then never goes on naming the target of a relay that has stopped.

CREATE OR REPLACE FUNCTION outbox.target_account(address text) RETURNS text
LANGUAGE sql IMMUTABLE STRICT
RETURN nullif(substring(address, '[:/]([0-9]{12})[:/]'), '000000000000');
COMMENT ON FUNCTION outbox.target_account IS 'The AWS account in a queue''s URL or in an ARN. NULL for an emulator''s target.';

CREATE OR REPLACE FUNCTION outbox.is_same_target(one text, other text) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE STRICT
AS $function$
BEGIN
    RETURN (
        SELECT count(DISTINCT CASE WHEN is_arn THEN regexp_replace(address, '^arn:[^:]*:([^:]*):[^:]*:', '\1:')
                                   ELSE regexp_replace(address, '^.*/([^/]+)/([^/]+)[/]*$', 'sqs:\1:\2') END) = 1
           AND count(DISTINCT CASE WHEN is_arn THEN split_part(address, ':', 4)
                                   ELSE substring('.' || lower(split_part(address, '/', 3)), '[.]([a-z]+(-[a-z]+)+-[0-9])[.]') END) <= 1
        FROM (VALUES (one, one LIKE 'arn:%'), (other, other LIKE 'arn:%')) AS given (address, is_arn)
    );
END
$function$;
COMMENT ON FUNCTION outbox.is_same_target IS 'Whether two URLs or ARNs name the same queue, topic or bus. A URL without a region matches any region.';

-- Every poll calls it, so the first query leaves out the destinations that need nothing. It waits for a lock only to set the first
-- target, so that only one of two relays can. A later poll repeats any other change that it skips.
CREATE OR REPLACE FUNCTION outbox.keep_targets(names text[], targets text[]) RETURNS TABLE (destination text, target text, kept_target text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    -- The stamp of outbox.identity_history. That view also reads outbox.run, and a lock on that table must not stop the relay.
    live_stamp CONSTANT text := (SELECT concat_ws('/', extract(epoch FROM pg_postmaster_start_time()), oid, 'outbox.place'::regclass::oid)
                                 FROM pg_catalog.pg_database WHERE datname = current_database());
    given      record;
    state      record;
    is_same    boolean;
    is_refused boolean;
BEGIN
    FOR given IN
        SELECT g.name, g.target, d.target AS recorded_target,
               d.kept_target IS NULL AND outbox.target_account(g.target) IS NOT NULL AS is_first
        FROM unnest(names, targets) AS g (name, target)
        LEFT JOIN outbox.destination AS d ON d.name = g.name
        WHERE CASE WHEN d.kept_target IS NULL THEN outbox.target_account(g.target) IS NOT NULL
                   ELSE d.kept_target <> g.target OR d.lacks_relay
                        OR d.kept_stamp IS DISTINCT FROM live_stamp END
           OR d.target <> g.target
        ORDER BY g.name COLLATE "C" -- Every statement locks destinations in this order.
    LOOP
        IF given.is_first THEN
            INSERT INTO outbox.destination AS d (name, kept_target, kept_stamp) VALUES (given.name, given.target, live_stamp)
            ON CONFLICT (name) DO UPDATE SET kept_target = given.target, kept_stamp = live_stamp WHERE d.kept_target IS NULL;
        END IF;

        SELECT d.kept_target, d.kept_stamp IS NOT DISTINCT FROM live_stamp AS is_confirmed, d.lacks_relay,
               CASE WHEN d.refused_target = given.target THEN now() - d.refused_at END AS refused_for
        INTO state FROM outbox.destination AS d WHERE d.name = given.name;
        is_same := outbox.is_same_target(state.kept_target, given.target);
        is_refused := NOT is_same
            AND NOT (state.is_confirmed AND outbox.target_account(state.kept_target) IS NOT DISTINCT FROM outbox.target_account(given.target));
        IF is_refused THEN
            RETURN QUERY SELECT given.name, given.target, state.kept_target;
        ELSIF NOT outbox.is_same_target(given.recorded_target, given.target) THEN
            -- At most once a minute, or two relays that differ would write at every poll.
            UPDATE outbox.destination AS d SET target = given.target, target_seen_at = now()
            WHERE d.name = (
                SELECT l.name FROM outbox.destination AS l
                WHERE l.name = given.name AND (l.target_seen_at > now() - interval '1 minute') IS NOT TRUE
                FOR NO KEY UPDATE SKIP LOCKED
            );
        END IF;
        CONTINUE WHEN state.kept_target IS NULL; -- An emulator's target is never kept.

        CONTINUE WHEN CASE WHEN is_refused THEN state.refused_for < interval '1 minute' ELSE is_same AND state.is_confirmed AND NOT state.lacks_relay END;
        PERFORM FROM outbox.destination AS d WHERE d.name = given.name AND d.kept_target = state.kept_target FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;

        IF is_refused THEN
            -- A relay that keeps being refused doesn't undo what a working relay has shown since its first refusal.
            UPDATE outbox.destination AS d
            SET refused_target = given.target, refused_at = now(),
                lacks_relay = d.lacks_relay OR (state.refused_for < interval '10 minutes') IS NOT TRUE
            WHERE d.name = given.name;
        ELSE
            UPDATE outbox.destination AS d
            SET kept_target = given.target, kept_stamp = live_stamp, lacks_relay = false, refused_target = nullif(d.refused_target, given.target)
            WHERE d.name = given.name;
        END IF;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.keep_targets IS 'Compares a relay''s targets with the kept ones, records the result, and returns the destinations that refuse the relay.';
-- end sql/schema/targets.sql

-- Each destination keeps the target that a relay last recorded, because the first relay after the upgrade may be another environment's.
-- It is confirmed only if that happened in this very database, since its server started.
UPDATE outbox.destination AS d
SET kept_target = d.target,
    kept_stamp = (SELECT live.stamp FROM outbox.identity_history AS live, outbox.identity_state AS i
                  WHERE d.target_seen_at >= i.live_since AND (i.database_oid, i.table_oid) = (i.live_database_oid, i.live_table_oid)
                  LIMIT 1)
WHERE outbox.target_account(d.target) IS NOT NULL AND d.name <> '_outbox_verify';

FOR statement IN
    SELECT 'DROP VIEW ' || unnest(unused_views)
    UNION ALL
    SELECT 'DROP FUNCTION ' || old FROM to_regprocedure('outbox.finish_upgrade(boolean)') AS old WHERE old IS NOT NULL
LOOP
    BEGIN
        EXECUTE statement;
    EXCEPTION WHEN dependent_objects_still_exist THEN
        NULL; -- An object of the application needs it, so it stays.
    END;
END LOOP;

-- ---------------------------------------------------------------------------------------------------------
-- Owners and rights

-- Every new table, view, sequence and function goes to the outbox's owner, because a superuser may be migrating for it. Each also loses
-- what PUBLIC and default privileges were given, so only the grants below apply.
FOR statement IN
    WITH created AS (
        SELECT CASE WHEN c.relkind = 'S' THEN 'SEQUENCE' ELSE 'TABLE' END AS kind, c.oid::regclass::text AS name,
               c.relowner AS creator, c.relacl AS rights
        FROM pg_catalog.pg_class AS c
        WHERE c.relnamespace = outbox_schema AND c.relkind IN ('r', 'v', 'S') AND c.oid <> ALL (old_relations)
        UNION ALL
        SELECT 'ROUTINE', f.oid::regprocedure::text, f.proowner, coalesce(f.proacl, acldefault('f', f.proowner))
        FROM pg_catalog.pg_proc AS f
        WHERE f.pronamespace = outbox_schema AND f.oid <> ALL (old_functions)
    ), steps AS (
        SELECT 1 AS step, format('REVOKE ALL ON %s %s FROM %s', kind, name,
                                 CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END) AS command
        FROM created CROSS JOIN aclexplode(rights) AS a
        WHERE a.grantee <> creator
        UNION
        -- Sequences come last, because that of an identity column can only change its owner together with its table.
        SELECT CASE WHEN kind = 'SEQUENCE' THEN 3 ELSE 2 END, format('ALTER %s %s OWNER TO %s', kind, name, outbox_owner)
        FROM created
        WHERE creator <> outbox_owner
    )
    SELECT command FROM steps ORDER BY step
LOOP
    EXECUTE statement;
END LOOP;

-- A login with direct grants can still read a message's id or a whole dead letter, use the audit, repeat an enqueue, relay and resume.
-- Each now needs one more privilege.
GRANT SELECT (enqueued_as) ON outbox.message TO outbox_producer;
GRANT EXECUTE ON FUNCTION outbox.known_id TO outbox_producer;
GRANT INSERT (changed_ids) ON outbox.audit TO outbox_admin;
FOR statement IN
    SELECT format('GRANT %s TO %s', needed.privilege, coalesce(nullif(a.grantee, 0)::regrole::text, 'PUBLIC'))
    FROM (
        SELECT format('SELECT (enqueued_as) ON %s', attrelid::regclass), attacl, 'SELECT'
        FROM pg_catalog.pg_attribute
        WHERE attrelid IN ('outbox.message'::regclass, 'outbox.message_status'::regclass, 'outbox.dead_letter'::regclass) AND attname = 'id'
        UNION ALL
        SELECT 'SELECT (payload_bytes) ON outbox.dead_letter', attacl, 'SELECT'
        FROM pg_catalog.pg_attribute
        WHERE attrelid = 'outbox.dead_letter'::regclass AND attname = 'payload'
        UNION ALL
        SELECT kind || ' (changed_ids) ON outbox.audit', attacl, kind
        FROM pg_catalog.pg_attribute CROSS JOIN unnest(ARRAY['SELECT', 'INSERT']) AS kind
        WHERE attrelid = 'outbox.audit'::regclass AND attname = 'selection'
        UNION ALL
        SELECT 'EXECUTE ON FUNCTION outbox.known_id', coalesce(proacl, acldefault('f', proowner)), 'EXECUTE'
        FROM pg_catalog.pg_proc
        WHERE pronamespace = outbox_schema AND proname = 'repeated_id'
        UNION ALL
        SELECT 'EXECUTE ON FUNCTION outbox.keep_targets', proacl, 'EXECUTE'
        FROM pg_catalog.pg_proc
        WHERE pronamespace = outbox_schema AND proname = 'move_bookmark'
        UNION ALL
        SELECT 'EXECUTE ON FUNCTION outbox.target_account, outbox.is_same_target', proacl, 'EXECUTE'
        FROM pg_catalog.pg_proc
        WHERE pronamespace = outbox_schema AND proname = 'record_purge'
    ) AS needed (privilege, acl, kind)
    JOIN aclexplode(needed.acl) AS a ON a.privilege_type = needed.kind
LOOP
    EXECUTE statement;
END LOOP;
GRANT EXECUTE ON FUNCTION outbox.keep_targets TO outbox_relay;
GRANT EXECUTE ON FUNCTION outbox.target_account, outbox.is_same_target TO outbox_admin;

-- begin sql/upgrade/readers.sql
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
                          'identity', 'identity_state', 'identity_history', 'place'));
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
-- end sql/upgrade/readers.sql

EXIT;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
    IF NOT has_tables OR attempt = 10 THEN
        RAISE;
    END IF;
    PERFORM pg_sleep(0.5);
END;
END LOOP;

PERFORM set_config('lock_timeout', timeout_before, true), set_config('client_min_messages', messages_before, true);
END
$migration$;
