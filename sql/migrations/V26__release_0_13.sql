-- Upgrades the outbox from schema version 25 to 26. Run it as the owner of the schema, in a transaction or not.
-- Producers and relays wait for it for a moment, and consumers keep running. It reads no row of the inbox.
-- It reads the messages to index them, unless sql/upgrade/index_26.sql has done that. A large table needs that step.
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
    has_index       boolean;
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
        [25, "trigger", ["message.message_committed"]],
        [26, "column", ["destination.reaches_aws", "destination.refused_by", "destination.refused_emulator", "destination.served_until", "identity.n_known"]],
        [26, "column", ["place.archived_until"]],
        [26, "function", ["do_note_failure", "give_up", "group_index_steps", "has_commit_order", "note_failure"]],
        [26, "function", ["note_identity", "pause_copy", "pause_if_merged", "purge_failures", "record_archived"]],
        [26, "function", ["refuses_target"]],
        [26, "index", ["inbox_failure_message_idx", "inbox_failure_open_idx", "message_dead_waiting_idx"]],
        [26, "table", ["archive_state", "failing", "inbox_failure"]],
        [26, "trigger", ["identity.identity_inserted"]]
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
          -- The table from subscriber.sql has our comment.
          AND NOT (name = 'inbox_failure' AND found_version >= 15 AND starts_with(
              coalesce(obj_description(to_regclass('outbox.inbox_failure'), 'pg_class'), ''), 'Messages that a consumer has failed.'))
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

-- begin sql/upgrade/open_views.sql
-- Up to release 0.12.0, the scripts that took over another outbox replaced its table by a view. That view has no row security, and got the
-- default privileges. This stops while it lets a role read or insert more than the table does. If that table is gone or
-- renamed, it stops only for PUBLIC and the usual names of a web API's roles, because any other role may be a producer.
DECLARE
    exposed record;
BEGIN
    IF to_regnamespace('migrate_in') IS NOT NULL THEN
        WITH RECURSIVE on_outbox (oid) AS ( -- The database may have other outboxes.
            SELECT oid FROM pg_catalog.pg_class
            WHERE relname = 'message' AND relnamespace = to_regnamespace(quote_ident((parse_ident('outbox.message'))[1]))
            UNION
            SELECT w.ev_class
            FROM on_outbox JOIN pg_catalog.pg_depend AS d ON d.refobjid = on_outbox.oid
            JOIN pg_catalog.pg_rewrite AS w ON (w.tableoid, w.oid) = (d.classid, d.objid)
        )
        SELECT format('%s.%I', v.relnamespace::regnamespace, v.relname) AS view_name, quote_ident(v.relname) AS short_name,
               format('%s.%I', v.relnamespace::regnamespace, (v.relname || '_old')::name) AS table_name, t.oid IS NULL AS is_alone,
               string_agg(DISTINCT coalesce(nullif(g.grantee, 0)::regrole::text, 'PUBLIC'), ', ') AS roles,
               CASE WHEN EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = v.oid AND attname = 'tracingspancontext')
                    THEN 'debezium.sql' ELSE 'poller.sql' END AS file
        INTO exposed
        FROM on_outbox JOIN pg_catalog.pg_class AS v USING (oid)
        LEFT JOIN pg_catalog.pg_class AS t ON (t.relnamespace, t.relname) = (v.relnamespace, (v.relname || '_old')::name)
        JOIN pg_catalog.pg_attribute AS vc ON vc.attrelid = v.oid AND vc.attnum > 0
        LEFT JOIN pg_catalog.pg_attribute AS tc ON (tc.attrelid, tc.attname) = (t.oid, vc.attname)
        CROSS JOIN aclexplode(coalesce(v.relacl, acldefault('r', v.relowner)) || vc.attacl) AS g
        JOIN (VALUES ('SELECT', 'r'), ('INSERT', 'a')) AS used (privilege, command) ON used.privilege = g.privilege_type
        JOIN pg_catalog.pg_roles AS r ON NOT r.rolsuper AND CASE g.grantee WHEN 0 THEN true ELSE pg_has_role(r.oid, g.grantee, 'USAGE') END
        WHERE v.oid IN (SELECT tgrelid FROM pg_catalog.pg_trigger JOIN pg_catalog.pg_proc AS f ON f.oid = tgfoid
                        WHERE f.pronamespace = to_regnamespace('migrate_in'))
          AND has_schema_privilege(r.oid, v.relnamespace, 'USAGE')
          AND NOT (used.privilege = 'SELECT' AND concat(v.reloptions) ~* 'security_invoker=(t|on|y|1)')
          AND (t.oid IS NULL AND (r.rolname ~* 'anon|^authenticated$' OR g.grantee = 0 AND has_schema_privilege('public', v.relnamespace, 'USAGE'))
               OR NOT has_column_privilege(r.oid, t.oid, tc.attnum, used.privilege)
               OR t.relrowsecurity AND NOT r.rolbypassrls AND (t.relforcerowsecurity OR NOT pg_has_role(r.oid, t.relowner, 'USAGE'))
                  AND ( -- Whether the policies let the role have every row.
                      SELECT bool_or(p.polpermissive AND rule = 'true') AND bool_and(p.polpermissive OR rule IS NULL OR rule = 'true')
                      FROM pg_catalog.pg_policy AS p
                      CROSS JOIN pg_get_expr(coalesce(CASE used.command WHEN 'a' THEN p.polwithcheck END, p.polqual), t.oid) AS rule
                      WHERE p.polrelid = t.oid AND p.polcmd::text IN ('*', used.command)
                        AND EXISTS (SELECT FROM unnest(p.polroles) AS role WHERE role = 0 OR pg_has_role(r.oid, role, 'USAGE'))
                  ) IS NOT TRUE)
        GROUP BY v.oid, t.oid, 1, 2, 3 ORDER BY 1 LIMIT 1;

        IF exposed.is_alone THEN
            RAISE object_not_in_prerequisite_state USING
                MESSAGE = format('the view %s has no old table %s, and lets these public roles read or insert rows: %s',
                                 exposed.view_name, exposed.table_name, exposed.roles),
                HINT = format('If you renamed or moved that table, undo that. Otherwise grant your producers their own rights on the view, and run '
                              || '`REVOKE ALL ON %s FROM %s CASCADE` as its owner. Then migrate again.', exposed.view_name, exposed.roles);
        ELSIF FOUND THEN
            -- With -1, psql 14 would commit without a missing file.
            RAISE object_not_in_prerequisite_state USING
                MESSAGE = format('the view %s lets these roles read or insert rows that its old table %s denies them: %s',
                                 exposed.view_name, exposed.table_name, exposed.roles),
                HINT = format('Edit sql/switch/%1$s as sql/switch/README.md#convert-a-view says. In that folder, run '
                              || '`psql "$DATABASE_URL" -v ON_ERROR_STOP=1 -c ''%2$s'' -f %1$s -c ''%3$s''`. Then migrate again.',
                              exposed.file,
                              replace(format('BEGIN; SET LOCAL lock_timeout = 3000; DROP VIEW %s; ALTER TABLE %s RENAME TO %s',
                                             exposed.view_name, exposed.table_name, exposed.short_name), '''', '''"''"'''),
                              replace(format('ALTER TABLE %s ENABLE TRIGGER forward; COMMIT', exposed.view_name), '''', '''"''"'''));
        END IF;
    END IF;
END;
-- end sql/upgrade/open_views.sql

has_index := EXISTS (SELECT FROM pg_catalog.pg_index WHERE indexrelid = to_regclass('outbox.message_dead_waiting_new') AND indisvalid);
IF NOT has_index AND pg_relation_size('outbox.message') > 100 * 1024 * 1024 THEN
    -- Many migration tools show no hint, so the statements are in the message.
    RAISE object_not_in_prerequisite_state USING MESSAGE = concat_ws(chr(10),
        'the message table is too large to index while producers wait. Run these statements one by one, outside a transaction, and migrate again:',
        'DROP INDEX CONCURRENTLY IF EXISTS outbox.message_dead_waiting_new;',
        'CREATE INDEX CONCURRENTLY message_dead_waiting_new ON outbox.message (destination) '
            || 'WHERE dead_reason <> ''expired'' AND last_error_code IS DISTINCT FROM ''erased'';');
END IF;

SELECT relnamespace, relowner INTO outbox_schema, outbox_owner FROM pg_catalog.pg_class WHERE oid = 'outbox.message'::regclass;
-- A logical subscriber may have the new table already.
old_relations := ARRAY(SELECT oid FROM pg_catalog.pg_class WHERE relnamespace = outbox_schema AND relname <> 'inbox_failure');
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

ALTER TABLE outbox.destination
    ADD COLUMN IF NOT EXISTS reaches_aws boolean NOT NULL DEFAULT false, ADD COLUMN IF NOT EXISTS refused_by text,
    ADD COLUMN IF NOT EXISTS refused_emulator boolean NOT NULL DEFAULT false, ADD COLUMN IF NOT EXISTS served_until timestamptz;
ALTER TABLE outbox.identity ADD COLUMN IF NOT EXISTS n_known integer NOT NULL DEFAULT 1;
COMMENT ON COLUMN outbox.destination.target IS 'The queue, topic or bus that a relay last had for it in its settings, as that relay spelt it.';
COMMENT ON COLUMN outbox.destination.kept_target IS E'The target that relays must have. It is never an emulator''s. Change it with `outbox resume -\-target`.';
COMMENT ON COLUMN outbox.destination.kept_stamp IS 'Unused. Programs of 0.12.0 write it.';
COMMENT ON COLUMN outbox.destination.refused_target IS 'The target of a relay that was refused lately.';
COMMENT ON COLUMN outbox.destination.refused_at IS 'When that relay was last refused, to within a minute.';
COMMENT ON COLUMN outbox.destination.lacks_relay IS 'Whether a relay was refused while no other was serving the destination.';
COMMENT ON COLUMN outbox.destination.reaches_aws IS 'Whether a relay has had kept_target with an endpoint of AWS. A relay at an emulator is then refused.';
COMMENT ON COLUMN outbox.destination.refused_by IS 'The name of the refused relay.';
COMMENT ON COLUMN outbox.destination.refused_emulator IS 'Whether refused_target has an emulator''s account, or is kept_target at an emulator''s endpoint.';
COMMENT ON COLUMN outbox.destination.served_until IS 'By when a relay with kept_target will poll again. It is renewed only while refused_target is set.';
COMMENT ON COLUMN outbox.identity.n_known IS 'How many rows this table had when it was last checked. A further one pauses the outbox.';

IF NOT has_index THEN
    DROP INDEX IF EXISTS outbox.message_dead_waiting_new; -- An interrupted build has left it.
    CREATE INDEX message_dead_waiting_new ON outbox.message (destination)
        WHERE dead_reason <> 'expired' AND last_error_code IS DISTINCT FROM 'erased';
END IF;
ALTER INDEX outbox.message_dead_waiting_new RENAME TO message_dead_waiting_idx;
COMMENT ON INDEX outbox.message_dead_waiting_idx IS 'Serves the alarm dead-waiting: dead rows that are neither expired nor erased.';

-- begin sql/schema/guard.sql installed_version
CREATE OR REPLACE FUNCTION outbox.installed_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 26;
COMMENT ON FUNCTION outbox.installed_version IS 'Part of outbox.schema_version. It also works in a schema that was renamed or copied.';
-- end sql/schema/guard.sql

-- begin sql/schema/version.sql serves_since
CREATE OR REPLACE FUNCTION outbox.serves_since() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 25;
COMMENT ON FUNCTION outbox.serves_since IS 'Number of the oldest migration whose programs still work with this outbox, so that functions can be deployed after a migration.';
-- end sql/schema/version.sql

DROP FUNCTION IF EXISTS outbox.refuse_source(text, boolean);

COMMENT ON COLUMN outbox.audit.action IS 'What: redrive, discard, reroute, replay, cancel_replay, erase, give_up, pause, resume, accept_target, commit_order_on or commit_order_off.';
COMMENT ON COLUMN outbox.audit.details IS 'What no other table has any more, by id: the message ids of what was discarded; the old and the new message id of what was redriven with a fresh one; the old destination of what was rerouted; the message ids of what was given up, by inbox id.';

-- begin sql/schema/failure_table.sql
-- Where consumers record their failures. A success never touches this table: a failure is over once the inbox has the message's row.
-- It has no payload, group or error text, so an erasure has nothing to remove here.

-- A logical subscriber may have the table already (sql/upgrade/subscriber.sql).
CREATE TABLE IF NOT EXISTS outbox.inbox_failure (
    consumer        text NOT NULL,
    inbox_id        uuid NOT NULL,
    message_id      uuid NOT NULL,
    source          text,
    message_type    text,
    error_type      text,
    n_deliveries    integer,
    n_failures      integer NOT NULL DEFAULT 1,
    first_failed_at timestamptz NOT NULL DEFAULT now(),
    last_failed_at  timestamptz NOT NULL DEFAULT now(),
    started_at      timestamptz,
    classified_at   timestamptz NOT NULL DEFAULT now(),
    given_up_at     timestamptz,
    PRIMARY KEY (consumer, inbox_id)
);
COMMENT ON TABLE outbox.inbox_failure IS 'Messages that a consumer has failed. Read the view failing, which leaves out those that were handled later.';
COMMENT ON COLUMN outbox.inbox_failure.consumer IS 'Name of the consumer.';
COMMENT ON COLUMN outbox.inbox_failure.inbox_id IS 'The message''s key in outbox.inbox. It differs from message_id only if there is a source.';
COMMENT ON COLUMN outbox.inbox_failure.message_id IS 'As it was sent. If the message has none, the id that SQS gave it.';
COMMENT ON COLUMN outbox.inbox_failure.source IS 'The outbox that sent it, if its relay serves many.';
COMMENT ON COLUMN outbox.inbox_failure.message_type IS 'NULL if the message has none, or can''t be read.';
COMMENT ON COLUMN outbox.inbox_failure.error_type IS 'The last error''s class, SQLSTATE or code, never its text. NULL if no delivery has ended with an error, as after a crash.';
COMMENT ON COLUMN outbox.inbox_failure.n_deliveries IS 'As SQS counts them. It includes deliveries that were never tried, and a redrive resets it. NULL for a bus.';
COMMENT ON COLUMN outbox.inbox_failure.n_failures IS 'How many deliveries ended with an error, or began and were followed by another.';
COMMENT ON COLUMN outbox.inbox_failure.first_failed_at IS 'When the first recorded delivery failed or began.';
COMMENT ON COLUMN outbox.inbox_failure.last_failed_at IS 'When the last recorded delivery failed or began.';
COMMENT ON COLUMN outbox.inbox_failure.started_at IS 'When a delivery began that has reported no error. It is still running, has succeeded or has crashed.';
COMMENT ON COLUMN outbox.inbox_failure.classified_at IS 'Since when it fails with its present message_type and error_type. A confirmed give-up compares it with the time of its count.';
COMMENT ON COLUMN outbox.inbox_failure.given_up_at IS 'When an operator gave it up.';

-- Without statistics, the planner would take this index for lookups by key too. Only status repeats its last condition.
CREATE INDEX inbox_failure_open_idx ON outbox.inbox_failure (consumer, least(n_failures, 2), first_failed_at)
    WHERE given_up_at IS NULL AND n_failures >= 0;
COMMENT ON INDEX outbox.inbox_failure_open_idx IS 'Lets status read each consumer''s oldest failures, and the repeated ones apart from the rest.';

CREATE INDEX inbox_failure_message_idx ON outbox.inbox_failure (message_id, consumer);
COMMENT ON INDEX outbox.inbox_failure_message_idx IS 'Finds the failures of a message.';

-- After 28 days, a message has left both its queue and the dead-letter queue.
CREATE VIEW outbox.failing AS
SELECT f.consumer, f.inbox_id, f.message_id, f.source, f.message_type, f.error_type, f.n_deliveries, f.n_failures, f.first_failed_at,
       f.last_failed_at, f.started_at, f.classified_at
FROM outbox.inbox_failure AS f
WHERE f.given_up_at IS NULL
  AND f.last_failed_at > now() - interval '28 days'
  -- The OFFSET keeps it a lookup in the index.
  AND NOT EXISTS (SELECT FROM outbox.inbox AS i WHERE i.consumer = f.consumer AND i.message_id = f.inbox_id OFFSET 0);
COMMENT ON VIEW outbox.failing IS 'Messages that have failed in a consumer in the last 28 days, and were neither handled nor given up since. While n_failures is 0, a redelivery has only begun.';
-- end sql/schema/failure_table.sql

-- begin sql/schema/failures.sql
-- Records a consumer's failures, and gives a failing message up.

-- A given-up message keeps its row for as long as its inbox row.
CREATE OR REPLACE FUNCTION outbox.purge_failures(n_pages integer) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = off SET enable_tidscan = on SET jit = off
AS $function$
DECLARE
    all_pages CONSTANT bigint := pg_relation_size('outbox.inbox_failure') / current_setting('block_size')::integer;
BEGIN
    IF all_pages > 0 THEN
        DELETE FROM outbox.inbox_failure
        WHERE ctid = ANY (ARRAY(
            SELECT f.ctid FROM outbox.inbox_failure AS f TABLESAMPLE SYSTEM (least(100, 100.0 * n_pages / all_pages))
            WHERE CASE WHEN (SELECT true FROM outbox.inbox AS i WHERE i.consumer = f.consumer AND i.message_id = f.inbox_id)
                       THEN f.given_up_at IS NULL
                       ELSE f.last_failed_at <= now() - interval '28 days' END
            FOR UPDATE OF f SKIP LOCKED));
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.purge_failures IS 'Part of outbox.purge_inbox and outbox.note_failure: deletes the failures that are over, in about that many random pages.';

-- SQS's count of deliveries proves no failure, because it also rises for the messages behind a failed one in a batch. So this keeps its
-- own count. A crash reports nothing, and is counted when the next delivery begins.
CREATE OR REPLACE FUNCTION outbox.do_note_failure(
    consumer text, inbox_id uuid, message_id uuid, source text, message_type text, error_type text, n_deliveries integer, is_ignored boolean,
    transport_id uuid
) RETURNS boolean
LANGUAGE plpgsql SET lock_timeout = '500ms' SET enable_seqscan = off SET jit = off
AS $function$
#variable_conflict use_column
DECLARE
    has_failed CONSTANT boolean := error_type IS NOT NULL;
BEGIN
    -- While its message_id could not be read, the message went by the id from SQS. No inbox row would ever end that record.
    IF transport_id <> inbox_id THEN
        DELETE FROM outbox.inbox_failure AS f
        WHERE f.consumer = do_note_failure.consumer AND f.inbox_id = transport_id AND f.given_up_at IS NULL;
    END IF;

    PERFORM FROM outbox.inbox AS i WHERE i.consumer = do_note_failure.consumer AND i.message_id = do_note_failure.inbox_id;
    IF FOUND THEN
        RETURN true;
    END IF;

    -- An ignored message never gets an inbox row, so its failure ends here. A failure that was over starts anew.
    DELETE FROM outbox.inbox_failure AS f
    WHERE f.consumer = do_note_failure.consumer AND f.inbox_id = do_note_failure.inbox_id
      AND (is_ignored OR f.given_up_at IS NOT NULL OR f.last_failed_at <= now() - interval '28 days')
      AND NOT EXISTS (SELECT FROM outbox.inbox AS i WHERE i.consumer = f.consumer AND i.message_id = f.inbox_id);
    IF is_ignored THEN
        RETURN true;
    END IF;

    INSERT INTO outbox.inbox_failure AS f (consumer, inbox_id, message_id, source, message_type, error_type, n_deliveries, n_failures, started_at)
    VALUES (consumer, inbox_id, message_id, left(source, 256), left(message_type, 256), left(error_type, 256), n_deliveries,
            has_failed::integer, CASE WHEN NOT has_failed THEN now() END)
    ON CONFLICT (consumer, inbox_id) DO UPDATE
    SET message_type = coalesce(excluded.message_type, f.message_type),
        error_type = coalesce(excluded.error_type, f.error_type),
        n_deliveries = excluded.n_deliveries,
        n_failures = f.n_failures + (has_failed OR f.started_at IS NOT NULL)::integer,
        last_failed_at = now(),
        started_at = excluded.started_at,
        classified_at = CASE
            WHEN (coalesce(excluded.message_type, f.message_type), coalesce(excluded.error_type, f.error_type))
                 IS DISTINCT FROM (f.message_type, f.error_type) OR f.n_failures = 0 THEN now()
            ELSE f.classified_at
        END;

    -- Not every inbox calls purge_inbox, so what fills the table also cleans it. That must not cost the record.
    BEGIN
        SET LOCAL lock_timeout = '1ms';
        PERFORM outbox.purge_failures(n_pages => 2);
    EXCEPTION WHEN OTHERS OR query_canceled THEN
        NULL;
    END;
    RETURN false;
END
$function$;
COMMENT ON FUNCTION outbox.do_note_failure IS 'Part of outbox.note_failure: all but the check of the schema.';

CREATE OR REPLACE FUNCTION outbox.note_failure(
    consumer text, inbox_id uuid, message_id uuid, source text, message_type text, error_type text, n_deliveries integer, is_ignored boolean,
    transport_id uuid DEFAULT NULL
) RETURNS boolean
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
RETURN CASE WHEN outbox.check_schema() IS NULL
            THEN outbox.do_note_failure(consumer, inbox_id, message_id, source, message_type, error_type, n_deliveries, is_ignored, transport_id) END;
COMMENT ON FUNCTION outbox.note_failure IS 'Records a failed delivery. Call it after the rollback, in a transaction of its own. Without an error_type, it records that a delivery begins, so that a crash shows too. With is_ignored, it removes the record. transport_id is the id from SQS: a record under it ends once the message has another inbox_id. True means that the message is finished or given up, so acknowledge it.';

-- A running handler holds its message's inbox row, and wins if it commits. Waiting for it here would keep the rows before it locked.
-- So a try gets only a moment. If one message is busy, each gets a try of its own, and the caller tries the busy ones again.
CREATE OR REPLACE FUNCTION outbox.give_up(
    consumer text, inbox_ids uuid[], actor text, selection jsonb, reason text, OUT n_given_up bigint, OUT n_busy bigint
) RETURNS record
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '20ms' SET enable_seqscan = off SET jit = off
AS $function$
DECLARE
    n_done    integer := 0;
    n_at_once integer := cardinality(inbox_ids);
    given_up  jsonb := '{}';
BEGIN
    n_given_up := 0;
    n_busy := 0;
    WHILE n_done < cardinality(inbox_ids) LOOP
        BEGIN
            -- The OFFSET and the CASE keep the planner from reading all of the consumer's failures.
            WITH wanted AS (
                SELECT failure.*
                FROM unnest(inbox_ids[n_done + 1 : n_done + n_at_once]) AS given (id)
                CROSS JOIN LATERAL (
                    SELECT f.inbox_id, f.message_id FROM outbox.failing AS f WHERE f.consumer = give_up.consumer AND f.inbox_id = given.id OFFSET 0
                ) AS failure
            ), taken AS (
                INSERT INTO outbox.inbox AS i (consumer, message_id, expires_at)
                SELECT give_up.consumer, inbox_id, now() + interval '70 days' FROM wanted
                ON CONFLICT DO NOTHING
                RETURNING i.message_id
            ), marked AS (
                UPDATE outbox.inbox_failure AS f SET given_up_at = now()
                WHERE f.message_id = ANY (ARRAY(SELECT message_id FROM wanted))
                  AND CASE WHEN f.consumer = give_up.consumer THEN f.inbox_id IN (SELECT message_id FROM taken) END
                RETURNING f.inbox_id, f.message_id
            )
            SELECT given_up || coalesce(jsonb_object_agg(inbox_id, message_id), '{}'), n_given_up + count(*) INTO given_up, n_given_up
            FROM marked;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF n_at_once > 1 THEN
                n_at_once := 1;
                CONTINUE;
            END IF;
            n_busy := n_busy + 1;
        END;
        n_done := n_done + n_at_once;
    END LOOP;

    IF n_given_up > 0 THEN
        SET LOCAL lock_timeout = '3s';
        INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details, changed_ids)
        VALUES (actor, 'give_up', selection || jsonb_build_object('consumer', consumer), n_given_up, reason, given_up, '{}');
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.give_up IS 'Makes a consumer skip these failing messages for 70 days, with an audit row. It leaves out those that a handler is working on, and counts them as busy.';
-- end sql/schema/failures.sql

-- begin sql/schema/receive.sql do_purge_inbox purge_inbox
CREATE OR REPLACE FUNCTION outbox.do_purge_inbox() RETURNS integer
LANGUAGE plpgsql SET lock_timeout = '100ms' SET enable_seqscan = off SET enable_tidscan = on SET jit = off
AS $function$
DECLARE
    step_pages    CONSTANT integer := 32;
    pages         CONSTANT bigint := pg_relation_size('outbox.inbox') / current_setting('block_size')::integer;
    steps         CONSTANT bigint := greatest((pages + step_pages - 1) / step_pages, 1);
    -- Unlike random(), this ignores a seed that the application has set.
    first_page    CONSTANT bigint := mod(abs(uuid_hash(gen_random_uuid())::bigint), steps) * step_pages;
    from_row      CONSTANT tid := format('(%s,0)', first_page)::tid;
    until_row     CONSTANT tid := format('(%s,0)', first_page + step_pages)::tid;
    failure_pages CONSTANT bigint := pg_relation_size('outbox.inbox_failure') / current_setting('block_size')::integer;
    deleted       integer;
BEGIN
    -- A message's failure goes with its inbox row. Otherwise it would count as failing again.
    WITH expired AS (
        DELETE FROM outbox.inbox
        WHERE expires_at <= now()
          AND ctid = ANY (ARRAY(SELECT ctid FROM outbox.inbox
                                WHERE ctid >= from_row AND ctid < until_row AND expires_at <= now()
                                FOR UPDATE SKIP LOCKED))
        RETURNING consumer, message_id
    ), forgotten AS (
        DELETE FROM outbox.inbox_failure
        WHERE ctid = ANY (ARRAY(SELECT (SELECT f.ctid FROM outbox.inbox_failure AS f WHERE f.consumer = e.consumer AND f.inbox_id = e.message_id)
                                FROM expired AS e WHERE failure_pages > 0))
    )
    SELECT count(*) INTO deleted FROM expired;

    PERFORM outbox.purge_failures(n_pages => 8);
    RETURN deleted;
END
$function$;
COMMENT ON FUNCTION outbox.do_purge_inbox IS 'Part of outbox.purge_inbox: all but the check of the schema.';
CREATE OR REPLACE FUNCTION outbox.purge_inbox() RETURNS integer
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_purge_inbox() END;
COMMENT ON FUNCTION outbox.purge_inbox IS 'Deletes the expired rows in a small, random part of the inbox, and returns their number. It also deletes records of failures that are over. Call it once per 100 messages, in a READ COMMITTED transaction of its own.';
-- end sql/schema/receive.sql

-- begin sql/schema/overtaken.sql group_index_steps move_if_overtaken
CREATE OR REPLACE FUNCTION outbox.group_index_steps() RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT pg_stat_get_xact_numscans('outbox.message_group_idx'::regclass) + pg_stat_get_xact_tuples_returned('outbox.message_group_idx'::regclass)
$function$;
COMMENT ON FUNCTION outbox.group_index_steps IS 'Part of outbox.move_if_overtaken: a counter of this session''s searches in message_group_idx, plus the entries that they read.';
CREATE OR REPLACE FUNCTION outbox.move_if_overtaken() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_sort = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    few_ids  CONSTANT integer := 32;
    n_later  CONSTANT bigint := pg_sequence_last_value('outbox.message_id_seq') - NEW.id;
    n_steps  bigint;
    next_id  bigint;
    next_by  bigint;
    setting  text;
    first_id bigint;
    own_id   bigint;
BEGIN
    -- outbox.order_message has checked the schema for this row.
    IF n_later = 0 THEN -- Nobody has enqueued since.
        RETURN NULL;
    ELSIF n_later > few_ids THEN
        -- The search for a row that this transaction has moved, cancelled or finished would pass the old index entries of all the others
        -- like it. This lookup prevents that, once an earlier search has passed any entry. The cast is cheaper than TG_RELID, because
        -- Postgres evaluates it only once.
        IF current_setting('outbox_locks.first_id_' || 'outbox.message'::regclass::oid::text, true) <> '' THEN
            IF (SELECT m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group) FROM outbox.message AS m WHERE m.id = NEW.id) IS NOT TRUE THEN
                RETURN NULL;
            END IF;
        END IF;
    END IF;

    n_steps := outbox.group_index_steps();
    -- An equality on the group would let the planner walk the primary key.
    SELECT m.id, m.enqueued_by INTO next_id, next_by
    FROM outbox.message AS m
    WHERE m.destination = NEW.destination AND (m.message_group, m.id) > (NEW.message_group, NEW.id) AND m.message_group <= NEW.message_group
      AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
    ORDER BY m.message_group, m.id
    LIMIT 1;
    IF NOT FOUND AND outbox.group_index_steps() = n_steps + 1 THEN -- The search passed no entry.
        RETURN NULL;
    END IF;

    -- The triggers fire in order of id, so this setting is a lower bound of the rows that may have to move.
    setting := 'outbox_locks.first_id_' || 'outbox.message'::regclass::oid::text;
    first_id := set_config(setting, least(NEW.id, nullif(current_setting(setting, true), '')::bigint)::text, true);
    IF next_by = NEW.enqueued_by AND outbox.group_index_steps() = n_steps + 2 THEN -- The next entry is our own, and its trigger is still to come.
        RETURN NULL;
    ELSIF (SELECT m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group) FROM outbox.message AS m WHERE m.id = NEW.id) IS NOT TRUE THEN
        RETURN NULL; -- It has moved already, or was cancelled or finished.
    ELSIF (next_id IS NULL OR next_by = NEW.enqueued_by) AND coalesce(next_id - NEW.id, n_later) <= few_ids
          AND current_setting('transaction_isolation') LIKE 'read %'
    THEN
        -- The search passed a hidden entry. Among so few ids, the primary key can show whether it belongs to a committed message.
        PERFORM FROM (
            SELECT m.destination, m.message_group
            FROM outbox.message AS m
            WHERE m.id > NEW.id AND m.id <= coalesce(next_id - 1, NEW.id + n_later)
            OFFSET 0
        ) AS skipped
        WHERE skipped.destination = NEW.destination AND skipped.message_group = NEW.message_group;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;

    IF EXISTS (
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
COMMENT ON FUNCTION outbox.move_if_overtaken IS 'At COMMIT, gives this transaction''s messages of a group new ids, if another transaction may have committed a higher one there.';
-- end sql/schema/overtaken.sql

-- begin sql/schema/commit_order.sql order_message has_commit_order
CREATE OR REPLACE FUNCTION outbox.order_message() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    takes_turns boolean; -- False if the destination has no order, and NULL in the usual case.
BEGIN
    IF TG_TABLE_SCHEMA <> (parse_ident('outbox.message'))[1] THEN
        EXECUTE format('SELECT %I.check_schema()', TG_TABLE_SCHEMA);
    END IF;
    -- Relays record ordered_groups only hourly, so it may be left from one with another target. kept_target changes at once.
    SELECT state.commit_order INTO takes_turns
    FROM outbox.destination AS state
    WHERE state.name = NEW.destination
      AND (state.commit_order OR NOT (state.ordered_groups OR coalesce(state.kept_target LIKE '%.fifo', false)));

    -- A subscription's rows are in order already. So are a replay's copies, and producers must not wait for those.
    -- enqueued_by makes the commit check the row (overtaken.sql). An id that the statement gave stays, as in a restore.
    NEW.enqueued_by := CASE
        WHEN takes_turns IS NULL AND NEW.replay_id IS NULL AND current_setting('session_replication_role') <> 'replica'
             AND current_setting('transaction_isolation') <> 'serializable'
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
CREATE OR REPLACE FUNCTION outbox.has_commit_order(destination text) RETURNS boolean
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    SELECT EXISTS (SELECT FROM outbox.destination AS state WHERE state.name = has_commit_order.destination COLLATE "C" AND state.commit_order)
$function$;
COMMENT ON FUNCTION outbox.has_commit_order IS 'Whether the destination has commit order. `outbox enqueue` then refuses a large file with groups, which would block producers.';
-- end sql/schema/commit_order.sql

-- begin sql/schema/bookmark_read.sql due_groups
CREATE OR REPLACE FUNCTION outbox.due_groups(destination text, INOUT groups jsonb, INOUT unlisted_from bigint, first_group text, most bigint)
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    lowest_id     CONSTANT bigint := -9223372036854775808;
    n_visits      integer;
    are_scheduled boolean;
    are_held      boolean;
    names         text[];
BEGIN
    -- With a bookmark, the due part of the index is full of sent messages.
    IF unlisted_from IS DISTINCT FROM lowest_id THEN
        RETURN;
    END IF;
    FOREACH n_visits IN ARRAY '{10, 50, 250, 2000}'::integer[] LOOP
        SELECT (SELECT true FROM outbox.message AS m
                WHERE m.destination = due_groups.destination AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) > now()
                  AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
                OFFSET n_visits LIMIT 1),
               (SELECT true FROM outbox.message AS m
                WHERE m.holds_group AND m.destination = due_groups.destination AND first_group = '' AND n_visits < 2000
                ORDER BY m.message_group
                OFFSET n_visits LIMIT 1)
        INTO are_scheduled, are_held;
        EXIT WHEN are_scheduled IS NULL AND are_held IS NULL;

        names := ARRAY(
            SELECT m.message_group
            FROM outbox.message AS m
            WHERE m.destination = due_groups.destination AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) <= now()
              AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
            LIMIT 10 * n_visits);
        IF cardinality(names) < 10 * n_visits THEN
            SELECT coalesce(jsonb_object_agg(page.name, lowest_id), '{}') INTO groups
            FROM (
                SELECT due.name
                FROM (
                    SELECT DISTINCT name COLLATE "C" AS name FROM unnest(names) AS name WHERE name COLLATE "C" >= first_group ORDER BY 1 OFFSET 0
                ) AS due
                -- Held groups would fill the page. A redriven message can precede the dead one, so the group's first message decides.
                WHERE are_held IS NULL OR (
                    SELECT m.dead_at IS NULL
                    FROM outbox.message AS m
                    WHERE m.destination = due_groups.destination AND m.message_group >= due.name AND m.message_group <= due.name
                      AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
                    ORDER BY m.message_group, m.id
                    LIMIT 1)
                ORDER BY 1
                LIMIT most
            ) AS page;
            unlisted_from := NULL;
            RETURN;
        END IF;

        EXIT WHEN n_visits = 2000;
        PERFORM FROM outbox.group_heads(destination, '{}', lowest_id, first_group, n_visits) HAVING count(*) = n_visits;
        EXIT WHEN NOT FOUND; -- There are few groups.
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.due_groups IS 'Narrows a row of outbox.bounds for outbox.group_heads: beside many scheduled messages or held groups, it leaves out groups that are held or have nothing due.';
-- end sql/schema/bookmark_read.sql

-- begin sql/schema/copies.sql
-- An outbox that may hold another one's messages is paused, until an operator has looked at them.
--
--   A clone under another source name   outbox.record_identity pauses it. No inbox would drop its messages as duplicates.
--   Rows restored into a used outbox    They bring a second row of outbox.identity. The destinations may have kept their own targets.
--
-- The trigger notices that row before any restored message can be claimed. A restore may turn triggers off, so each poll checks too.

-- It writes no audit row, because a restore that is still running would reset the audit's ids to below that row's.
CREATE OR REPLACE FUNCTION outbox.pause_copy(reason text) RETURNS void
LANGUAGE sql
AS $function$
    -- It replaces a pause that was copied too, because the end of that one must not send these messages.
    INSERT INTO outbox.destination (name, paused_at, paused_by, pause_reason) VALUES ('*', now(), 'outbox', reason)
    ON CONFLICT (name) DO UPDATE SET paused_at = excluded.paused_at, paused_by = excluded.paused_by, pause_reason = excluded.pause_reason;
$function$;
COMMENT ON FUNCTION outbox.pause_copy IS 'Pauses all destinations of an outbox that may hold another one''s messages.';

CREATE OR REPLACE FUNCTION outbox.pause_if_merged() RETURNS void
LANGUAGE plpgsql
AS $function$
DECLARE
    n_rows  bigint;
    n_known integer;
BEGIN
    SELECT count(*), max(i.n_known) INTO n_rows, n_known FROM outbox.identity AS i;
    IF (n_rows <> n_known) IS NOT TRUE THEN
        RETURN;
    END IF;

    -- Of two sessions, only the first finds a row to change.
    UPDATE outbox.identity AS i SET n_known = n_rows WHERE i.n_known <> n_rows;
    -- A subscription brings the publisher's pauses, and would stop at a row of our own.
    IF FOUND AND n_rows > n_known AND NOT EXISTS (SELECT FROM pg_catalog.pg_subscription_rel WHERE srrelid = 'outbox.identity'::regclass) THEN
        PERFORM outbox.pause_copy('rows of another outbox were restored into this one. Discard its unsent messages, unless they are to go out from here');
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.pause_if_merged IS 'Pauses the outbox once if outbox.identity has gained a further row.';

CREATE OR REPLACE FUNCTION outbox.note_identity() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    -- A tool that clones a schema must not pause the original. The clone's first poll makes the check.
    IF TG_TABLE_SCHEMA = (parse_ident('outbox.message'))[1] THEN
        PERFORM outbox.pause_if_merged();
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.note_identity IS 'Calls outbox.pause_if_merged for a new row of outbox.identity.';

CREATE OR REPLACE TRIGGER identity_inserted AFTER INSERT ON outbox.identity FOR EACH ROW EXECUTE FUNCTION outbox.note_identity();
ALTER TABLE outbox.identity ENABLE ALWAYS TRIGGER identity_inserted;
-- end sql/schema/copies.sql

-- begin sql/schema/identity.sql identity_state record_identity
CREATE OR REPLACE VIEW outbox.identity_state AS
SELECT i.id, i.first_used_at, i.source, i.server, i.server_since, i.database_oid, i.schema_name, i.table_oid, pg_is_in_recovery() AS is_standby,
       inet_server_addr() AS live_address, current_setting('port') AS live_port, pg_postmaster_start_time() AS live_since,
       d.oid AS live_database_oid, 'outbox.identity'::regclass::oid AS live_table_oid, outbox.schema_version() AS version, i.n_known
FROM pg_catalog.pg_database AS d
LEFT JOIN outbox.identity AS i ON true
WHERE d.datname = current_database();
COMMENT ON VIEW outbox.identity_state IS 'Where the outbox was last used, where it is now, and its version.';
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
        -- A copy that keeps its name may be a restore. Each search for an unsent message has its own index.
        IF coalesce(source, 'default') <> coalesce(old_source, 'default') AND (
            EXISTS (SELECT FROM outbox.message AS m
                    WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL)
            OR EXISTS (SELECT FROM outbox.message AS m
                       WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL)
            OR EXISTS (SELECT FROM outbox.message AS m WHERE m.dead_at IS NOT NULL)
        ) THEN
            PERFORM outbox.pause_copy(format('a clone of %s, with its unsent messages. Discard them, unless they are to go out under the new name',
                                             coalesce(encode(old_source, 'escape'), 'another outbox')));
        END IF;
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
-- end sql/schema/identity.sql

-- Rows that were restored earlier pause nothing.
UPDATE outbox.identity SET n_known = (SELECT count(*) FROM outbox.identity) WHERE (SELECT count(*) FROM outbox.identity) > 1;

DROP FUNCTION IF EXISTS outbox.keep_targets(text[], text[]);
-- begin sql/schema/targets.sql target_account refuses_target keep_targets
CREATE OR REPLACE FUNCTION outbox.target_account(address text) RETURNS text
LANGUAGE sql IMMUTABLE STRICT
RETURN nullif(nullif(substring(address, '[:/]([0-9]{12})[:/]'), '000000000000'), '123456789012');
COMMENT ON FUNCTION outbox.target_account IS 'The AWS account in a queue''s URL or in an ARN. NULL for an emulator''s target.';
CREATE OR REPLACE FUNCTION outbox.refuses_target(kept_target text, reaches_aws boolean, target text, is_emulated boolean) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN kept_target IS NOT NULL
   AND ((reaches_aws AND is_emulated IS TRUE) OR (kept_target <> target AND NOT outbox.is_same_target(kept_target, target)));
COMMENT ON FUNCTION outbox.refuses_target IS 'Whether a destination in that state refuses a relay with this target and endpoint.';
CREATE OR REPLACE FUNCTION outbox.keep_targets(
    names text[], targets text[], are_emulated boolean[] DEFAULT NULL, relay text DEFAULT NULL, age_ms bigint DEFAULT NULL,
    gap_ms bigint DEFAULT 60000
) RETURNS TABLE (destination text, target text, kept_target text, is_emulated boolean)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    grace  CONSTANT interval := '15 seconds';
    gap    CONSTANT interval := gap_ms * interval '1 ms';
    given  record;
    before record;
    after  record;
    due_at timestamptz;
BEGIN
    PERFORM outbox.pause_if_merged();

    -- Every statement locks destinations in this order.
    FOR given IN SELECT * FROM unnest(names, targets, are_emulated) AS g (name, target, is_emulated) ORDER BY g.name COLLATE "C" LOOP
        SELECT d.xmin AS version, d.* INTO before FROM outbox.destination AS d WHERE d.name = given.name;
        IF before.kept_target IS NULL THEN
            CONTINUE WHEN outbox.target_account(given.target) IS NULL;
            INSERT INTO outbox.destination AS d (name, kept_target, reaches_aws) VALUES (given.name, given.target, given.is_emulated IS FALSE)
            ON CONFLICT (name) DO UPDATE SET kept_target = excluded.kept_target, reaches_aws = excluded.reaches_aws WHERE d.kept_target IS NULL;
            SELECT d.xmin AS version, d.* INTO before FROM outbox.destination AS d WHERE d.name = given.name;
        END IF;
        after := before;

        IF outbox.refuses_target(before.kept_target, before.reaches_aws, given.target, given.is_emulated) THEN
            destination := given.name;
            target := given.target;
            kept_target := before.kept_target;
            is_emulated := outbox.is_same_target(before.kept_target, given.target) OR outbox.target_account(given.target) IS NULL;
            RETURN NEXT;

            after.lacks_relay := (before.served_until > now()) IS NOT TRUE;
            IF after.lacks_relay AND before.refused_target IS NULL THEN -- That promise was for an earlier refusal.
                after.served_until := NULL;
            END IF;
            -- The record stays with one relay, so that two don't take turns in it. Another takes it over if that relay has been silent
            -- since the other's start, or for three minutes.
            IF before.refused_target IS NULL
               OR before.refused_at < now() - least(age_ms * interval '1 ms', interval '3 minutes')
               OR before.refused_by IS NOT DISTINCT FROM relay
                  AND (before.refused_target <> given.target OR before.refused_at < now() - interval '1 minute')
            THEN
                after.refused_target := given.target;
                after.refused_emulator := is_emulated;
                after.refused_by := relay;
                after.refused_at := now();
            END IF;
        ELSE
            after.reaches_aws := before.reaches_aws OR given.is_emulated IS FALSE;
            after.lacks_relay := false;
            -- A poll compares texts, so the destination takes over the spelling that relays record, unless that lacks the region.
            IF given.target = before.target AND given.target ~ '[.][a-z]+(-[a-z]+)+-[0-9][.]' THEN
                after.kept_target := given.target;
            END IF;
            IF before.refused_target IS NOT NULL THEN
                -- Only a promise for a timer reaches past the grace. A run may start anywhere within its minute.
                due_at := CASE WHEN coalesce(before.served_until, before.refused_at + grace) BETWEEN now() AND clock_timestamp() + grace THEN now()
                               ELSE now() + gap + CASE WHEN gap > grace THEN interval '1 minute' ELSE '0' END END;
                IF (before.served_until > due_at + grace - interval '5 seconds') IS NOT TRUE THEN
                    after.served_until := due_at + grace;
                END IF;
                IF before.refused_by = relay OR before.refused_at < now() - gap - interval '10 minutes' THEN
                    after.refused_target := NULL;
                END IF;
            END IF;
        END IF;

        CONTINUE WHEN to_jsonb(after) = to_jsonb(before);
        UPDATE outbox.destination AS d
        SET kept_target = after.kept_target, reaches_aws = after.reaches_aws, lacks_relay = after.lacks_relay, served_until = after.served_until,
            refused_target = after.refused_target, refused_emulator = after.refused_emulator, refused_by = after.refused_by,
            refused_at = after.refused_at
        WHERE d.name = (SELECT l.name FROM outbox.destination AS l WHERE l.name = given.name AND l.xmin = before.version
                        FOR NO KEY UPDATE SKIP LOCKED);
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.keep_targets IS 'Compares a relay''s targets with the kept ones, records the result, and returns the destinations that refuse the relay.';
-- end sql/schema/targets.sql

-- moto's account no longer counts as a real one.
UPDATE outbox.destination SET kept_target = NULL, refused_target = NULL, lacks_relay = false
WHERE kept_target IS NOT NULL AND outbox.target_account(kept_target) IS NULL;

-- begin sql/schema/erase.sql finish_erasure
CREATE OR REPLACE FUNCTION outbox.finish_erasure(operation uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    UPDATE outbox.audit AS a SET selection = a.selection - 'unfinished'
    FROM (
        SELECT o.id, o.selection,
               o.selection - '{operation,unfinished,judges_replays,is_destination_unknown,ids,message_id,messages,message_type,since_ms,until_ms}'::text[] AS exact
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
      AND (finished.selection -> 'messages' IS NULL OR finished.selection -> 'judges_replays' IS NOT NULL OR a.selection -> 'judges_replays' IS NULL)
      AND (finished.selection -> 'messages' IS NULL OR a.selection -> 'messages' IS NOT NULL AND NOT EXISTS (
          SELECT FROM jsonb_array_elements(a.selection -> 'messages') AS named
          WHERE named - 'destination' NOT IN (SELECT jsonb_array_elements(finished.selection -> 'messages') - 'destination')
            AND named || '{"id": null, "destination": null, "is_copy": false}' NOT IN (SELECT jsonb_array_elements(finished.selection -> 'messages'))
      ));
END
$function$;
COMMENT ON FUNCTION outbox.finish_erasure IS 'Records that this erasure has left nothing behind. That also finishes the earlier erasures that it covers.';
-- end sql/schema/erase.sql

-- begin sql/schema/archive.sql
-- What the purge has archived. A replay reads it to know whether the table still has its whole range.

ALTER TABLE outbox.place ADD COLUMN IF NOT EXISTS archived_until timestamptz;
COMMENT ON COLUMN outbox.place.archived_until IS 'For an archive: the latest time of sending among its messages. -infinity if that is unknown, and NULL before the first upload.';

-- A row without a stamp was copied from another database, and the purge of 0.12.0 leaves only its runs. Neither proves an archive unused.
-- How far that purge has archived is estimated from those runs, which lack has_recorded_reach.
CREATE OR REPLACE VIEW outbox.archive_state AS
SELECT p.address,
       greatest(max(p.archived_until), (
           SELECT max(r.ended_at - coalesce((r.report ->> 'retention_seconds')::numeric, 0) * interval '1 second')
           FROM outbox.run AS r
           WHERE r.function = 'purge' AND r.report ->> 'archive' = p.address AND r.report -> 'archived' > '0'
             AND r.report -> 'has_recorded_reach' IS NULL
       )) AS archived_until,
       bool_and(p.archived_until IS NULL AND p.stamp IS NOT NULL AND p.is_own) AND NOT EXISTS (
           SELECT FROM outbox.run AS r WHERE r.function = 'purge' AND r.report ->> 'archive' = p.address AND r.report -> 'archived' > '0'
       ) AS is_unused
FROM outbox.place AS p
WHERE p.kind = 'archive'
GROUP BY p.address;
COMMENT ON VIEW outbox.archive_state IS 'How far each archive reaches, and whether the purge has never stored an object there.';

CREATE OR REPLACE FUNCTION outbox.record_archived(address text, sent_until timestamptz) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    UPDATE outbox.place AS p SET archived_until = sent_until
    WHERE p.kind = 'archive' AND p.address = record_archived.address AND (p.archived_until >= sent_until) IS NOT TRUE
$function$;
COMMENT ON FUNCTION outbox.record_archived IS 'Records that this archive has a message that was sent at that time. The purge calls it before it deletes the rows.';
-- end sql/schema/archive.sql

-- Earlier purges recorded no time of sending, so it is estimated from their runs. The oldest run stands for those that were deleted.
-- No message was sent before the outbox's first use, unless that is a copy's.
UPDATE outbox.place AS p
SET archived_until = coalesce((
    SELECT max(purged.sent_until)
    FROM (
        SELECT r.ended_at - coalesce((r.report ->> 'retention_seconds')::numeric, 0) * interval '1 second' AS sent_until,
               r.report -> 'archived' > '0' AS has_archived, row_number() OVER (ORDER BY r.ended_at) = 1 AS is_oldest
        FROM outbox.run AS r
        WHERE r.function = 'purge' AND (r.report -> 'archived' > '0' OR r.error_code IS NULL)
    ) AS purged
    WHERE purged.has_archived OR purged.is_oldest AND NOT EXISTS (
        SELECT FROM outbox.identity AS i WHERE i.unsure_ids = '{}' AND i.created_ms > extract(epoch FROM purged.sent_until) * 1000
    )
), '-infinity')
WHERE p.kind = 'archive' AND p.archived_until IS NULL;

-- begin sql/upgrade/samples.sql
-- Turns off planner statistics for the columns with users' text, and removes the samples that ANALYZE has taken of them. pg_stats shows
-- those to every login that has one of our roles, even without USAGE on the schema. It reads no message. A new install runs it too.
-- To run it by hand, as a superuser or the schema's owner:
--   psql -1 -f sql/upgrade/lock.sql -f sql/upgrade/samples.sql
DO $samples$
DECLARE
    messages   CONSTANT regclass := 'outbox.message';
    most_bytes CONSTANT bigint := 8 * 1024 * 1024; -- Of a table whose indexes may be rebuilt, which then takes some milliseconds.
    sampled    record;
    is_cleared boolean;
    stand_ins  text[];
    originals  text[];
    statement  text;
    checker    oid;
BEGIN
    -- This waits for an ANALYZE that is under way, and blocks no producer or relay.
    LOCK TABLE outbox.message, outbox.destination, outbox.audit, outbox.replay, outbox.relay_bookmark IN SHARE UPDATE EXCLUSIVE MODE;
    ALTER TABLE outbox.message ALTER payload SET STATISTICS 0, ALTER headers SET STATISTICS 0, ALTER last_error SET STATISTICS 0;

    FOR sampled IN
        SELECT listed.relation, n.nspname, c.relname, c.relhassubclass, a.attname, a.attnum,
               concat(format_type(a.atttypid, a.atttypmod), ' COLLATE ' || nullif(a.attcollation, 0)::regcollation) AS type_name,
               CASE a.attstorage WHEN 'p' THEN 'PLAIN' WHEN 'm' THEN 'MAIN' WHEN 'e' THEN 'EXTERNAL' ELSE 'EXTENDED' END AS storage,
               CASE a.attcompression WHEN 'l' THEN 'lz4' WHEN 'p' THEN 'pglz' ELSE 'default' END AS compression,
               row_security_active(c.oid) -- It hides the table from pg_stats.
               OR EXISTS (SELECT FROM pg_catalog.pg_stats AS s WHERE (s.schemaname, s.tablename, s.attname) = (n.nspname, c.relname, a.attname))
                   AS has_statistics,
               row_security_active(c.oid)
               OR EXISTS (SELECT FROM pg_catalog.pg_stats AS s
                          WHERE (s.schemaname, s.tablename, s.attname) = (n.nspname, c.relname, a.attname)
                            AND num_nonnulls(s.most_common_vals, s.histogram_bounds, s.most_common_elems) > 0) AS has_samples
        FROM (VALUES (messages, '{payload,headers,last_error,message_group,correlation_id,traceparent,tracestate}'::name[]),
                     ('outbox.destination', '{paused_by,pause_reason}'), ('outbox.audit', '{actor,selection,reason}'),
                     ('outbox.replay', '{request,plan}'), ('outbox.relay_bookmark', '{bounds}')) AS listed (relation, columns)
        JOIN pg_catalog.pg_class AS c ON c.oid = listed.relation
        JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
        JOIN pg_catalog.pg_attribute AS a ON a.attrelid = c.oid AND a.attname = ANY (listed.columns)
        ORDER BY c.oid, a.attnum
    LOOP
        is_cleared := true;
        IF NOT sampled.has_statistics THEN
            NULL;
        ELSIF has_table_privilege('pg_catalog.pg_statistic', 'DELETE') THEN
            DELETE FROM pg_catalog.pg_statistic WHERE starelid = sampled.relation AND staattnum = sampled.attnum;
        ELSIF current_setting('server_version_num')::integer >= 180000 THEN
            PERFORM pg_clear_attribute_stats(sampled.nspname::text, sampled.relname::text, sampled.attname::text, is_inherited)
            FROM unnest(ARRAY[false, true]) AS is_inherited;
        ELSE

        -- Before Postgres 18, an owner has one way: setting the column's type, even to the same one, drops its statistics. Postgres
        -- refuses that while a view, broken_rule or message_updated uses the column, so they are set aside. No other session sees that.
        BEGIN
            SELECT t.oid INTO checker FROM pg_catalog.pg_trigger AS t WHERE t.tgrelid = sampled.relation AND t.tgname = 'message_updated';
            IF sampled.relhassubclass OR (sampled.relation = messages OR pg_relation_size(sampled.relation) > most_bytes) AND EXISTS (
                SELECT FROM pg_catalog.pg_depend AS d
                WHERE (d.refclassid, d.refobjid, d.refobjsubid) = ('pg_class'::regclass, sampled.relation, sampled.attnum)
                  AND d.classid NOT IN ('pg_rewrite'::regclass, 'pg_proc'::regclass, 'pg_attrdef'::regclass)
                  AND (d.classid <> 'pg_trigger'::regclass OR d.objid IS DISTINCT FROM checker))
            THEN
                -- Postgres would scan the table for an index or a constraint.
                RAISE dependent_objects_still_exist USING MESSAGE = 'an index or another object uses the column';
            END IF;

            SELECT array_agg(head || 'SELECT ' || empty.columns), array_agg(head || pg_get_viewdef(v.oid)) INTO stand_ins, originals
            FROM pg_catalog.pg_class AS v
            CROSS JOIN format('CREATE OR REPLACE VIEW %s %s AS ', v.oid::regclass, 'WITH (' || array_to_string(v.reloptions, ', ') || ')') AS head
            CROSS JOIN LATERAL (
                SELECT string_agg(format('CAST(NULL AS %s) %s AS %I', format_type(a.atttypid, a.atttypmod),
                                         'COLLATE ' || nullif(a.attcollation, 0)::regcollation, a.attname), ', ' ORDER BY a.attnum) AS columns
                FROM pg_catalog.pg_attribute AS a
                WHERE a.attrelid = v.oid
            ) AS empty
            WHERE v.relkind = 'v' AND v.oid IN (
                SELECT r.ev_class
                FROM pg_catalog.pg_rewrite AS r
                JOIN pg_catalog.pg_depend AS d ON (d.classid, d.objid) = (r.tableoid, r.oid)
                WHERE (d.refclassid, d.refobjid, d.refobjsubid) = ('pg_class'::regclass, sampled.relation, sampled.attnum));
            IF checker IS NOT NULL THEN
                originals := originals || ARRAY[pg_get_triggerdef(checker), 'ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_updated'];
                DROP TRIGGER message_updated ON outbox.message;
            END IF;

            IF sampled.relation = messages THEN
                stand_ins := stand_ins || ARRAY['CREATE OR REPLACE FUNCTION outbox.broken_rule(m outbox.message) RETURNS text LANGUAGE sql RETURN NULL::text'];
                originals := pg_get_functiondef('outbox.broken_rule'::regproc) || originals;
            END IF;

            FOREACH statement IN ARRAY stand_ins || ARRAY[
                format('ALTER TABLE %s ALTER %I TYPE %s', sampled.relation, sampled.attname, sampled.type_name),
                format('ALTER TABLE %s ALTER %I SET STORAGE %s', sampled.relation, sampled.attname, sampled.storage),
                format('ALTER TABLE %s ALTER %I SET COMPRESSION %s', sampled.relation, sampled.attname, sampled.compression)
            ] || originals LOOP
                EXECUTE statement;
            END LOOP;
        EXCEPTION WHEN dependent_objects_still_exist OR feature_not_supported OR syntax_error_or_access_rule_violation THEN
            is_cleared := NOT sampled.has_samples; -- A column of NULLs has statistics, but no samples.
            IF NOT is_cleared THEN
                RAISE WARNING USING MESSAGE = format('pg_stats keeps its samples of %s.%s: %s', sampled.relname, sampled.attname, SQLERRM),
                    HINT = 'See docs/reference/schema.md#planner-statistics.';
            END IF;
        END;
        END IF;

        -- Without statistics, the old samples would stay for good. With them, an erasure's ANALYZE replaces the samples.
        IF is_cleared THEN
            EXECUTE format('ALTER TABLE %s ALTER %I SET STATISTICS 0', sampled.relation, sampled.attname);
        END IF;
    END LOOP;
END
$samples$;
-- end sql/upgrade/samples.sql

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

GRANT EXECUTE ON FUNCTION outbox.has_commit_order TO outbox_producer;
GRANT EXECUTE ON FUNCTION outbox.note_failure TO outbox_consumer;
GRANT EXECUTE ON FUNCTION outbox.give_up TO outbox_admin;
GRANT SELECT ON outbox.inbox_failure, outbox.failing TO outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.keep_targets, outbox.refuses_target, outbox.target_account, outbox.is_same_target TO outbox_relay;
GRANT EXECUTE ON FUNCTION outbox.record_archived TO outbox_admin;
GRANT SELECT ON outbox.archive_state TO outbox_admin;

-- A login may have grants of its own instead of a role. Producers could receive in version 8, but get nothing new.
FOR statement IN
    SELECT format('GRANT %s TO %s', added.privilege, a.grantee::regrole)
    FROM (VALUES ('receive_for', 'EXECUTE ON FUNCTION outbox.note_failure'), ('receive', 'EXECUTE ON FUNCTION outbox.note_failure'),
                 ('discard_pending', 'EXECUTE ON FUNCTION outbox.give_up'),
                 ('record_purge', 'EXECUTE ON FUNCTION outbox.record_archived'), ('lock_groups', 'EXECUTE ON FUNCTION outbox.has_commit_order'),
                 ('move_bookmark', 'EXECUTE ON FUNCTION outbox.keep_targets, outbox.refuses_target, outbox.target_account, outbox.is_same_target')
    ) AS added (sign, privilege)
    JOIN pg_catalog.pg_proc AS f ON (f.pronamespace, f.proname) = (outbox_schema, added.sign)
    CROSS JOIN aclexplode(f.proacl) AS a
    WHERE a.grantee NOT IN (0, f.proowner) AND a.grantee::regrole::text <> 'outbox_producer'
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
