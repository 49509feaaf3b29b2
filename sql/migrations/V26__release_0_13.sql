-- Upgrades the outbox from schema version 25 to 26. Run it as the owner of the schema, in a transaction or not.
-- Producers, relays and consumers keep running. It reads no message and no row of the inbox.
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
    statement       text;
    has_tables      boolean;
    locks_messages  boolean := false; -- True in a migration that changes their table, triggers or views.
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
        [20, "function", ["record_purge", "scans_are_slow", "unfinished_ids"]],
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
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'this SQL upgrades an outbox of version 25, but found no outbox',
        HINT = E'`outbox migrate -\-print-sql` prints the SQL for this database.';
END IF;
BEGIN
    found_version := outbox.schema_version();
EXCEPTION WHEN SQLSTATE 'OB003' THEN -- The schema was renamed or copied.
    found_version := outbox.installed_version();
    locks_messages := true;
    IF found_version >= 26 THEN
        RAISE;
    END IF;
END;
IF found_version >= 26 THEN
    EXIT migration;
ELSIF found_version < 25 THEN
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = format('this SQL upgrades an outbox of version 25, but found version %s', found_version),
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
    -- An upgrade needs these names on its way, and a later migration gives them up. An install never uses them.
    passing_names  CONSTANT jsonb := '[[12, "function", ["finish_upgrade"]], [12, "table", ["message_with_payload", "payload"]],
                                       [20, "function", ["refuse_source"]]]';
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

SELECT relnamespace, relowner INTO outbox_schema, outbox_owner FROM pg_catalog.pg_class WHERE oid = 'outbox.message'::regclass;
old_relations := ARRAY(SELECT oid FROM pg_catalog.pg_class WHERE relnamespace = outbox_schema);
old_functions := ARRAY(SELECT oid FROM pg_catalog.pg_proc WHERE pronamespace = outbox_schema);

-- A session that waits for the message table may hold a view or a table that this migration changes. The migration then lets it
-- through, and starts again.
FOR attempt IN 1..10 LOOP
BEGIN

has_tables := false;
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

-- begin sql/schema/guard.sql installed_version
CREATE OR REPLACE FUNCTION outbox.installed_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 26;
COMMENT ON FUNCTION outbox.installed_version IS 'Part of outbox.schema_version. It also works in a schema that was renamed or copied.';
-- end sql/schema/guard.sql

-- begin sql/schema/version.sql serves_since
CREATE OR REPLACE FUNCTION outbox.serves_since() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 25;
COMMENT ON FUNCTION outbox.serves_since IS 'Number of the oldest migration whose programs still work with this outbox, so that functions can be deployed after a migration.';
-- end sql/schema/version.sql

DROP FUNCTION IF EXISTS outbox.refuse_source(text, boolean);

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
