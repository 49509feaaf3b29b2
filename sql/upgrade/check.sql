-- Checks the whole way to the latest version, before the first of several migrations.
DO $check$
DECLARE
    found_version integer := 0;
    would_gain    text;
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

IF to_regprocedure('outbox.schema_version()') IS NOT NULL THEN
    BEGIN
        found_version := outbox.schema_version();
    EXCEPTION WHEN SQLSTATE 'OB003' THEN -- The schema was renamed or copied.
        found_version := outbox.installed_version();
    END;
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

-- Migration 16 moves the payloads into outbox.message, where more logins may be able to read them.
IF found_version BETWEEN 12 AND 15 THEN
    SELECT string_agg(DISTINCT coalesce(nullif(a.grantee, 0)::regrole::text, 'PUBLIC'), ', ') INTO would_gain
    FROM pg_catalog.pg_class AS c
    JOIN pg_catalog.pg_attribute AS payload ON payload.attrelid = c.oid AND payload.attname = 'payload'
    CROSS JOIN aclexplode(c.relacl || payload.attacl) AS a
    WHERE c.oid = to_regclass('outbox.message') AND a.privilege_type = 'SELECT' AND a.grantee <> c.relowner
      AND outbox.serves_since() >= 12 -- Until then, the payloads are in their rows.
      AND NOT has_column_privilege(a.grantee, to_regclass('outbox.payload'), 'payload', 'SELECT')
      AND NOT has_column_privilege(a.grantee, to_regclass('outbox.message_with_payload'), 'payload', 'SELECT');
    IF would_gain IS NOT NULL THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = 'the upgrade would let these roles read payloads, so it has changed nothing: ' || would_gain,
            HINT = 'To allow that, grant them SELECT on outbox.payload. Otherwise limit their SELECT on outbox.message to other columns. '
                || 'Then migrate again.';
    END IF;
END IF;

END
$check$;
