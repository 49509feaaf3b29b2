-- Installs the outbox in one statement, so it succeeds or changes nothing. It does nothing where the outbox is up to date.
-- In a schema that was renamed or copied, it recreates the functions and triggers, and keeps the data and the grants.
-- Run it as the role that is to own the outbox, in a transaction or not.
--
-- The parts between "begin" and "end" are copies. Maintainers edit the files that they name, and run `make schema`.
DO $install$
DECLARE
    messages_before text := current_setting('client_min_messages');
    timeout_before  text := current_setting('lock_timeout');
    is_new          boolean := to_regprocedure('outbox.schema_version()') IS NULL;
    found_version   integer := 0;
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

IF current_setting('server_encoding') <> 'UTF8' THEN
    RAISE EXCEPTION 'the database has the encoding %, but the outbox needs UTF8', current_setting('server_encoding');
END IF;
IF NOT is_new THEN
    BEGIN
        found_version := outbox.schema_version();
        IF found_version >= 26 THEN
            RETURN;
        END IF;
    EXCEPTION WHEN SQLSTATE 'OB003' THEN -- The schema was renamed or copied.
        found_version := outbox.installed_version();
        IF found_version > 26 THEN
            RAISE;
        END IF;
    END;
    IF found_version < 26 THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = format('this SQL installs a new outbox, but there is one of version %s', found_version),
            HINT = format(E'`outbox migrate -\-print-sql -\-from %s` prints the upgrade.', found_version);
    END IF;
ELSIF to_regclass('outbox.message') IS NOT NULL THEN
    RAISE duplicate_table USING MESSAGE = 'the table outbox.message exists, but not the function outbox.schema_version()',
        HINT = 'Use another schema. Or, if this is an outbox of version N, run: '
            || 'CREATE FUNCTION outbox.schema_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN N';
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

SET LOCAL client_min_messages = warning;

-- An administrator may have created the schema, for an owner without CREATE on the database.
IF to_regnamespace(quote_ident((parse_ident('outbox.message'))[1])) IS NULL THEN
    CREATE SCHEMA outbox;
    COMMENT ON SCHEMA outbox IS 'Transactional outbox: messages waiting to be published, and what became of them.';
END IF;

IF is_new THEN

-- begin sql/schema/roles.sql
-- The outbox's four roles, which all databases of a server share. Creating them needs CREATEROLE.
DO $roles$
DECLARE
    missing text;
BEGIN
    FOR missing IN
        SELECT name FROM unnest(ARRAY['outbox_producer', 'outbox_consumer', 'outbox_relay', 'outbox_admin']) AS name
        WHERE to_regrole(name) IS NULL
    LOOP
        BEGIN
            EXECUTE format('CREATE ROLE %I NOLOGIN', missing);
        EXCEPTION
            WHEN duplicate_object OR unique_violation THEN
                NULL; -- Another outbox on this server has just created it.
            WHEN insufficient_privilege THEN
                RAISE insufficient_privilege USING
                    MESSAGE = format('role %s is missing, and %s may not create it', missing, current_user),
                    HINT = E'Ask an administrator to run the output of `outbox migrate -\-print-sql -\-roles`.';
        END;
    END LOOP;
END
$roles$;
-- end sql/schema/roles.sql

-- begin sql/schema/tables.sql
-- Tables and indexes. A change here also needs its ALTER statement in a migration.
--
-- The message table leaves room in each page and index for a row's claimed and marked versions. Its rules are in triggers.sql.

CREATE TABLE outbox.message (
    id                   bigint GENERATED BY DEFAULT AS IDENTITY,
    message_id           uuid NOT NULL DEFAULT '00000000-0000-0000-0000-000000000000',
    created_at           timestamptz NOT NULL DEFAULT now(),
    destination          text COLLATE "C" NOT NULL,
    message_group        text COLLATE "C",
    message_type         text NOT NULL,
    content_type         text NOT NULL DEFAULT 'application/json',
    correlation_id       text,
    traceparent          text,
    tracestate           text,
    headers              jsonb NOT NULL DEFAULT '{}',
    payload              text,
    available_at         timestamptz,
    first_failed_at      timestamptz,
    last_error_code      text,
    last_error           text,
    attempts             integer NOT NULL DEFAULT 0,
    lost_claims          integer NOT NULL DEFAULT 0,
    locked_until         timestamptz,
    claim_token          uuid,
    claimed_by           text,
    dispatched_at        timestamptz,
    broker_message_id    text,
    dead_at              timestamptz,
    dead_reason          text,
    holds_group          boolean NOT NULL DEFAULT false,
    message_id_generated boolean,
    payload_bytes        integer,
    padding              name[],
    first_due_at         timestamptz,
    replay_id            bigint,
    sent_as              uuid,
    erased_at            timestamptz,
    enqueued_as          bigint,
    enqueued_by          bigint,
    PRIMARY KEY (id) WITH (fillfactor = 48)
) WITH (fillfactor = 40, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000,
        autovacuum_vacuum_insert_scale_factor = 0.05, autovacuum_analyze_scale_factor = 0.05, autovacuum_vacuum_cost_limit = 1000);
COMMENT ON TABLE outbox.message IS 'The messages to send, one in each row. Insert a message in the same transaction as the business change.';
COMMENT ON COLUMN outbox.message.id IS 'Order of publication inside a message group. The commit may draw a new one: see enqueued_as. Not a cursor: a lower id can commit later.';
COMMENT ON COLUMN outbox.message.message_id IS 'Identity that every copy carries; unique per destination. The nil UUID or NULL is replaced by a time-ordered UUID.';
COMMENT ON COLUMN outbox.message.created_at IS 'When the row was inserted (start of its transaction).';
COMMENT ON COLUMN outbox.message.destination IS 'Logical name, mapped to a queue or topic by the relay''s setting OUTBOX_DESTINATIONS.';
COMMENT ON COLUMN outbox.message.message_group IS 'Ordering key; NULL: unordered.';
COMMENT ON COLUMN outbox.message.message_type IS 'Logical, versioned name of what happened, such as order.placed.v1.';
COMMENT ON COLUMN outbox.message.content_type IS 'Media type of the payload.';
COMMENT ON COLUMN outbox.message.correlation_id IS 'What the message belongs to; sent as an attribute.';
COMMENT ON COLUMN outbox.message.traceparent IS 'W3C trace context of the producer; sent as an attribute.';
COMMENT ON COLUMN outbox.message.tracestate IS 'W3C trace state of the producer; sent as an attribute if there is room.';
COMMENT ON COLUMN outbox.message.headers IS 'Further message attributes: an object of strings (String) and numbers (Number).';
COMMENT ON COLUMN outbox.message.payload IS 'The body, which is sent byte for byte. Never NULL.';
COMMENT ON COLUMN outbox.message.available_at IS 'Earliest next attempt: scheduled delivery or backoff. NULL: at once.';
COMMENT ON COLUMN outbox.message.first_failed_at IS 'When publication first failed, since the last redrive.';
COMMENT ON COLUMN outbox.message.last_error_code IS 'Code of the latest failure.';
COMMENT ON COLUMN outbox.message.last_error IS 'Text of the latest failure, bounded; never a payload.';
COMMENT ON COLUMN outbox.message.attempts IS 'Claims that count, the latest included. Given back where the message was not at fault.';
COMMENT ON COLUMN outbox.message.lost_claims IS 'Claims in a row that ended without an outcome: their relay died, or lost the database.';
COMMENT ON COLUMN outbox.message.locked_until IS 'End of the lease of the latest claim; past or NULL: not leased.';
COMMENT ON COLUMN outbox.message.claim_token IS 'Fence of the latest claim, fresh each time: a mark must bring it.';
COMMENT ON COLUMN outbox.message.claimed_by IS 'Which relay claimed it last. Once it is set, outbox.cancel and outbox.reschedule are too late.';
COMMENT ON COLUMN outbox.message.dispatched_at IS 'When SNS or SQS had accepted the message and the relay marked it.';
COMMENT ON COLUMN outbox.message.broker_message_id IS 'The id that SNS or SQS gave the message.';
COMMENT ON COLUMN outbox.message.dead_at IS 'When the relay gave the message up. It stays until a person redrives it.';
COMMENT ON COLUMN outbox.message.dead_reason IS 'Which rule ended it: defect, refused, attempts_exhausted or expired.';
COMMENT ON COLUMN outbox.message.holds_group IS 'Whether this dead message keeps the rest of its group waiting: its destination is set to on_dead = hold.';
COMMENT ON COLUMN outbox.message.message_id_generated IS 'True if the producer gave no message id; unknown before version 12. The migrate-in views hide these rows.';
COMMENT ON COLUMN outbox.message.payload_bytes IS 'Size of the payload when it was inserted. NULL in some rows from before version 16.';
COMMENT ON COLUMN outbox.message.padding IS 'Filler that makes Postgres keep the payload in its TOAST storage, so that claims and marks do not copy it. Ignore it.';
COMMENT ON COLUMN outbox.message.first_due_at IS 'When it first became due, saved at its first failure because retries overwrite available_at. A destination''s max_age counts from it.';
COMMENT ON COLUMN outbox.message.replay_id IS 'Set in a copy that `outbox replay` inserted: the id in outbox.replay and outbox.audit.';
COMMENT ON COLUMN outbox.message.sent_as IS 'Set in a copy that keeps the message id of its original. The relay sends this id instead of message_id.';
COMMENT ON COLUMN outbox.message.erased_at IS 'When `outbox erase` removed its payload and headers. It can''t be sent again.';
COMMENT ON COLUMN outbox.message.enqueued_as IS 'The id that the enqueue returned, if the commit drew a new one. Otherwise NULL.';
COMMENT ON COLUMN outbox.message.enqueued_by IS 'The transaction that inserted it, if its commit had to check the order of the group. Ignore it.';

CREATE UNIQUE INDEX message_identity_idx ON outbox.message (message_id, destination) WITH (fillfactor = 65);
COMMENT ON INDEX outbox.message_identity_idx IS 'Serves outbox.enqueue: one row per message id and destination.';
CREATE INDEX message_dead_idx ON outbox.message (destination, id) WHERE dead_at IS NOT NULL;
COMMENT ON INDEX outbox.message_dead_idx IS 'Serves redrive and the backlog: dead rows per destination.';
CREATE INDEX message_dead_waiting_idx ON outbox.message (destination)
    WHERE dead_reason <> 'expired' AND last_error_code IS DISTINCT FROM 'erased';
COMMENT ON INDEX outbox.message_dead_waiting_idx IS 'Serves the alarm dead-waiting: dead rows that are neither expired nor erased.';
CREATE INDEX message_fresh_idx ON outbox.message (destination, id)
    WHERE message_group IS NULL AND available_at IS NULL AND dispatched_at IS NULL AND dead_at IS NULL;
COMMENT ON INDEX outbox.message_fresh_idx IS 'Serves claim: ungrouped rows that are due at once, per destination in order of publication.';
CREATE INDEX message_scheduled_idx ON outbox.message (destination, available_at, id)
    WHERE message_group IS NULL AND available_at IS NOT NULL AND dispatched_at IS NULL AND dead_at IS NULL;
COMMENT ON INDEX outbox.message_scheduled_idx IS 'Serves claim: ungrouped rows that are scheduled or retrying, per destination by the time they are due.';
CREATE INDEX message_group_idx ON outbox.message (destination, message_group, id)
    WHERE message_group IS NOT NULL AND dispatched_at IS NULL AND (dead_at IS NULL OR holds_group);
COMMENT ON INDEX outbox.message_group_idx IS 'Serves groups and claim_groups: the unfinished rows of a message group in order of publication.';
CREATE INDEX message_age_idx ON outbox.message (destination, COALESCE(first_failed_at, GREATEST(created_at, available_at)))
    WHERE (message_group IS NOT NULL OR available_at IS NOT NULL) AND dispatched_at IS NULL AND dead_at IS NULL;
COMMENT ON INDEX outbox.message_age_idx IS 'Serves due and the backlog: since when the oldest message has been due; for ungrouped fresh rows message_fresh_idx tells.';
CREATE INDEX message_held_idx ON outbox.message (destination, message_group) WHERE holds_group;
COMMENT ON INDEX outbox.message_held_idx IS 'Serves due and the backlog: the groups that a dead message holds.';
CREATE INDEX message_suspect_idx ON outbox.message (destination)
    WHERE lost_claims > 0 AND dispatched_at IS NULL AND dead_at IS NULL;
COMMENT ON INDEX outbox.message_suspect_idx IS 'Serves due: whether there are messages whose claims were lost.';
CREATE INDEX message_enqueued_as_idx ON outbox.message (enqueued_as) WHERE enqueued_as IS NOT NULL;
COMMENT ON INDEX outbox.message_enqueued_as_idx IS 'Finds a message by the id that its enqueue returned, after the commit drew a new one.';

CREATE TABLE outbox.destination (
    name              text COLLATE "C" NOT NULL,
    paused_at         timestamptz,
    paused_by         text,
    pause_reason      text,
    failed_requests   integer NOT NULL DEFAULT 0,
    last_error_code   text,
    breaker_opened_at timestamptz,
    probe_at          timestamptz,
    failed_probes     integer NOT NULL DEFAULT 0,
    probe_token       uuid,
    max_bytes         integer,
    commit_order      boolean NOT NULL DEFAULT false,
    target            text,
    target_seen_at    timestamptz,
    claim_check       text,
    ordered_groups    boolean NOT NULL DEFAULT true,
    kept_target       text,
    kept_stamp        text,
    refused_target    text,
    refused_at        timestamptz,
    lacks_relay       boolean NOT NULL DEFAULT false,
    reaches_aws       boolean NOT NULL DEFAULT false,
    refused_by        text,
    refused_emulator  boolean NOT NULL DEFAULT false,
    served_until      timestamptz,
    PRIMARY KEY (name),
    CONSTRAINT destination_max_bytes_of_one CHECK (max_bytes IS NULL OR name <> '*'),
    CONSTRAINT destination_max_bytes_range CHECK (max_bytes BETWEEN 1024 AND 16777216),
    CONSTRAINT destination_paused_by_someone CHECK ((paused_at IS NULL) = (paused_by IS NULL)),
    CONSTRAINT destination_probed_when_open CHECK ((breaker_opened_at IS NULL) = (probe_at IS NULL))
);
COMMENT ON TABLE outbox.destination IS 'State of a destination that all relays share. A destination without a row is in its normal state.';
COMMENT ON COLUMN outbox.destination.name IS 'Logical name, as in outbox.message.destination; ''*'' stands for all.';
COMMENT ON COLUMN outbox.destination.paused_at IS 'Since when claims leave the destination out; NULL: not paused.';
COMMENT ON COLUMN outbox.destination.paused_by IS 'Who paused it.';
COMMENT ON COLUMN outbox.destination.pause_reason IS 'Why it is paused.';
COMMENT ON COLUMN outbox.destination.failed_requests IS 'Requests in a row that failed as a whole, of all relays.';
COMMENT ON COLUMN outbox.destination.last_error_code IS 'Error code of the latest of them.';
COMMENT ON COLUMN outbox.destination.breaker_opened_at IS 'Since when claims leave the destination out because its requests fail; NULL: the breaker is closed.';
COMMENT ON COLUMN outbox.destination.probe_at IS 'When a relay may try the destination again, with a single message.';
COMMENT ON COLUMN outbox.destination.failed_probes IS 'Probes that failed since the breaker opened; each doubles the wait for the next.';
COMMENT ON COLUMN outbox.destination.probe_token IS 'Token of the claim that probes the destination.';
COMMENT ON COLUMN outbox.destination.max_bytes IS 'Most bytes of a message, with all attributes, that outbox.enqueue takes for the destination; NULL: 1048576, the most that SQS takes. A topic takes 262144 unless it was given more. More than 1048576 needs the relay''s setting claim_check.';
COMMENT ON COLUMN outbox.destination.commit_order IS 'Whether transactions that enqueue to the same group take turns, so that no id changes at a commit. Set it with the command outbox commit-order.';
COMMENT ON COLUMN outbox.destination.target IS 'The queue, topic or bus that a relay last had for it in its settings, as that relay spelt it.';
COMMENT ON COLUMN outbox.destination.target_seen_at IS 'When a relay last recorded the target.';
COMMENT ON COLUMN outbox.destination.claim_check IS 'Where a relay last stored its large bodies, so that `outbox erase` can find them.';
COMMENT ON COLUMN outbox.destination.ordered_groups IS 'The option ordered_groups, as a relay last had it in its settings. If it is false, a commit never draws new ids.';
COMMENT ON COLUMN outbox.destination.kept_target IS E'The target that relays must have. It is never an emulator''s. Change it with `outbox resume -\-target`.';
COMMENT ON COLUMN outbox.destination.kept_stamp IS 'Unused. Programs of 0.12.0 write it.';
COMMENT ON COLUMN outbox.destination.refused_target IS 'The target of a relay that was refused lately.';
COMMENT ON COLUMN outbox.destination.refused_at IS 'When that relay was last refused, to within a minute.';
COMMENT ON COLUMN outbox.destination.lacks_relay IS 'Whether a relay was refused while no other was serving the destination.';
COMMENT ON COLUMN outbox.destination.reaches_aws IS 'Whether a relay has had kept_target with an endpoint of AWS. A relay at an emulator is then refused.';
COMMENT ON COLUMN outbox.destination.refused_by IS 'The name of the refused relay.';
COMMENT ON COLUMN outbox.destination.refused_emulator IS 'Whether refused_target has an emulator''s account, or is kept_target at an emulator''s endpoint.';
COMMENT ON COLUMN outbox.destination.served_until IS 'By when a relay with kept_target will poll again. It is renewed only while refused_target is set.';

CREATE TABLE outbox.inbox (
    consumer    text NOT NULL,
    message_id  uuid NOT NULL,
    received_at timestamptz NOT NULL DEFAULT now(),
    expires_at  timestamptz,
    PRIMARY KEY (consumer, message_id)
);
COMMENT ON TABLE outbox.inbox IS 'Messages that a consumer has taken, so that a copy has no second effect. A row without expires_at stays until you delete it.';
COMMENT ON COLUMN outbox.inbox.consumer IS 'Name of the consumer: each takes a message once.';
COMMENT ON COLUMN outbox.inbox.message_id IS 'The message''s identity, from its attribute message_id.';
COMMENT ON COLUMN outbox.inbox.received_at IS 'When it was taken (start of the consumer''s transaction).';
COMMENT ON COLUMN outbox.inbox.expires_at IS 'When the row may be purged. NULL means never.';

CREATE TABLE outbox.audit (
    id         bigint GENERATED ALWAYS AS IDENTITY,
    acted_at   timestamptz NOT NULL DEFAULT now(),
    actor      text NOT NULL,
    db_user    text NOT NULL DEFAULT SESSION_USER,
    action     text NOT NULL,
    selection  jsonb NOT NULL DEFAULT '{}',
    n_messages bigint NOT NULL,
    reason     text NOT NULL,
    details    jsonb NOT NULL DEFAULT '{}',
    changed_ids int8multirange,
    PRIMARY KEY (id),
    CONSTRAINT audit_reason_given CHECK (reason <> '')
);
COMMENT ON TABLE outbox.audit IS 'What operators did. Each row is written in the same transaction as its change.';
COMMENT ON COLUMN outbox.audit.id IS 'Order of the deeds.';
COMMENT ON COLUMN outbox.audit.acted_at IS 'When.';
COMMENT ON COLUMN outbox.audit.actor IS 'Who, as the program was told.';
COMMENT ON COLUMN outbox.audit.db_user IS 'Who, as the database knows.';
COMMENT ON COLUMN outbox.audit.action IS 'What: redrive, discard, reroute, replay, cancel_replay, erase, give_up, pause, resume, accept_target, commit_order_on or commit_order_off.';
COMMENT ON COLUMN outbox.audit.selection IS 'Which messages, message group or destination, as asked for. A large redrive or discard has a row for each of its transactions, with the same operation.';
COMMENT ON COLUMN outbox.audit.n_messages IS 'How many messages it changed; 0 for a destination''s pause or resume.';
COMMENT ON COLUMN outbox.audit.reason IS 'Why, as the operator said.';
COMMENT ON COLUMN outbox.audit.details IS 'What no other table has any more, by id: the message ids of what was discarded; the old and the new message id of what was redriven with a fresh one; the old destination of what was rerouted; the message ids of what was given up, by inbox id.';
COMMENT ON COLUMN outbox.audit.changed_ids IS 'The ids of the messages that it changed. For a discard, also those that their enqueues returned. NULL if they were not recorded.';

CREATE INDEX audit_changed_idx ON outbox.audit USING gist (changed_ids) WHERE changed_ids IS NOT NULL;
COMMENT ON INDEX outbox.audit_changed_idx IS 'Finds the operations that changed a message.';

CREATE INDEX audit_without_ids_idx ON outbox.audit (acted_at) WHERE changed_ids IS NULL;
COMMENT ON INDEX outbox.audit_without_ids_idx IS 'Finds the rest of a message''s history: replays, changes by hand, and those of earlier releases.';

CREATE INDEX audit_acted_idx ON outbox.audit (acted_at);
COMMENT ON INDEX outbox.audit_acted_idx IS 'Serves demand_audit: the rows of this transaction.';

CREATE INDEX audit_erasure_idx ON outbox.audit ((coalesce(selection ->> 'message_group_sha256', selection ->> 'correlation_id_sha256')))
    WHERE action = 'erase';
COMMENT ON INDEX outbox.audit_erasure_idx IS 'Lets a replay leave out what was erased.';

CREATE INDEX audit_new_ids_idx ON outbox.audit (id) WHERE action = 'redrive' AND details <> '{}';
COMMENT ON INDEX outbox.audit_new_ids_idx IS 'Lets an erasure find earlier message ids, which name large bodies.';

CREATE TABLE outbox.run (
    id         bigint GENERATED ALWAYS AS IDENTITY,
    function   text COLLATE "C" NOT NULL,
    run_by     text NOT NULL,
    db_user    text NOT NULL DEFAULT SESSION_USER,
    started_at timestamptz NOT NULL,
    ended_at   timestamptz NOT NULL,
    error_code text,
    report     jsonb NOT NULL,
    PRIMARY KEY (id),
    CONSTRAINT run_by_length CHECK (char_length(run_by) <= 256),
    CONSTRAINT run_ended_after_start CHECK (ended_at >= started_at),
    CONSTRAINT run_error_code_length CHECK (char_length(error_code) <= 256),
    CONSTRAINT run_function_known CHECK (function IN ('relay', 'purge')),
    CONSTRAINT run_report_length CHECK (octet_length(report::text) <= 8192),
    CONSTRAINT run_report_object CHECK (jsonb_typeof(report) = 'object')
);
COMMENT ON TABLE outbox.run IS 'The runs of the last seven days, but at most 50,000 of relays. Each function''s latest run stays. A run that was killed, or could not reach the database, has no row. Idle runs of a relay share a row, which shows the latest. Its report has idle_since.';
COMMENT ON COLUMN outbox.run.id IS 'Order in which they were written down.';
COMMENT ON COLUMN outbox.run.function IS 'What ran: relay or purge, as a function or from the command line.';
COMMENT ON COLUMN outbox.run.run_by IS 'Who ran it, for people; of a relay the same as in claimed_by.';
COMMENT ON COLUMN outbox.run.db_user IS 'Who ran it, as the database knows.';
COMMENT ON COLUMN outbox.run.started_at IS 'When it began: its end less its own duration.';
COMMENT ON COLUMN outbox.run.ended_at IS 'When it was written down, right after its end.';
COMMENT ON COLUMN outbox.run.error_code IS 'Code of the error that ended it; NULL: it was through.';
COMMENT ON COLUMN outbox.run.report IS 'What it did: the numbers of its report. A failed run has done these, too.';

CREATE INDEX run_latest_idx ON outbox.run (function, ended_at);
COMMENT ON INDEX outbox.run_latest_idx IS 'Serves last_runs and record_run: the latest run of a function, and those that are old.';

CREATE TABLE outbox.wake (
    due_at timestamptz NOT NULL,
    PRIMARY KEY (due_at)
);
COMMENT ON TABLE outbox.wake IS 'The delayed wake messages that relays have sent, so that they send no more than needed. Deleting rows is safe.';
COMMENT ON COLUMN outbox.wake.due_at IS 'When the wake message arrives.';
-- end sql/schema/tables.sql

-- begin sql/schema/storage.sql
-- Keeps payloads out of the rows that claims and marks rewrite, with Postgres's own TOAST storage.
--
-- Postgres moves values to TOAST only from a row of over 2 kB. So complete_message adds 2 kB of padding to a row with a sizeable
-- payload. Postgres first moves out the payload and any longer headers. Only then does it compress columns with storage MAIN, and the
-- padding shrinks to about 50 bytes. The padding is a name[] because that type is large on disk and short in dumps and query results.
--
-- A row without padding is larger, and otherwise the same.
ALTER TABLE outbox.message
    ALTER COLUMN padding SET STORAGE MAIN,
    ALTER COLUMN destination SET STORAGE MAIN,
    ALTER COLUMN message_group SET STORAGE MAIN,
    ALTER COLUMN message_type SET STORAGE MAIN,
    ALTER COLUMN content_type SET STORAGE MAIN,
    ALTER COLUMN correlation_id SET STORAGE MAIN,
    ALTER COLUMN traceparent SET STORAGE MAIN,
    ALTER COLUMN tracestate SET STORAGE MAIN;

-- lz4 is several times faster than the default compression, and packs JSON as tightly.
DO $compression$
BEGIN
    ALTER TABLE outbox.message ALTER COLUMN payload SET COMPRESSION lz4, ALTER COLUMN padding SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
    NULL; -- This server was built without it.
END
$compression$;
-- end sql/schema/storage.sql

-- begin sql/schema/views.sql
-- Views for people.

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

ELSE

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

SET LOCAL lock_timeout = '3s';
DELETE FROM outbox.relay_bookmark;
DELETE FROM outbox.late_message;

END IF;

-- begin sql/schema/guard.sql
-- Stops a schema that was renamed or copied from acting on the original, until `outbox migrate` has recreated its functions.
--
-- A function body in quotes names its schema as text, which a rename doesn't change. But Postgres binds a RETURN body, a parameter's
-- default and a view to the objects themselves. Each way into the schema has one of these checks:
--
--   Most public functions   A RETURN body calls check_schema. What doesn't fit in one expression is in a function do_NAME.
--   enqueue, lock_groups    A RETURN body allows no parameter of any type, and slows an unprepared call by 15%. So one default calls
--                           check_schema, and the body calls check_caller in case that argument is given.
--   Triggers                They compare TG_TABLE_SCHEMA.
--   Programs                They call schema_version before any internal function.
--
-- Both checks are IMMUTABLE, so they run only while a statement is planned. Postgres discards all plans when a schema is created or renamed.

CREATE OR REPLACE FUNCTION outbox.installed_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 26;
COMMENT ON FUNCTION outbox.installed_version IS 'Part of outbox.schema_version. It also works in a schema that was renamed or copied.';

CREATE OR REPLACE FUNCTION outbox.check_schema(neighbour regprocedure DEFAULT 'outbox.installed_version()') RETURNS text
LANGUAGE plpgsql IMMUTABLE
AS $function$
DECLARE
    actual text;
BEGIN
    -- The quick test fails if the schema is in the search_path.
    IF neighbour::text = quote_ident((parse_ident('outbox.message'))[1]) || '.installed_version()' THEN
        RETURN actual; -- NULL. Returning a variable needs no expression.
    END IF;
    actual := (pg_identify_object_as_address('pg_catalog.pg_proc'::regclass, neighbour, 0)).object_names[1];
    IF actual <> (parse_ident('outbox.message'))[1] THEN
        RAISE SQLSTATE 'OB003' USING MESSAGE = format(
            'the outbox in schema %1$s was renamed or copied from %2$s: run `outbox migrate` for schema %1$s',
            to_json(actual), to_json((parse_ident('outbox.message'))[1]));
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_schema IS 'Raises the error OB003 if the schema was renamed or copied, so that its functions name another one. Otherwise it returns NULL.';

-- A copy's function calls the original's check_caller, which must find out where its caller is. PG_ROUTINE_OID needs Postgres 16.
CREATE OR REPLACE FUNCTION outbox.check_caller(witness anyarray) RETURNS text
LANGUAGE plpgsql IMMUTABLE
AS $function$
DECLARE
    own_name   CONSTANT text := (parse_ident('outbox.message'))[1];
    own        CONSTANT regnamespace := to_regnamespace(quote_ident(own_name));
    frame      CONSTANT text := '"?(enqueue|enqueue_strict|enqueue_many|lock_groups)"?[(]"?(text|jsonb)"?[[,]';
    caller     regnamespace;
    stack      text COLLATE "C";
    copy       record;
    statements text;
    own_call   text;
    copys_call text;
BEGIN
    -- The witness got its type when this session compiled the caller, so it shows a rename since then. Callers wrap it in
    -- CASE WHEN false, which makes it a constant.
    caller := to_regnamespace((pg_identify_object('pg_catalog.pg_type'::regclass, pg_typeof(witness), 0)).schema);

    -- The call stack has the name that the caller had then. The words around it depend on the server's language.
    IF caller = own THEN
        GET DIAGNOSTICS stack = PG_CONTEXT;
        caller := to_regnamespace((regexp_match(stack, '((("[^"]*")+|[a-z0-9_]+)[.])?' || frame, 'n'))[2]);
    END IF;

    -- That name lacks a schema that was in the search_path. Then a copy that still names this schema counts as the caller if a
    -- calling statement names it, or if neither those statements nor the search_path lead here.
    IF caller IS NULL THEN
        FOR copy IN
            SELECT n.oid, n.nspname
            FROM pg_catalog.pg_proc AS f
            JOIN pg_catalog.pg_namespace AS n ON n.oid = f.pronamespace
            WHERE f.proname = 'check_schema' AND n.oid <> own
              AND strpos(replace(f.prosrc, '"', ''), replace('''outbox.message''', '"', '')) > 0
        LOOP
            -- The statements follow the caller's frame. Each text becomes lower-case words, with a space before each.
            SELECT words[1], words[2], words[3] INTO statements, own_call, copys_call
            FROM (SELECT array_agg(regexp_replace(' ' || lower(replace(phrase, '"', '')), E'[^a-z0-9_.\\u0080-\\U0010FFFF]+', ' ', 'g')) AS words
                  FROM unnest(ARRAY[concat(array_to_string((regexp_split_to_array(stack, frame))[2:], ' '), ' ', current_query()),
                                    own_name || '.enqueue', copy.nspname || '.enqueue']) AS phrase) AS plain;
            IF strpos(statements, copys_call) > 0
               OR NOT pg_function_is_visible('outbox.check_caller'::regproc)
                  AND (strpos(statements, own_call) = 0 OR statements ~ ' enqueue(_strict|_many)? ')
            THEN
                caller := copy.oid;
            END IF;
        END LOOP;
    END IF;

    IF caller <> own THEN
        RAISE SQLSTATE 'OB003' USING MESSAGE = format(
            'the outbox in schema %1$s was renamed or copied from %2$s: run `outbox migrate` for schema %1$s',
            to_json((parse_ident(caller::text))[1]), to_json(own_name));
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_caller IS 'Raises the error OB003 if a function of a copied schema has called it. Otherwise it returns NULL.';
-- end sql/schema/guard.sql

-- begin sql/schema/version.sql
-- What every program checks at its start. The version's number is in guard.sql.

CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.installed_version() END;
COMMENT ON FUNCTION outbox.schema_version IS 'Number of the latest migration; every program checks it at its start.';

CREATE OR REPLACE FUNCTION outbox.serves_since() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 25;
COMMENT ON FUNCTION outbox.serves_since IS 'Number of the oldest migration whose programs still work with this outbox, so that functions can be deployed after a migration.';
-- end sql/schema/version.sql

-- begin sql/schema/checks.sql
-- What outbox.enqueue refuses. shared/outbox/src/check.rs has the same rules for the relay.

-- In every transaction, Postgres prepares each expression anew when it first reaches it. That costs more than evaluating it. So each
-- step starts with one short test, and the details and the wording are in statements that a valid message rarely reaches.
CREATE OR REPLACE FUNCTION outbox.check_message(
    destination text, message_type text, payload text, message_group text, headers jsonb, available_at timestamptz,
    correlation_id text, traceparent text, content_type text
) RETURNS text[]
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    sent_text text := concat(payload, message_type, correlation_id, traceparent, content_type);
    problem   text;
    own_names text[];
    header    record;
    n_headers integer;
    n_bytes   integer;
    max_bytes integer;
    accepted  text[]; -- NULL. Returning a variable needs no expression.
BEGIN
    -- 1. The arguments other than the headers.
    problem := CASE
        WHEN (char_length(destination) <@ int4range '[1, 128]') IS NOT TRUE THEN 'destination'
        WHEN destination = '*' THEN 'wildcard'
        WHEN (char_length(message_type) <@ int4range '[1, 256]') IS NOT TRUE THEN 'message_type'
        WHEN (payload <> '') IS NOT TRUE THEN 'payload'
        WHEN NOT octet_length(message_group) <@ int4range '[1, 1024]' THEN 'message_group'
        WHEN NOT isfinite(available_at) THEN 'available_at'
        WHEN sent_text ~ E'[\\u0001-\\u0008\\u000B\\u000C\\u000E-\\u001F\\uFFFE\\uFFFF]' THEN 'character'
    END;
    IF problem IS NOT NULL THEN
        RETURN CASE problem
            WHEN 'destination' THEN ARRAY['destination', outbox.length_problem(destination), '1 to 128 characters', $$'orders'$$]
            WHEN 'wildcard' THEN ARRAY['destination', 'is *, which stands for all destinations', 'the name of one', $$'orders'$$]
            WHEN 'message_type' THEN
                ARRAY['message_type', outbox.length_problem(message_type), '1 to 256 characters', $$'order.placed.v1'$$]
            WHEN 'payload' THEN ARRAY['payload', outbox.length_problem(payload), '1 byte or more', $$'{"id": 42}'$$]
            WHEN 'message_group' THEN
                ARRAY['message_group', outbox.length_problem(message_group), '1 to 1024 bytes, or NULL for no order', $$'customer-7'$$]
            WHEN 'available_at' THEN
                ARRAY['available_at', format('is %s', available_at), 'any finite time, also in the past', $$now() + interval '1 hour'$$]
            WHEN 'character' THEN (
                SELECT ARRAY[argument, wording, 'tab, line feed, carriage return, and U+0020 and above except U+FFFE and U+FFFF', example]
                FROM (VALUES (1, 'payload', payload, $$'{"id": 42}'$$),
                             (2, 'message_type', message_type, $$'order.placed.v1'$$),
                             (3, 'correlation_id', correlation_id, $$'order-42'$$),
                             (4, 'traceparent', traceparent, $$'00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01'$$),
                             (5, 'content_type', content_type, $$'application/json'$$)) AS given (place, argument, value, example)
                CROSS JOIN outbox.character_problem(value) AS wording
                WHERE wording IS NOT NULL
                ORDER BY place
                LIMIT 1)
        END;
    END IF;

    -- 2. The headers. This test must catch everything that the block below it refuses, and may catch more.
    -- A number below 1e20 with up to 18 decimals has at most 38 digits. Without the flag s, [^...] would not match a line feed.
    IF headers <> '{}' THEN
        sent_text := sent_text || headers::text; -- Headers are at least as long in JSON as they are in attributes.
        IF jsonb_typeof(headers) <> 'object'
           OR jsonb_array_length(jsonb_path_query_array(headers, '$.*')) > 8
           OR jsonb_exists_any(headers, '{"", message_id, message_type, content_type, correlation_id, traceparent}')
           OR octet_length(headers::text) > 256 AND jsonb_path_exists(headers, '$.keyvalue().key ? (@ like_regex "^.{64}")', '{}', true)
           OR jsonb_path_exists(headers, E'strict $.keyvalue() ? (
                  @.key like_regex "[^A-Za-z0-9_-]" flag "s"
                      && @.key like_regex "[^A-Za-z0-9_.-]|^([Aa][Ww][Ss]|[Aa][Mm][Aa][Zz][Oo][Nn])?[.]|[.]$|[.][.]" flag "s"
                  || !(@.value.type() == "string" && @.value != ""
                           && !(@.value like_regex "[\\\\u0001-\\\\u0008\\\\u000B\\\\u000C\\\\u000E-\\\\u001F\\\\uFFFE\\\\uFFFF]")
                       || @.value.type() == "number" && @.value.abs() < 1e20 && @.value % 1e-18 == 0))', '{}', true)
        THEN
            IF jsonb_typeof(headers) <> 'object' THEN
                RETURN ARRAY['headers', format('is a JSON %s', jsonb_typeof(headers)),
                             'a JSON object of strings and numbers', $$'{"tenant": "acme"}'$$];
            END IF;
            own_names := ARRAY['message_id', 'message_type',
                               CASE WHEN content_type <> '' THEN 'content_type' END,
                               CASE WHEN correlation_id <> '' THEN 'correlation_id' END,
                               CASE WHEN traceparent <> '' THEN 'traceparent' END];
            n_headers := 0;
            FOR header IN SELECT key, jsonb_typeof(value) AS kind, value #>> '{}' AS value FROM jsonb_each(headers) LOOP
                problem := outbox.header_name_problem(header.key, own_names);
                IF problem IS NOT NULL THEN
                    RETURN ARRAY['headers', format('has the name %s, which %s', to_json(left(header.key, 64)), problem),
                                 'names of 1 to 256 of the characters A-Z a-z 0-9 _ - and single periods inside',
                                 $$'{"tenant.id": "acme"}'$$];
                END IF;
                problem := outbox.header_value_problem(header.kind, header.value);
                IF problem IS NOT NULL THEN
                    RETURN ARRAY['headers', format('entry %s %s', to_json(header.key), problem),
                                 'a non-empty string, or a number of up to 38 digits between 1e-128 and 1e126',
                                 $$'{"tenant": "acme", "amount": 1.10}'$$];
                END IF;
                n_headers := n_headers + 1;
            END LOOP;
            IF n_headers > 8 THEN
                RETURN ARRAY['headers', format('has %s entries', n_headers),
                             '8, because SQS takes 10 attributes, and message_id and message_type use two',
                             $$'{"tenant": "acme"}'$$];
            END IF;
        END IF;
    END IF;

    -- 3. The size. The relay's own attributes add at most 125 bytes to the text, and no destination's limit is below 1024.
    IF octet_length(sent_text) <= 1024 - 125 THEN
        RETURN accepted;
    END IF;
    max_bytes := outbox.most_bytes(destination);
    IF octet_length(sent_text) <= least(max_bytes, 1048576) - 125 THEN
        RETURN accepted;
    END IF;

    -- An attribute counts with its name, its value, and six bytes for `String` or `Number`. A message id has 36 bytes.
    -- The relay's own attributes fill the ten places that the headers leave, in this order. Empty ones are not sent.
    n_headers := (SELECT count(*) FROM jsonb_object_keys(headers));
    SELECT octet_length(payload) + sum(octet_length(key) + 6 + value_bytes) INTO n_bytes
    FROM (
        SELECT key, octet_length(value) AS value_bytes FROM jsonb_each_text(headers)
        UNION ALL
        (SELECT key, value_bytes
         FROM (VALUES (1, 'message_id', 36),
                      (2, 'message_type', octet_length(message_type)),
                      (CASE WHEN content_type = 'application/json' THEN 6 ELSE 3 END, 'content_type', octet_length(content_type)),
                      (4, 'correlation_id', octet_length(correlation_id)),
                      (5, 'traceparent', octet_length(traceparent))) AS own (place, key, value_bytes)
         WHERE value_bytes > 0
         ORDER BY place
         LIMIT 10 - n_headers)
    ) AS attributes;

    IF n_bytes > max_bytes THEN
        RETURN ARRAY['payload', format('has %s bytes, %s with all attributes', octet_length(payload), n_bytes),
                     format('%s bytes with all attributes (outbox.destination.max_bytes). ', max_bytes)
                         || 'A queue or topic can get a larger body through S3: give the destination a claim_check, then raise that limit '
                         || '(docs/guides/large-messages.md)',
                     $$'{"s3_key": "exports/2031.json"}'$$];
    END IF;
    -- Above 1 MiB the body goes to S3, and the attributes are sent with a pointer to it. One of the ten holds the body's size.
    IF n_bytes > 1048576 AND n_bytes - octet_length(payload) > 1046528 THEN
        RETURN ARRAY['headers', format('have %s bytes with the relay''s own attributes', n_bytes - octet_length(payload)),
                     '1046528 bytes together; only a payload can go to S3', $$'{"tenant": "acme"}'$$];
    END IF;
    IF n_bytes > 1048576 AND n_headers > 7 THEN
        RETURN ARRAY['headers', format('has %s entries', n_headers), '7 if the message has more than 1048576 bytes',
                     $$'{"tenant": "acme"}'$$];
    END IF;
    RETURN accepted;
END
$function$;
COMMENT ON FUNCTION outbox.check_message IS 'Part of outbox.enqueue: why a message could never be sent, as the argument, what is wrong, what is allowed and an example; NULL if it could.';

-- PL/pgSQL keeps the query's plan. An SQL function would plan it in every transaction.
CREATE OR REPLACE FUNCTION outbox.most_bytes(destination text) RETURNS integer
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    own_limit integer;
BEGIN
    SELECT state.max_bytes INTO own_limit FROM outbox.destination AS state WHERE state.name = most_bytes.destination COLLATE "C";
    RETURN coalesce(own_limit, 1048576);
END
$function$;
COMMENT ON FUNCTION outbox.most_bytes IS 'Part of outbox.enqueue: most bytes of a message for that destination, with all attributes.';

CREATE OR REPLACE FUNCTION outbox.length_problem(value text) RETURNS text
LANGUAGE sql IMMUTABLE
AS $function$
    SELECT CASE
        WHEN value IS NULL THEN 'is NULL'
        WHEN value = '' THEN 'is empty'
        ELSE format('has %s characters in %s bytes', char_length(value), octet_length(value))
    END
$function$;
COMMENT ON FUNCTION outbox.length_problem IS 'Part of outbox.enqueue: how long a text is, in words.';

CREATE OR REPLACE FUNCTION outbox.character_problem(value text) RETURNS text
LANGUAGE sql IMMUTABLE
AS $function$
    SELECT format('has the character U+%s at byte %s, which SQS and SNS do not carry',
                  lpad(upper(to_hex(ascii(c))), 4, '0'), octet_length(left(value, position(c IN value) - 1)))
    FROM substring(value, E'[\\u0001-\\u0008\\u000B\\u000C\\u000E-\\u001F\\uFFFE\\uFFFF]') AS c
    WHERE c IS NOT NULL
$function$;
COMMENT ON FUNCTION outbox.character_problem IS 'Part of outbox.enqueue: code point and place of the first character that SQS and SNS do not carry; NULL if they carry all.';

CREATE OR REPLACE FUNCTION outbox.header_name_problem(name text, own_names text[]) RETURNS text
LANGUAGE sql IMMUTABLE
AS $function$
    SELECT CASE
        WHEN name = '' THEN 'is empty'
        WHEN octet_length(name) > 256 THEN 'is longer than 256 characters'
        WHEN name ~ '[^A-Za-z0-9_.-]' THEN 'has a character other than A-Z a-z 0-9 _ - .'
        WHEN name ~* '^(aws|amazon)[.]' THEN 'has the prefix AWS. or Amazon., which is reserved'
        WHEN name ~ '^[.]|[.]$|[.][.]' THEN 'has a leading, trailing or doubled period'
        WHEN name = ANY (own_names) THEN 'is one of the relay''s own attributes'
    END
$function$;
COMMENT ON FUNCTION outbox.header_name_problem IS 'Part of outbox.enqueue: why a header can''t have that name; NULL if it can.';

CREATE OR REPLACE FUNCTION outbox.header_value_problem(kind text, value text) RETURNS text
LANGUAGE sql IMMUTABLE
AS $function$
    SELECT CASE
        WHEN kind NOT IN ('string', 'number') THEN format('is a JSON %s', kind)
        WHEN value = '' THEN 'is empty'
        WHEN kind = 'string' THEN outbox.character_problem(value)
        WHEN length(trim(BOTH '0' FROM translate(value, '-.', ''))) > 38 THEN 'has more than 38 digits'
        WHEN value::numeric <> 0 AND abs(value::numeric) NOT BETWEEN 1e-128 AND 1e126 THEN 'is out of range'
    END
$function$;
COMMENT ON FUNCTION outbox.header_value_problem IS 'Part of outbox.enqueue: why a header can''t have that value; NULL if it can.';
-- end sql/schema/checks.sql

-- begin sql/schema/insert.sql
-- A repeated message id, and a payload of bytes. Producers call these functions through enqueue.sql and enqueue_many.sql.

-- It has the owner's rights, because a producer may not read a message's type.
CREATE OR REPLACE FUNCTION outbox.has_other_type(destination text, message_id uuid, message_type text) RETURNS boolean
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
AS $function$
    SELECT EXISTS (
        SELECT FROM outbox.message AS m
        WHERE m.message_id = has_other_type.message_id
          AND m.destination = has_other_type.destination COLLATE "C"
          AND m.message_type <> has_other_type.message_type COLLATE "C"
    )
$function$;
COMMENT ON FUNCTION outbox.has_other_type IS 'Part of outbox.enqueue: whether the destination has this message id for a message of another type.';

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

-- SQS and SNS carry only text. A binary content type always gets base64, so that its consumers need not handle two forms.
CREATE OR REPLACE FUNCTION outbox.encode_bytes(bytes bytea, OUT payload text, INOUT headers jsonb, INOUT content_type text)
LANGUAGE plpgsql STABLE
AS $function$
BEGIN
    IF (content_type IS NULL OR content_type ~* '^text/|[/+](json|xml) *(;|$)') AND headers -> 'content_transfer_encoding' IS NULL THEN
        BEGIN
            payload := convert_from(bytes, 'UTF8');
            IF content_type IS NULL THEN -- The default is JSON, so the cast must succeed.
                payload := payload::json::text;
            END IF;
            -- complete_message could take the second kind of text for hex.
            IF outbox.character_problem(payload) IS NULL AND NOT starts_with(payload, E'\\x') THEN
                RETURN;
            END IF;
        EXCEPTION WHEN data_exception OR statement_too_complex THEN
            NULL;
        END;
    END IF;
    payload := replace(encode(bytes, 'base64'), E'\n', '');
    headers := coalesce(headers, '{}') || '{"content_transfer_encoding": "base64"}';
    content_type := coalesce(content_type, 'application/octet-stream');
END
$function$;
COMMENT ON FUNCTION outbox.encode_bytes IS 'Part of outbox.enqueue: the payload, headers and content type for bytes. Text stays text. Anything else becomes base64, with the header content_transfer_encoding.';
-- end sql/schema/insert.sql

-- begin sql/schema/enqueue.sql
-- What producers call to enqueue one message. Postgres prefers this enqueue to those of enqueue_typed.sql for literals and untyped
-- parameters. guard.sql explains check_schema, check_caller and the witness.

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

-- The libraries compute the same id, so this must never change. It is the start of a SHA-256 hash, as a UUID of version 8 (RFC 9562).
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

CREATE OR REPLACE FUNCTION outbox.ids_of(message_id uuid) RETURNS SETOF bigint
LANGUAGE sql STABLE ROWS 1
RETURN unnest(ARRAY(SELECT m.id FROM outbox.message AS m WHERE outbox.check_schema() IS NULL AND m.message_id = ids_of.message_id));
COMMENT ON FUNCTION outbox.ids_of IS 'The ids of the rows with this message id: one for each destination that it was enqueued to.';
-- end sql/schema/enqueue.sql

-- begin sql/schema/enqueue_typed.sql
-- outbox.enqueue for a payload, a group or a correlation id that is not text. guard.sql explains the checks.

CREATE OR REPLACE FUNCTION outbox.group_text(message_group anynonarray) RETURNS text
LANGUAGE sql STABLE
AS $function$
    SELECT CASE WHEN rtrim(to_jsonb(message_group) #>> '{}') = message_group::text THEN message_group::text
                ELSE to_jsonb(message_group) #>> '{}' END
$function$;
COMMENT ON FUNCTION outbox.group_text IS 'Part of outbox.enqueue: a message group as text. A JSON string loses its quotes, and a char(n) its padding.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload text, message_group anycompatiblenonarray, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.enqueue(destination, message_type, payload, outbox.group_text(message_group), message_id, headers,
                       available_at, correlation_id, traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, text, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue for a message group that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload json, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL,
    traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.enqueue(destination, message_type, payload::text, outbox.group_text(message_group), message_id, headers,
                       available_at, correlation_id, traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, json, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue for a payload of type json, whose text stays as it is.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload jsonb, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL,
    traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.enqueue(destination, message_type, payload::text, outbox.group_text(message_group), message_id, headers,
                       available_at, correlation_id, traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, jsonb, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue for a payload of type jsonb, which is sent as Postgres prints it.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload bytea, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL,
    traceparent text DEFAULT NULL,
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
    RETURN outbox.enqueue(destination, message_type, encoded.payload, outbox.group_text(message_group), message_id, encoded.headers,
                          available_at, correlation_id, traceparent, tracestate, encoded.content_type);
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, bytea, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue for a payload of bytes. JSON and other text is sent as it is, and anything else as base64.';

-- The next four take a correlation id of any type, but not an untyped literal. Postgres prefers text to a domain, so it chooses one of
-- them only if no function above fits. With message_type as text, every call without a correlation id would be ambiguous.
DO $domain$
BEGIN
    CREATE DOMAIN outbox.fallback_text AS text;
EXCEPTION WHEN duplicate_object THEN
    NULL; -- An earlier migration has created it.
END
$domain$;

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type outbox.fallback_text, payload text, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL,
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN ARRAY[message_type] END) IS NULL THEN
        outbox.enqueue(destination, message_type::text, payload, outbox.group_text(message_group), message_id, headers,
                       available_at, to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, text, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type text, and a correlation id that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type outbox.fallback_text, payload json, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL,
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN ARRAY[message_type] END) IS NULL THEN
        outbox.enqueue(destination, message_type::text, payload::text, outbox.group_text(message_group), message_id, headers,
                       available_at, to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, json, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type json, and a correlation id that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type outbox.fallback_text, payload jsonb, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL,
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN ARRAY[message_type] END) IS NULL THEN
        outbox.enqueue(destination, message_type::text, payload::text, outbox.group_text(message_group), message_id, headers,
                       available_at, to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, jsonb, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type jsonb, and a correlation id that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type outbox.fallback_text, payload bytea, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL,
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    encoded record;
BEGIN
    encoded := CASE WHEN outbox.check_caller(CASE WHEN false THEN ARRAY[message_type] END) IS NULL THEN
        outbox.encode_bytes(payload, headers, content_type)
    END;
    RETURN outbox.enqueue(destination, message_type::text, encoded.payload, outbox.group_text(message_group), message_id, encoded.headers,
                          available_at, to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, encoded.content_type);
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, bytea, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type bytea, and a correlation id that is a number or a UUID.';
-- end sql/schema/enqueue_typed.sql

-- begin sql/schema/receive.sql
-- What consumers call.

CREATE OR REPLACE FUNCTION outbox.do_receive(consumer text, message_id uuid) RETURNS boolean
LANGUAGE plpgsql
AS $function$
BEGIN
    INSERT INTO outbox.inbox (consumer, message_id)
    VALUES (do_receive.consumer, do_receive.message_id)
    ON CONFLICT DO NOTHING;
    IF FOUND THEN
        RETURN true;
    END IF;

    -- A handler that finds the row which do_receive_for guards would skip its work, and the message would count as handled.
    IF current_setting('outbox_locks.guarded', true) = concat_ws(' ', 'outbox.inbox'::regclass::oid, message_id, consumer) THEN
        PERFORM FROM pg_catalog.pg_cursors WHERE name = 'outbox_inbox';
        IF FOUND THEN
            RAISE SQLSTATE 'OB004' USING MESSAGE = 'the inbox has already received this message: remove the call of receive from the handler';
        END IF;
    END IF;
    RETURN false;
END
$function$;
COMMENT ON FUNCTION outbox.do_receive IS 'Part of outbox.receive: all but the check of the schema.';

CREATE OR REPLACE FUNCTION outbox.receive(consumer text, message_id uuid) RETURNS boolean
LANGUAGE sql
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_receive(consumer, message_id) END;

CREATE OR REPLACE FUNCTION outbox.do_receive_for(consumer text, message_id uuid, keep interval, guard boolean) RETURNS boolean
LANGUAGE plpgsql
AS $function$
DECLARE
    row_key CONSTANT text := concat_ws(' ', 'outbox.inbox'::regclass::oid, message_id, consumer);
BEGIN
    IF keep <= interval '0' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'keep must be longer than zero, or NULL to keep the row forever';
    END IF;

    INSERT INTO outbox.inbox (consumer, message_id, expires_at)
    VALUES (do_receive_for.consumer, do_receive_for.message_id, now() + keep)
    ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        -- As in do_receive.
        IF current_setting('outbox_locks.guarded', true) = row_key THEN
            PERFORM FROM pg_catalog.pg_cursors WHERE name = 'outbox_inbox';
            IF FOUND THEN
                RAISE SQLSTATE 'OB004' USING MESSAGE = 'the inbox has already received this message: remove the call of receive_for from the handler';
            END IF;
        END IF;
        RETURN false;
    END IF;

    -- Postgres runs a held cursor at the commit, and this one fails. So a handler cannot commit the row with half of its work.
    -- The setting says which row the cursor guards.
    IF guard THEN
        EXECUTE 'DECLARE outbox_inbox CURSOR WITH HOLD FOR SELECT pg_catalog.current_setting(''a handler of the inbox must not commit'')';
        IF has_function_privilege('set_config(text, text, boolean)'::regprocedure, 'EXECUTE') THEN
            PERFORM set_config('outbox_locks.guarded', row_key, true);
        ELSE
            EXECUTE format('SET LOCAL outbox_locks.guarded = %L', row_key);
        END IF;
    END IF;
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.do_receive_for IS 'Part of outbox.receive_for: all but the check of the schema.';

CREATE OR REPLACE FUNCTION outbox.receive_for(consumer text, message_id uuid, keep interval, guard boolean DEFAULT false) RETURNS boolean
LANGUAGE sql
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_receive_for(consumer, message_id, keep, guard) END;
COMMENT ON FUNCTION outbox.receive_for IS 'Like outbox.receive, but outbox.purge_inbox may delete the row after that interval. NULL keeps it forever. With guard, a result of true makes any commit fail until you run CLOSE outbox_inbox. Until then, receiving the same message under the same name raises the error OB004.';

-- RDS Proxy pins a connection whose client sends SET or set_config, but not one that calls a function.
-- SET LOCAL is only for logins that may not call set_config, because pg_stat_statements can keep an entry for each of its values.
CREATE OR REPLACE FUNCTION outbox.limit_time(statement_ms integer, lock_ms integer, idle_ms integer) RETURNS void
LANGUAGE plpgsql STRICT
AS $function$
DECLARE
    setting text;
    most    integer;
BEGIN
    FOR setting, most IN
        SELECT name, greatest(milliseconds, 1) -- Zero would mean no limit.
        FROM (VALUES ('statement_timeout', statement_ms), ('lock_timeout', lock_ms), ('idle_in_transaction_session_timeout', idle_ms))
            AS limits (name, milliseconds)
    LOOP
        CONTINUE WHEN extract(epoch FROM current_setting(setting)::interval) * 1000 BETWEEN 1 AND most;
        IF has_function_privilege('set_config(text, text, boolean)'::regprocedure, 'EXECUTE') THEN
            PERFORM set_config(setting, most::text, true);
        ELSE
            EXECUTE format('SET LOCAL %I = %s', setting, most);
        END IF;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.limit_time IS 'Gives the transaction of an Inbox a deadline. It lowers the timeouts for a statement, a lock and a pause until the transaction ends, and raises none.';

-- Picking pages at random needs neither an index nor a stored position. A call reads about 3,500 rows. So with one call for 100 new
-- rows, deletes keep up with inserts once 3% of the rows have expired, however large the table is.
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

-- begin sql/schema/triggers.sql
-- The triggers of the message table, with one function for each event.
--
--   INSERT   complete_message   enforces the rules, fills in the message id, the size and the padding, and rings the doorbell
--   UPDATE   check_update       enforces the rules, and who may change a message's state
--   DELETE   check_delete       lets only the owner delete an unfinished message
--   COMMIT   demand_audit       requires an audit row for an operator's change
--
-- Before a trigger uses another object, it checks that the schema has not been renamed or copied (guard.sql).

-- These are not CHECK constraints, because Postgres parses each of those again for every INSERT. A new rule must also fit the
-- shorter test in complete_message, and the columns and conditions of the triggers that call check_update.
CREATE OR REPLACE FUNCTION outbox.broken_rule(m outbox.message) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE
    WHEN m.payload IS NULL THEN 'message_payload_given'
    WHEN m.message_id = '00000000-0000-0000-0000-000000000000' THEN 'message_id_given'
    WHEN char_length(m.destination) NOT BETWEEN 1 AND 128 THEN 'message_destination_length'
    WHEN char_length(m.message_type) NOT BETWEEN 1 AND 256 THEN 'message_type_length'
    WHEN octet_length(m.message_group) > 1024 THEN 'message_group_length'
    WHEN jsonb_typeof(m.headers) <> 'object' THEN 'message_headers_object'
    WHEN NOT isfinite(m.created_at) THEN 'message_created_at_finite'
    WHEN NOT isfinite(m.first_failed_at) THEN 'message_first_failed_at_finite'
    WHEN m.attempts NOT BETWEEN 0 AND 1000000000 THEN 'message_attempts_range'
    WHEN m.lost_claims NOT BETWEEN 0 AND 1000000000 THEN 'message_lost_claims_range'
    WHEN (m.dead_at IS NULL) <> (m.dead_reason IS NULL) THEN 'message_dead_with_reason'
    WHEN m.dispatched_at IS NOT NULL AND m.dead_at IS NOT NULL THEN 'message_dispatched_or_dead'
    WHEN m.holds_group AND (m.dead_at IS NULL OR m.message_group IS NULL) THEN 'message_holds_group_when_dead'
END;
COMMENT ON FUNCTION outbox.broken_rule IS 'The name of the first rule that this row breaks, or NULL. The triggers refuse such a row, because the relay relies on these rules.';

CREATE OR REPLACE FUNCTION outbox.refuse_row(rule text) RETURNS void
LANGUAGE plpgsql
AS $function$
BEGIN
    IF rule = 'message_payload_given' THEN
        RAISE not_null_violation USING MESSAGE = 'payload must not be NULL', TABLE = 'message', COLUMN = 'payload';
    END IF;
    RAISE check_violation USING MESSAGE = format('new row for relation "message" violates check constraint "%s"', rule),
        TABLE = 'message', CONSTRAINT = rule, HINT = 'The function outbox.broken_rule lists the rules.';
END
$function$;
COMMENT ON FUNCTION outbox.refuse_row IS 'Raises the error that a constraint with this rule would raise.';

CREATE OR REPLACE FUNCTION outbox.complete_message() RETURNS trigger
LANGUAGE plpgsql
AS $function$
DECLARE
    ring text;
BEGIN
    IF NEW.message_id IS NULL OR NEW.message_id = '00000000-0000-0000-0000-000000000000' THEN
        -- UUID version 7 (RFC 9562). The time in 4,096ths of a millisecond has 15 hex digits, and the version goes before the last
        -- three. The variant and the 62 random bits are the second half of a random UUID.
        NEW.message_id := (overlay(lpad(to_hex((date_part('epoch', clock_timestamp()) * 4096000)::bigint), 15, '0') PLACING '7' FROM 13 FOR 0)
                           || right(gen_random_uuid()::text, 17))::uuid;
        NEW.message_id_generated := true;
    END IF;
    -- Postgres turns bytes into hex when a plain INSERT or a cast makes them text. Hex is never JSON, so this restores the JSON in it.
    IF starts_with(NEW.payload, E'\\x') THEN
        BEGIN
            IF left(NEW.payload, 4) IN (E'\\x7b', E'\\x5b') AND NEW.content_type ~* '[/+]json *(;|$)' THEN
                NEW.payload := convert_from(NEW.payload::bytea, 'UTF8')::json::text;
            END IF;
        EXCEPTION WHEN data_exception OR statement_too_complex THEN
            NULL;
        END;
    END IF;
    NEW.payload_bytes := octet_length(NEW.payload);
    -- A valid new message passes this shorter test. That is faster, and a login that inserts through a view needs no right on the schema.
    IF (NEW.payload_bytes IS NOT NULL AND jsonb_typeof(NEW.headers) = 'object'
        AND char_length(NEW.destination) <@ int4range '[1, 128]'
        AND char_length(NEW.message_type) <@ int4range '[1, 256]'
        AND coalesce(octet_length(NEW.message_group), 0) <= 1024
        AND isfinite(NEW.created_at) AND NEW.attempts = 0 AND NEW.lost_claims = 0 AND NOT NEW.holds_group
        AND num_nonnulls(NEW.first_failed_at, NEW.dead_at, NEW.dead_reason) = 0) IS NOT TRUE
    THEN
        IF TG_TABLE_SCHEMA <> (parse_ident('outbox.message'))[1] THEN
            EXECUTE format('SELECT %I.check_schema()', TG_TABLE_SCHEMA);
        END IF;
        PERFORM outbox.refuse_row(rule) FROM outbox.broken_rule(NEW) AS rule WHERE rule IS NOT NULL;
    END IF;
    -- A shorter payload takes less disk in its row. storage.sql explains the padding.
    NEW.padding := CASE WHEN NEW.payload_bytes > 160 THEN array_fill('-'::name, ARRAY[30]) END;
    -- The doorbell. The first lock fails while a relay sleeps. The second shows it that this transaction is open. The third lets only
    -- one transaction notify at a time, because Postgres would commit them one after the other.
    --
    -- A database may deny these functions to a producer, whose messages then wait for a poll. Postgres checks the rights for a whole
    -- condition before it evaluates any part, hence the separate branch.
    IF NOT has_function_privilege('pg_try_advisory_xact_lock_shared(integer, integer)'::regprocedure, 'EXECUTE') THEN
        RETURN NEW;
    ELSIF pg_try_advisory_xact_lock_shared(715200001, TG_RELID::integer) THEN
        RETURN NEW;
    END IF;
    -- A setting lists this transaction's latest rings, one in each line. The rollback of a savepoint undoes a ring and its line together.
    ring := E'\n' || TG_RELID::text || CASE WHEN NEW.message_group IS NULL THEN ' ungrouped ' ELSE ' grouped ' END || NEW.destination || E'\n';
    IF strpos(current_setting('outbox_locks.rings', true), ring) > 0 THEN
        RETURN NEW;
    ELSIF has_function_privilege('pg_try_advisory_xact_lock(integer, integer)'::regprocedure, 'EXECUTE')
          AND has_function_privilege('pg_notify(text, text)'::regprocedure, 'EXECUTE')
    THEN
        PERFORM pg_try_advisory_xact_lock_shared(715200002, TG_RELID::integer);
        IF pg_try_advisory_xact_lock(715200003, TG_RELID::integer) THEN
            PERFORM pg_notify('outbox_doorbell_' || TG_RELID,
                              CASE WHEN NEW.message_group IS NULL THEN 'ungrouped ' ELSE 'grouped ' END || NEW.destination);
            IF has_function_privilege('set_config(text, text, boolean)'::regprocedure, 'EXECUTE') THEN
                PERFORM set_config('outbox_locks.rings', left(concat(ring, current_setting('outbox_locks.rings', true)), 4000), true);
            END IF;
        END IF;
    END IF;
    RETURN NEW;
END
$function$;
COMMENT ON FUNCTION outbox.complete_message IS 'Before an INSERT, refuses a row that breaks a rule, and fills in its message id, size and padding. It wakes a sleeping relay.';

DROP TRIGGER IF EXISTS message_inserted ON outbox.message;
CREATE TRIGGER message_inserted BEFORE INSERT ON outbox.message FOR EACH ROW EXECUTE FUNCTION outbox.complete_message();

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

-- AFTER, because Postgres locks every updated row for a BEFORE trigger, and writes that lock to the WAL.
--
-- These three fire when a message dies, is redriven, is brought forward or breaks a rule. Postgres parses a trigger's condition again for
-- each statement that sets one of its columns. So the long condition lists no column that a claim or a successful mark sets. The price is
-- that they miss a column which only another BEFORE trigger changes. The audit and the bookmark don't rely on them.
CREATE OR REPLACE TRIGGER message_updated
    AFTER UPDATE OF message_id, created_at, destination, message_group, message_type, headers, payload, first_failed_at,
                    available_at, dead_at, dead_reason, holds_group ON outbox.message FOR EACH ROW
    WHEN (num_nulls(OLD.dead_at, NEW.dead_at, NEW.dead_reason) <> ALL ('{0, 3}')
          OR NEW.dispatched_at IS NOT NULL AND NEW.dead_at IS NOT NULL
          OR NEW.holds_group AND (NEW.dead_at IS NULL OR NEW.message_group IS NULL)
          OR OLD.available_at > greatest(NEW.available_at, now())
          OR NEW.payload IS NULL
          OR NEW.message_id = '00000000-0000-0000-0000-000000000000'
          OR NEW.destination = '' OR char_length(NEW.destination) > 128
          OR NEW.message_type = '' OR char_length(NEW.message_type) > 256
          OR octet_length(NEW.message_group) > 1024
          OR jsonb_typeof(NEW.headers) <> 'object'
          OR NOT isfinite(NEW.created_at)
          OR NOT isfinite(NEW.first_failed_at))
    EXECUTE FUNCTION outbox.check_update();

CREATE OR REPLACE TRIGGER message_counted AFTER UPDATE OF attempts, lost_claims ON outbox.message FOR EACH ROW
    WHEN (least(NEW.attempts, NEW.lost_claims) < 0 OR greatest(NEW.attempts, NEW.lost_claims) > 1000000000)
    EXECUTE FUNCTION outbox.check_update();

CREATE OR REPLACE TRIGGER message_marked AFTER UPDATE OF dispatched_at ON outbox.message FOR EACH ROW
    WHEN (NEW.dispatched_at IS NULL OR NEW.dead_at IS NOT NULL)
    EXECUTE FUNCTION outbox.check_update();

CREATE OR REPLACE FUNCTION outbox.check_delete() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    IF NOT pg_has_role((SELECT c.relowner FROM pg_class AS c WHERE c.oid = TG_RELID), 'USAGE') THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('role %s may not delete a message that is neither dispatched nor dead; allowed: the owner', current_user);
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_delete IS 'After the DELETE of an unfinished message, refuses it unless the owner made it. Operators use outbox.discard_pending, and producers outbox.cancel.';

DROP TRIGGER IF EXISTS message_deleted ON outbox.message;
CREATE TRIGGER message_deleted AFTER DELETE ON outbox.message FOR EACH ROW
    WHEN (OLD.dispatched_at IS NULL AND OLD.dead_at IS NULL)
    EXECUTE FUNCTION outbox.check_delete();

-- It has the owner's rights, because the role at COMMIT may no longer be the one that made the change.
CREATE OR REPLACE FUNCTION outbox.demand_audit() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    -- A claim needs no audit row.
    IF NEW.claim_token IS DISTINCT FROM OLD.claim_token AND NEW.locked_until <= now() + make_interval(hours => 1)
       AND NEW.attempts <= OLD.attempts + 1 AND NEW.lost_claims <= OLD.lost_claims + 1
       AND (NEW.message_id, NEW.destination, NEW.holds_group, NEW.available_at, NEW.first_failed_at, NEW.dead_at)
           IS NOT DISTINCT FROM (OLD.message_id, OLD.destination, OLD.holds_group, OLD.available_at, OLD.first_failed_at, OLD.dead_at)
    THEN
        RETURN NULL;
    END IF;
    IF TG_TABLE_SCHEMA <> (parse_ident('outbox.message'))[1] THEN
        EXECUTE format('SELECT %I.check_schema()', TG_TABLE_SCHEMA);
    END IF;
    IF NOT EXISTS (SELECT FROM outbox.audit AS a WHERE a.acted_at = now() AND a.db_user = session_user) THEN
        RAISE insufficient_privilege USING
            MESSAGE = 'message ' || NEW.id || ' was changed without a row in outbox.audit',
            HINT = 'Use the program outbox, or INSERT INTO outbox.audit (actor, action, n_messages, reason) in the same transaction.';
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.demand_audit IS 'At COMMIT, refuses an operator''s change of a message unless the transaction has written to the audit.';

-- It fires for an operator that is neither a relay nor the owner. WHEN allows no subquery, so the owner is recognised by its right to grant.
-- Postgres evaluates WHEN during the UPDATE, so a later RESET ROLE makes no difference.
DROP TRIGGER IF EXISTS message_audited ON outbox.message;
CREATE CONSTRAINT TRIGGER message_audited
    AFTER UPDATE OF message_id, destination, available_at, first_failed_at, dead_at, holds_group,
                    locked_until, claim_token, attempts, lost_claims ON outbox.message
    DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
    WHEN (NOT pg_has_role(to_regrole('outbox_relay')::oid, 'USAGE')
          AND pg_has_role(to_regrole('outbox_admin')::oid, 'USAGE')
          AND NOT has_table_privilege(OLD.tableoid, 'UPDATE WITH GRANT OPTION'))
    EXECUTE FUNCTION outbox.demand_audit();

-- Fixtures, loaders and subscriptions write with session_replication_role = replica.
ALTER TABLE outbox.message
    ENABLE ALWAYS TRIGGER message_inserted, ENABLE ALWAYS TRIGGER message_updated, ENABLE ALWAYS TRIGGER message_counted,
    ENABLE ALWAYS TRIGGER message_marked, ENABLE ALWAYS TRIGGER message_deleted, ENABLE ALWAYS TRIGGER message_audited;
-- end sql/schema/triggers.sql

-- begin sql/schema/commit_order.sql
-- Commit order: where a destination has it, transactions that write to the same group take turns. contributing/decisions.md says why.
-- It is an option. overtaken.sql orders the groups of all other destinations.
--
-- A transaction holds up to three kinds of advisory lock until it ends. Their keys are 64-bit hashes that include the message table's oid.
--
--   destination   Shared by every transaction that writes to a group. One that announces too many groups takes it exclusively.
--   group         Exclusive. A transaction holds at most 32, so that it can't fill Postgres's lock table.
--   gate          Exclusive, one for each destination. It stands in for the group locks after the 32nd. Other transactions only wait
--                 until it is free and never keep it, so two that both reach their 33rd group don't deadlock over it.
--
-- The setting outbox_locks.groups lists the group locks that the transaction holds. A rollback to a savepoint undoes both together.

-- The key of the destination's gate is the complement of this one.
CREATE OR REPLACE FUNCTION outbox.destination_key(destination text) RETURNS bigint
LANGUAGE sql STABLE
AS $function$
    SELECT hashtextextended(destination COLLATE "C", 'outbox.message'::regclass::bigint)
$function$;
COMMENT ON FUNCTION outbox.destination_key IS 'Part of commit order: the key of a destination''s advisory lock.';

CREATE OR REPLACE FUNCTION outbox.group_key(destination text, message_group text) RETURNS bigint
LANGUAGE sql STABLE
AS $function$
    SELECT hashtextextended(message_group COLLATE "C", outbox.destination_key(destination))
$function$;
COMMENT ON FUNCTION outbox.group_key IS 'Part of commit order: the key of a group''s advisory lock.';

-- Only a rollback releases a transaction's advisory locks. This error rolls back the block that catches it.
CREATE OR REPLACE FUNCTION outbox.undo_block() RETURNS boolean
LANGUAGE plpgsql
AS $function$
BEGIN
    RAISE SQLSTATE 'OB001';
END
$function$;
COMMENT ON FUNCTION outbox.undo_block IS 'Part of commit order: raises the error OB001, so that the block that catches it releases its locks.';

CREATE OR REPLACE FUNCTION outbox.wait_for_lock(key bigint) RETURNS void
LANGUAGE plpgsql
AS $function$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(key);
    PERFORM outbox.undo_block();
EXCEPTION WHEN SQLSTATE 'OB001' THEN
    NULL;
END
$function$;
COMMENT ON FUNCTION outbox.wait_for_lock IS 'Part of commit order: waits until no other transaction holds this advisory lock.';

-- The session's lock lasts only for this one expression, so it is safe behind a transaction pooler.
CREATE OR REPLACE FUNCTION outbox.is_unlocked(key bigint) RETURNS boolean
LANGUAGE sql
AS $function$
    SELECT CASE WHEN pg_try_advisory_lock_shared(key) THEN pg_advisory_unlock_shared(key) ELSE false END
$function$;
COMMENT ON FUNCTION outbox.is_unlocked IS 'Part of commit order: whether no other transaction holds this advisory lock.';

CREATE OR REPLACE FUNCTION outbox.take_turn(destination text, message_group text) RETURNS void
LANGUAGE plpgsql
AS $function$
DECLARE
    destination_key CONSTANT bigint := outbox.destination_key(destination);
    gate_key        CONSTANT bigint := ~destination_key;
    group_key       CONSTANT bigint := outbox.group_key(destination, message_group);
    held            CONSTANT bigint[] := coalesce(string_to_array(current_setting('outbox_locks.groups', true), ','), '{}');
BEGIN
    IF group_key = ANY (held) THEN
        RETURN;
    ELSIF message_group IS NULL AND held = '{}' THEN -- A transaction that holds a group would have to upgrade this lock, and uses the gate.
        PERFORM pg_advisory_xact_lock(destination_key);
        RETURN;
    END IF;
    PERFORM pg_advisory_xact_lock_shared(destination_key);

    -- While the gate is closed, nobody else gets a new group. But a transaction may have locked this one before.
    IF message_group IS NULL OR cardinality(held) >= 32 THEN
        PERFORM pg_advisory_xact_lock(gate_key);
        IF message_group IS NOT NULL AND NOT outbox.is_unlocked(group_key) THEN
            PERFORM outbox.wait_for_lock(group_key);
        END IF;
        RETURN;
    END IF;

    -- The gate is checked after the group is locked, so a transaction that closes it later finds that lock. If the gate is closed, the group is
    -- released for the wait, because the gate's holder may need it.
    LOOP
        BEGIN
            PERFORM pg_advisory_xact_lock(group_key);
            EXIT WHEN outbox.is_unlocked(gate_key);
            PERFORM outbox.undo_block();
        EXCEPTION WHEN SQLSTATE 'OB001' THEN
            PERFORM outbox.wait_for_lock(gate_key);
        END;
    END LOOP;
    PERFORM set_config('outbox_locks.groups', array_to_string(held || group_key, ','), true);
END
$function$;
COMMENT ON FUNCTION outbox.take_turn IS 'Part of commit order: waits until this transaction has the group to itself. A NULL group stands for the whole destination.';

-- The steps of take_turn for the usual case: the transaction's first group, and no wait. Postgres prepares each expression anew in every
-- transaction, and inlines this function, so keep it one expression.
CREATE OR REPLACE FUNCTION outbox.try_first_turn(destination text, message_group text) RETURNS boolean
LANGUAGE sql
AS $function$
    SELECT CASE
        WHEN current_setting('outbox_locks.groups', true) <> '' THEN false
        WHEN NOT pg_try_advisory_xact_lock_shared(outbox.destination_key(destination)) THEN false
        WHEN NOT pg_try_advisory_xact_lock(outbox.group_key(destination, message_group)) THEN false
        WHEN NOT outbox.is_unlocked(~outbox.destination_key(destination)) THEN outbox.undo_block()
        ELSE set_config('outbox_locks.groups', outbox.group_key(destination, message_group)::text, true) IS NOT NULL
    END
$function$;
COMMENT ON FUNCTION outbox.try_first_turn IS 'Part of commit order: takes the turn of a transaction''s first group if that needs no wait, and returns whether it did.';

-- Postgres draws a row's id before any trigger runs. So once a row has its turn, the id is drawn again unless it is still the latest.
-- An id that the statement gave stays, as in a restore or an upsert. Such an id is not the session's latest, or its previous row has
-- used it. A setting for each outbox holds that row's id. This function is inlined too.
CREATE OR REPLACE FUNCTION outbox.id_in_turn(id bigint) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT CASE
        WHEN id <> currval('outbox.message_id_seq') THEN id
        WHEN id::text = current_setting('outbox_locks.previous_id_' || 'outbox.message'::regclass::oid::text, true) THEN id
        ELSE set_config('outbox_locks.previous_id_' || 'outbox.message'::regclass::oid::text,
                        CASE WHEN id = pg_sequence_last_value('outbox.message_id_seq') THEN id ELSE nextval('outbox.message_id_seq') END::text,
                        false)::bigint
    END
$function$;
COMMENT ON FUNCTION outbox.id_in_turn IS 'Part of commit order: the id for a new row that has just got its turn.';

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

DROP TRIGGER IF EXISTS message_ordered ON outbox.message;
CREATE TRIGGER message_ordered BEFORE INSERT ON outbox.message FOR EACH ROW
    WHEN (NEW.message_group IS NOT NULL)
    EXECUTE FUNCTION outbox.order_message();
ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_ordered;

-- Callers pass the pairs sorted, so they can't deadlock with each other. A transaction that locks message by message may go in another
-- order. So if a later pair is not free soon, this releases all its locks and waits for that one. The last try just waits, so it can't starve.
CREATE OR REPLACE FUNCTION outbox.take_turns(destinations text[], message_groups text[]) RETURNS void
LANGUAGE plpgsql
AS $function$
DECLARE
    callers_timeout CONSTANT text := current_setting('lock_timeout');
    n_tries         CONSTANT integer := 4;
    n_taken         integer;
BEGIN
    FOR try IN 1..n_tries LOOP
        n_taken := 0;
        BEGIN
            WHILE n_taken < cardinality(destinations) LOOP
                PERFORM outbox.take_turn(destinations[n_taken + 1], message_groups[n_taken + 1]);
                n_taken := n_taken + 1;
                IF n_taken = 1 AND try < n_tries THEN
                    SET LOCAL lock_timeout = '100ms';
                END IF;
            END LOOP;
            PERFORM set_config('lock_timeout', callers_timeout, true);
            RETURN;
        EXCEPTION WHEN lock_not_available THEN
            IF n_taken = 0 OR try = n_tries THEN -- The caller's own lock_timeout has run out.
                RAISE;
            END IF;
        END;
        BEGIN
            PERFORM outbox.take_turn(destinations[n_taken + 1], message_groups[n_taken + 1]);
            PERFORM outbox.undo_block();
        EXCEPTION WHEN SQLSTATE 'OB001' THEN
            NULL;
        END;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.take_turns IS 'Part of commit order: outbox.take_turn for each destination and group.';

-- is_partial is false by default. guard.sql explains the checks.
CREATE OR REPLACE FUNCTION outbox.lock_groups(
    destinations text[], message_groups text[], is_partial boolean DEFAULT outbox.check_schema() IS NOT NULL
) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
    checked CONSTANT text := outbox.check_caller(CASE WHEN false THEN witness END);
BEGIN
    IF cardinality(message_groups) > 0 AND coalesce(cardinality(destinations), 0) NOT IN (1, cardinality(message_groups)) THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('got %s destinations for %s groups; allowed: one destination for all groups, or one for each',
                             coalesce(cardinality(destinations), 0), cardinality(message_groups)),
            HINT = $$For example outbox.lock_groups(ARRAY['orders'], ARRAY['customer-7', 'customer-8'])$$;
    ELSIF cardinality(destinations) = 1 THEN
        destinations := array_fill((SELECT unnest(destinations)), ARRAY[coalesce(cardinality(message_groups), 0)]);
    END IF;

    -- More groups than a transaction may hold are replaced by their destinations.
    SELECT array_agg(name ORDER BY name, message_group), array_agg(message_group ORDER BY name, message_group)
    INTO destinations, message_groups
    FROM (
        SELECT DISTINCT state.name, CASE WHEN count(*) OVER () <= 32 THEN given.message_group END COLLATE "C" AS message_group
        FROM unnest(destinations, message_groups) AS given (destination, message_group)
        JOIN outbox.destination AS state ON state.name = given.destination COLLATE "C" AND state.commit_order
        WHERE given.message_group IS NOT NULL
        GROUP BY state.name, given.message_group
    ) AS wanted;

    IF destinations IS NULL THEN
        RETURN;
    ELSIF is_partial THEN
        PERFORM outbox.lock_destination('*');
    ELSE
        PERFORM outbox.take_turns(destinations, message_groups);
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.lock_groups IS 'Locks the groups that this transaction will enqueue to, in an order that avoids deadlocks. Pass one destination for all groups, or one for each. It skips NULL groups and destinations without commit order. With is_partial, unknown groups may follow, so it locks every destination with commit order if it locks anything.';

CREATE OR REPLACE FUNCTION outbox.lock_destination(destination text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
RETURN CASE WHEN outbox.check_schema() IS NULL THEN (
    SELECT outbox.take_turns(array_agg(state.name ORDER BY state.name), array_agg(NULL::text)) AS taken
    FROM outbox.destination AS state
    WHERE state.commit_order AND (lock_destination.destination COLLATE "C" = state.name OR lock_destination.destination = '*')
) END;
COMMENT ON FUNCTION outbox.lock_destination IS 'Locks all groups of a destination with commit order, for a transaction that does not know its groups in advance. ''*'' stands for all such destinations.';

CREATE OR REPLACE FUNCTION outbox.has_commit_order(destination text) RETURNS boolean
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    SELECT EXISTS (SELECT FROM outbox.destination AS state WHERE state.name = has_commit_order.destination COLLATE "C" AND state.commit_order)
$function$;
COMMENT ON FUNCTION outbox.has_commit_order IS 'Whether the destination has commit order. `outbox enqueue` then refuses a large file with groups, which would block producers.';
-- end sql/schema/commit_order.sql

-- begin sql/schema/overtaken.sql
-- A group is sent in the order of its commits.
--
-- The relay sends a group in order of id, and an id is drawn at the INSERT. So a transaction is *overtaken* if another one commits a
-- higher id in the same group first. It then draws new ids for its messages of that group, during its COMMIT. It still holds its own
-- locks then, and takes no other. So of two transactions that change the same row, the second always sees the first one's messages.
--
-- A replay goes by id too, so the check must also notice a message that has been sent meanwhile, or that the snapshot hides. No query of
-- message_group_idx returns such a row. But Postgres keeps its index entry while this older transaction is open, and counts each entry
-- that a search passes. The count includes uncommitted and cancelled rows, so a group can move without need. It is then still in the
-- order of the commits that were checked.
--
-- outbox.order_message marks the rows to check, with enqueued_by. It marks none under SERIALIZABLE, where the check's reads would make
-- many more transactions fail with 40001.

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

-- Searches count too. So a search that wasn't counted, because track_counts is off or it used another index, never looks like one that
-- passed nothing. Postgres inlines this function.
CREATE OR REPLACE FUNCTION outbox.group_index_steps() RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT pg_stat_get_xact_numscans('outbox.message_group_idx'::regclass) + pg_stat_get_xact_tuples_returned('outbox.message_group_idx'::regclass)
$function$;
COMMENT ON FUNCTION outbox.group_index_steps IS 'Part of outbox.move_if_overtaken: a counter of this session''s searches in message_group_idx, plus the entries that they read.';

-- Each row looks only at the next one of its group, so a large transaction costs the same for each message. The settings leave the planner
-- no other way, even if the statistics say that the table is empty.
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

DROP TRIGGER IF EXISTS message_committed ON outbox.message;
CREATE CONSTRAINT TRIGGER message_committed AFTER INSERT ON outbox.message DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
    WHEN (NEW.enqueued_by IS NOT NULL)
    EXECUTE FUNCTION outbox.move_if_overtaken();
ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_committed;
-- end sql/schema/overtaken.sql

-- begin sql/schema/enqueue_many.sql
-- Many messages in one call. One INSERT writes them all, which is several times faster than a call of outbox.enqueue for each.

CREATE OR REPLACE FUNCTION outbox.encode_payloads(messages jsonb) RETURNS jsonb
LANGUAGE sql STABLE
AS $function$
    SELECT jsonb_agg(
        CASE WHEN message ->> 'payload_base64' IS NULL THEN message
             ELSE message || to_jsonb(outbox.encode_bytes(decode(message ->> 'payload_base64', 'base64'),
                                                          nullif(message -> 'headers', 'null'), message ->> 'content_type'))
        END ORDER BY number)
    FROM jsonb_array_elements(messages) WITH ORDINALITY AS given (message, number)
$function$;
COMMENT ON FUNCTION outbox.encode_payloads IS 'Part of outbox.enqueue_many: gives each message with payload_base64 the result of outbox.encode_bytes.';

CREATE OR REPLACE FUNCTION outbox.shape_problem(messages jsonb) RETURNS text
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    known_keys CONSTANT text[] := '{destination, message_type, payload, payload_base64, message_group, message_id, headers,
                                    available_at, correlation_id, traceparent, tracestate, content_type}';
BEGIN
    IF jsonb_typeof(messages) <> 'array' THEN
        RETURN format('messages is a JSON %s; allowed: a JSON array', jsonb_typeof(messages));
    END IF;
    RETURN (
        SELECT format('messages[%s]%s', number - 1, problem)
        FROM (
            SELECT number, CASE
                WHEN jsonb_typeof(message) <> 'object' THEN
                    format(' is a JSON %s; allowed: a JSON object', jsonb_typeof(message))
                WHEN message - known_keys <> '{}' THEN
                    format(' has the unknown key %s; allowed: %s',
                           (SELECT to_json(left(min(key), 64)) FROM jsonb_object_keys(message - known_keys) AS key),
                           array_to_string(known_keys, ', '))
                WHEN message ->> 'payload_base64' IS NOT NULL AND message ->> 'payload' IS NOT NULL THEN
                    ' has both payload and payload_base64; allowed: one of them'
                WHEN starts_with(message ->> 'payload_base64', E'\\x')
                     OR (starts_with(message ->> 'payload', E'\\x') AND substr(message ->> 'payload', 3) ~ '^[0-9a-f]+$'
                         AND coalesce(message ->> 'content_type', '') NOT ILIKE 'text/%') THEN
                    $$ has bytes that Postgres wrote in hex; allowed: the key payload_base64 with encode(bytes, 'base64')$$
            END AS problem
            FROM jsonb_array_elements(messages) WITH ORDINALITY AS given (message, number)
        ) AS checked
        WHERE problem IS NOT NULL
        LIMIT 1
    );
END
$function$;
COMMENT ON FUNCTION outbox.shape_problem IS 'Part of outbox.enqueue_many: why this JSON is not a list of messages; NULL if it is one.';

-- Only the default of is_strict matters. guard.sql explains the checks.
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

-- begin sql/schema/backdate.sql
-- Keeps an event's original time when `outbox enqueue` reads it from an export.
--
-- A producer may not write created_at itself, because a message's age counts from greatest(created_at, available_at). A future time
-- would hide the message from the alarms, and a past one would make it overdue at once.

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

-- begin sql/schema/cancel.sql
-- Cancelling and rescheduling, in the producer's transaction.
--
-- The row's lock decides a race with a relay. A claim skips a locked row and the rest of its group. If the claim was first, the
-- producer waits for that one statement and is too late. A message stays too late for good, because its target may have it after
-- an expired lease or a failed request. So nothing may clear claimed_by, not even a redrive.
--
-- The functions for producers look the row up with the caller's rights, so row security applies. Only change_unclaimed has the owner's
-- rights, and it needs both of the row's ids.
--
-- A call with a message id looks again after not_found. The transaction that it waited for may have replaced the message.

CREATE OR REPLACE FUNCTION outbox.change_unclaimed(id bigint, message_id uuid, is_cancel boolean, available_at timestamptz) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
AS $function$
#variable_conflict use_variable
BEGIN
    IF NOT isfinite(available_at) THEN
        RAISE invalid_parameter_value USING MESSAGE = format('not rescheduled: available_at is %s; allowed: a finite time', available_at),
            COLUMN = 'available_at', HINT = $$For example available_at => now() + interval '1 hour'$$;
    END IF;

    PERFORM FROM outbox.message AS m
    WHERE m.id = id AND m.message_id = message_id
      AND m.attempts = 0 AND num_nonnulls(m.claimed_by, m.claim_token, m.locked_until, m.first_failed_at, m.dispatched_at, m.dead_at) = 0
    FOR UPDATE;

    IF FOUND AND is_cancel THEN
        DELETE FROM outbox.message AS m WHERE m.id = id;
    ELSIF FOUND THEN -- With a past time, the message would count as overdue.
        UPDATE outbox.message AS m SET available_at = greatest(available_at, now()) WHERE m.id = id;
    END IF;
    -- Postgres keeps the lock on a row that a claim changed during the wait. That would block the relay's mark until the caller commits.
    IF NOT FOUND THEN
        PERFORM outbox.undo_block();
    END IF;
    RETURN CASE WHEN is_cancel THEN 'cancelled' ELSE 'rescheduled' END;
EXCEPTION WHEN SQLSTATE 'OB001' THEN
    PERFORM FROM outbox.message AS m WHERE m.id = id AND m.message_id = message_id;
    RETURN CASE WHEN FOUND THEN 'too_late' ELSE 'not_found' END;
END
$function$;
COMMENT ON FUNCTION outbox.change_unclaimed IS 'Part of outbox.cancel and outbox.reschedule: deletes or reschedules a message that no relay has ever claimed.';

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

CREATE OR REPLACE FUNCTION outbox.do_cancel(destination text, message_id uuid) RETURNS text
LANGUAGE plpgsql SET enable_seqscan = off
AS $function$
DECLARE
    found_id bigint;
    outcome  text;
BEGIN
    LOOP
        SELECT m.id INTO found_id FROM outbox.message AS m
        WHERE m.message_id = do_cancel.message_id AND m.destination = do_cancel.destination COLLATE "C"
          AND m.id IS DISTINCT FROM found_id;
        outcome := outbox.cancel(found_id);
        EXIT WHEN outcome <> 'not_found' OR found_id IS NULL;
    END LOOP;
    RETURN outcome;
END
$function$;
COMMENT ON FUNCTION outbox.do_cancel IS 'Part of outbox.cancel: all but the check of the schema.';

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

CREATE OR REPLACE FUNCTION outbox.do_reschedule(destination text, message_id uuid, available_at timestamptz) RETURNS text
LANGUAGE plpgsql SET enable_seqscan = off
AS $function$
DECLARE
    found_id bigint;
    outcome  text;
BEGIN
    LOOP
        SELECT m.id INTO found_id FROM outbox.message AS m
        WHERE m.message_id = do_reschedule.message_id AND m.destination = do_reschedule.destination COLLATE "C"
          AND m.id IS DISTINCT FROM found_id;
        outcome := outbox.reschedule(found_id, available_at);
        EXIT WHEN outcome <> 'not_found' OR found_id IS NULL;
    END LOOP;
    RETURN outcome;
END
$function$;
COMMENT ON FUNCTION outbox.do_reschedule IS 'Part of outbox.reschedule: all but the check of the schema.';

CREATE OR REPLACE FUNCTION outbox.reschedule(destination text, message_id uuid, available_at timestamptz) RETURNS text
LANGUAGE sql
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_reschedule(destination, message_id, available_at) END;
COMMENT ON FUNCTION outbox.reschedule(text, uuid, timestamptz) IS 'outbox.reschedule for a destination and a message id.';
-- end sql/schema/cancel.sql

-- begin sql/schema/testing.sql
-- What an application's tests call.

-- A visible row whose transaction is in progress is the caller's own, perhaps from a savepoint. xmin has only 32 bits, so its full
-- number is counted from the current transaction's. created_at leaves out older rows that the transaction has only changed.
CREATE OR REPLACE FUNCTION outbox.enqueued_in_transaction() RETURNS SETOF outbox.message
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
RETURN unnest(ARRAY(
    SELECT m AS message
    FROM outbox.message AS m
    CROSS JOIN pg_current_xact_id_if_assigned() AS own (xact_id)
    WHERE outbox.check_schema() IS NULL AND CASE WHEN m.created_at = now() THEN
        pg_xact_status((own.xact_id::text::bigint + age(own.xact_id::xid) - age(m.xmin))::text::xid8) = 'in progress'
    END
    ORDER BY m.id
));
COMMENT ON FUNCTION outbox.enqueued_in_transaction IS 'The messages that the current transaction has enqueued, for tests whose login may not read the table. It scans the whole table.';
-- end sql/schema/testing.sql

-- begin sql/schema/operators.sql
-- What operators and programs call. These functions have the owner's rights, and each does one narrow thing with them.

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

CREATE OR REPLACE FUNCTION outbox.next_ids(
    OUT table_name text, OUT sequence_name text, OUT next_id bigint, OUT last_id bigint
) RETURNS SETOF record
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET lock_timeout = '500ms'
AS $function$
DECLARE
    numbered record;
BEGIN
    FOR numbered IN
        SELECT c.relname, c.oid::regclass::text AS place, a.attname
        FROM pg_class AS message
        JOIN pg_class AS c ON c.relnamespace = message.relnamespace AND c.relkind = 'r'
            AND c.relname IN ('audit', 'message', 'run')
        JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attidentity <> '' AND NOT a.attisdropped
        WHERE message.oid = 'outbox.message'::regclass
        ORDER BY c.relname
    LOOP
        table_name := numbered.relname;
        sequence_name := pg_get_serial_sequence(numbered.place, numbered.attname);
        EXECUTE format('SELECT last_value + is_called::integer, (SELECT max(%I) FROM %s) FROM %s',
                       numbered.attname, numbered.place, sequence_name)
            INTO next_id, last_id;
        RETURN NEXT;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.next_ids IS 'For each table whose ids the database makes: the next one, and the highest that is there.';

CREATE OR REPLACE FUNCTION outbox.oldest_transaction(
    OUT age_seconds double precision, OUT pid integer, OUT state text, OUT application_name text, OUT hidden_sessions bigint
) RETURNS record
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    SELECT oldest.age_seconds, oldest.pid, oldest.state, oldest.application_name, hidden.n_sessions
    FROM (
        SELECT count(*) AS n_sessions
        FROM pg_stat_activity AS a
        WHERE a.datname = current_database()
          AND a.pid <> pg_backend_pid()
          AND a.query = '<insufficient privilege>'
    ) AS hidden
    LEFT JOIN (
        SELECT extract(epoch FROM clock_timestamp() - a.xact_start)::double precision AS age_seconds,
               a.pid, a.state, a.application_name
        FROM pg_stat_activity AS a
        WHERE a.datname = current_database()
          AND a.backend_type = 'client backend'
          AND a.pid <> pg_backend_pid()
          AND a.xact_start IS NOT NULL
        ORDER BY a.xact_start
        LIMIT 1
    ) AS oldest ON true
$function$;
COMMENT ON FUNCTION outbox.oldest_transaction IS 'The oldest open transaction of this database, and how many sessions the owner of the schema is not allowed to look at.';

-- An idle run found nothing due. It refreshes the row of an earlier idle run, whose report then gets idle_since: the start of the first
-- run that the row stands for, in seconds since 1970. Each function or machine has its own row, and so do its woken runs.
--
-- A new session plans each statement when it first reaches it. So a woken run that sent something usually reaches only the INSERT.
CREATE OR REPLACE FUNCTION outbox.record_run(function text, run_by text, duration_ms bigint, error_code text, report jsonb) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' SET enable_seqscan = off
SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
AS $function$
#variable_conflict use_variable
DECLARE
    ended        CONSTANT timestamptz := clock_timestamp();
    started      CONSTANT timestamptz := ended - least(greatest(duration_ms, '0'), 31536000000)::float8 * interval '1 millisecond';
    earlier      record;
    run_id       bigint;
    deletes_old  boolean;
BEGIN
    IF current_setting('transaction_read_only')::boolean THEN -- It is always on during recovery.
        RETURN false;
    END IF;

    IF error_code IS NULL AND report @> '{"claimed": 0, "dead": 0, "oldest_due_seconds": 0}' THEN
        -- A row never spans an outage, a failed run or a message that was left waiting.
        FOR earlier IN
            SELECT r.id, r.ended_at,
                   r.error_code IS NULL AND r.report @> '{"oldest_due_seconds": 0}' AS was_fine,
                   split_part(r.run_by, '/', 1) = split_part(run_by, '/', 1)
                       AND r.report - 'duration_ms' - 'idle_since' = report - 'duration_ms' AS is_alike
            FROM outbox.run AS r
            WHERE r.function = function
              AND r.ended_at > started - interval '10 minutes' - coalesce((report -> 'interval_seconds')::float8, '0') * interval '1 second'
            ORDER BY r.ended_at DESC
            LIMIT 100
        LOOP
            EXIT WHEN NOT earlier.was_fine;
            CONTINUE WHEN NOT earlier.is_alike;
            UPDATE outbox.run AS r
            SET run_by = left(run_by, 256), db_user = DEFAULT, started_at = started, ended_at = ended,
                report = jsonb_set(report, '{idle_since}', coalesce(r.report -> 'idle_since', to_jsonb(date_part('epoch', r.started_at))))
            WHERE r.id = earlier.id
            RETURNING r.id, earlier.ended_at < date_bin('10 minutes', ended, 'epoch') INTO run_id, deletes_old;
            EXIT;
        END LOOP;
    END IF;

    IF run_id IS NULL THEN
        INSERT INTO outbox.run AS r (function, run_by, started_at, ended_at, error_code, report)
        VALUES (function, left(run_by, 256), started, ended, left(error_code, 256), report)
        RETURNING r.id, NOT jsonb_exists(report, 'woken') OR r.id % '50' = '0' INTO run_id, deletes_old;
    END IF;

    -- Deleting up to a hundred rows keeps the table small at little cost. It leaves room for the next fifty, and this run's row stays.
    IF deletes_old THEN
        DELETE FROM outbox.run WHERE id = ANY (ARRAY(
            SELECT r.id FROM outbox.run AS r
            WHERE r.id = ANY (ARRAY(SELECT o.id FROM outbox.run AS o WHERE o.function = function ORDER BY o.ended_at LIMIT 100))
              AND (r.ended_at < now() - interval '7 days' OR r.function = 'relay' AND r.id <= run_id - 49950)
            FOR UPDATE SKIP LOCKED));
    END IF;
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.record_run IS 'Records a run of the relay or the purge that has just ended, and deletes old ones. Idle runs of a relay share a row. Returns false where the database takes no writes.';
-- end sql/schema/operators.sql

-- begin sql/schema/replay.sql
-- A replay sends dispatched messages again. It inserts a copy of each, and never changes the original.
--
-- The program outbox finds the messages and decides the pace. Each step inserts some copies and moves the replay's position in one
-- transaction, so an interrupted replay goes on without copying a message twice.

-- On a logical subscriber, migration 16 has created the table already.
CREATE TABLE IF NOT EXISTS outbox.replay (
    id           bigint NOT NULL,
    request      jsonb NOT NULL,
    plan         jsonb NOT NULL,
    rate         integer NOT NULL,
    position     bigint NOT NULL,
    n_messages   bigint NOT NULL DEFAULT 0,
    unsent       bigint[] NOT NULL DEFAULT '{}',
    next_copy_at timestamptz NOT NULL DEFAULT now(),
    stepped_at   timestamptz NOT NULL DEFAULT now(),
    ended_at     timestamptz,
    is_cancelled boolean NOT NULL DEFAULT false,
    PRIMARY KEY (id)
);
COMMENT ON TABLE outbox.replay IS 'One row for each `outbox replay`, with how far it has come. Deleting the row of an ended replay is safe.';
COMMENT ON COLUMN outbox.replay.id IS 'The id of its row in outbox.audit, which says who started it, when and why.';
COMMENT ON COLUMN outbox.replay.request IS 'What the operator asked for. The same request continues the replay instead of starting another.';
COMMENT ON COLUMN outbox.replay.plan IS 'The request with its ages turned into times, and the range of ids to search.';
COMMENT ON COLUMN outbox.replay.rate IS 'Most copies a second.';
COMMENT ON COLUMN outbox.replay.position IS 'Every original up to this id is copied, or was not selected.';
COMMENT ON COLUMN outbox.replay.n_messages IS 'How many copies it has inserted.';
COMMENT ON COLUMN outbox.replay.unsent IS 'The ids of its copies that were still pending at its latest step.';
COMMENT ON COLUMN outbox.replay.next_copy_at IS 'When the rate allows the next copy.';
COMMENT ON COLUMN outbox.replay.stepped_at IS 'When its latest step ran.';
COMMENT ON COLUMN outbox.replay.ended_at IS 'When it inserted its last copy, or was cancelled.';
COMMENT ON COLUMN outbox.replay.is_cancelled IS 'Whether an operator ended it early.';

CREATE OR REPLACE FUNCTION outbox.start_replay(request jsonb, plan jsonb, rate integer, after_id bigint, actor text, reason text) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    replay_id bigint;
BEGIN
    -- Two programs that start the same request at once get the same replay.
    PERFORM pg_advisory_xact_lock(hashtextextended('start', 'outbox.replay'::regclass::oid::bigint));
    SELECT r.id INTO replay_id FROM outbox.replay AS r WHERE r.request = start_replay.request AND r.ended_at IS NULL;
    IF NOT FOUND THEN
        INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
        VALUES (actor, 'replay', plan -> 'selection', 0, reason)
        RETURNING id INTO replay_id;
        INSERT INTO outbox.replay (id, request, plan, rate, position) VALUES (replay_id, request, plan, rate, after_id);
    END IF;
    RETURN replay_id;
END
$function$;
COMMENT ON FUNCTION outbox.start_replay IS 'Starts a replay with its audit row, unless the same request has an unfinished one. Returns its id.';

-- The originals are the dispatched rows with these ids, or else the archive's lines, as a JSON array.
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

CREATE OR REPLACE FUNCTION outbox.cancel_replay(replay_id bigint, actor text, reason text) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    UPDATE outbox.replay AS r SET ended_at = now(), is_cancelled = true, unsent = '{}' WHERE r.id = replay_id AND r.ended_at IS NULL;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
    VALUES (actor, 'cancel_replay', jsonb_build_object('replay', replay_id), 0, reason);
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.cancel_replay IS 'Ends a replay early, with an audit row. The copies that it has inserted are still sent. Returns false if it had ended already.';
-- end sql/schema/replay.sql

-- begin sql/schema/identity.sql
-- Whose outbox this is, and where in S3 its data went. shared/outbox-store/src/identity.rs decides what is recorded here.
--
-- An install writes no row, so an unused template passes nothing on. The keys are random, so rows from a data-only restore or a
-- subscription never conflict. Programs read through views, because row security must not hide a row from them.

CREATE TABLE IF NOT EXISTS outbox.identity (
    id            uuid NOT NULL,
    first_used_at timestamptz NOT NULL DEFAULT now(),
    source        bytea,
    server        text NOT NULL,
    server_since  timestamptz NOT NULL DEFAULT pg_postmaster_start_time(),
    database_oid  oid NOT NULL,
    schema_name   bytea NOT NULL,
    table_oid     oid NOT NULL,
    created_ms    bigint,
    names         jsonb NOT NULL,
    unsure_ids    uuid[] NOT NULL,
    purge         jsonb,
    n_known       integer NOT NULL DEFAULT 1,
    PRIMARY KEY (id)
);
COMMENT ON TABLE outbox.identity IS 'Whose outbox this is. It gets its row at the first use. Keep it in dumps and publications.';
COMMENT ON COLUMN outbox.identity.id IS 'Marks the objects in S3 that belong to this outbox. A copy gets a new one.';
COMMENT ON COLUMN outbox.identity.first_used_at IS 'When the row was written. If a restore adds a second row, the older one counts.';
COMMENT ON COLUMN outbox.identity.source IS 'The source that it serves, or NULL. It is stored as bytes, so that replacing a name in a dump leaves it alone.';
COMMENT ON COLUMN outbox.identity.server IS 'The server''s own address when it was last used.';
COMMENT ON COLUMN outbox.identity.server_since IS 'When that server had started. It identifies a server that has several addresses.';
COMMENT ON COLUMN outbox.identity.database_oid IS 'Its database when it was last used.';
COMMENT ON COLUMN outbox.identity.schema_name IS 'Its schema when it was last used, as bytes.';
COMMENT ON COLUMN outbox.identity.table_oid IS 'This table when it was last used.';
COMMENT ON COLUMN outbox.identity.created_ms IS 'Its first sign of use, in milliseconds since 1970. NULL if it was purged before it got an id.';
COMMENT ON COLUMN outbox.identity.names IS 'Each source name that it has had, and since when.';
COMMENT ON COLUMN outbox.identity.unsure_ids IS 'Earlier ids. Each is either its own or that of an outbox that it was copied from.';
COMMENT ON COLUMN outbox.identity.purge IS 'The settings of the deployed purge. They name the id, so a copy does not follow them.';
COMMENT ON COLUMN outbox.identity.n_known IS 'How many rows this table had when it was last checked. A further one pauses the outbox.';

CREATE TABLE IF NOT EXISTS outbox.place (
    id      uuid NOT NULL DEFAULT gen_random_uuid(),
    kind    text NOT NULL,
    address text NOT NULL,
    is_own  boolean NOT NULL DEFAULT true,
    stamp   text,
    PRIMARY KEY (id)
);
COMMENT ON TABLE outbox.place IS 'Every place in S3 that this outbox has used. Delete a row only when its place is gone for good.';
COMMENT ON COLUMN outbox.place.id IS 'A random key. A place may have several rows.';
COMMENT ON COLUMN outbox.place.kind IS 'What is there: archive or bodies.';
COMMENT ON COLUMN outbox.place.address IS 'The bucket and the prefix, with the source''s folder.';
COMMENT ON COLUMN outbox.place.is_own IS 'False if the place may belong to an outbox that this one was copied from.';
COMMENT ON COLUMN outbox.place.stamp IS 'The running server, database and table in which a relay or purge last confirmed the place. A copy never matches it.';

-- A view finds its functions by oid. Calling schema_version by name is slow in a new session among many schemas.
CREATE OR REPLACE VIEW outbox.identity_state AS
SELECT i.id, i.first_used_at, i.source, i.server, i.server_since, i.database_oid, i.schema_name, i.table_oid, pg_is_in_recovery() AS is_standby,
       inet_server_addr() AS live_address, current_setting('port') AS live_port, pg_postmaster_start_time() AS live_since,
       d.oid AS live_database_oid, 'outbox.identity'::regclass::oid AS live_table_oid, outbox.schema_version() AS version, i.n_known
FROM pg_catalog.pg_database AS d
LEFT JOIN outbox.identity AS i ON true
WHERE d.datname = current_database();
COMMENT ON VIEW outbox.identity_state IS 'Where the outbox was last used, where it is now, and its version.';

-- A copy from a snapshot has the original's oids, and may have its address. Only the start of its server differs, so the stamp has that.
-- A restart therefore looks like a copy, until the relay and the purge confirm their places again.
CREATE OR REPLACE VIEW outbox.identity_history AS
SELECT i.id, i.created_ms, i.names, i.unsure_ids, i.purge,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'archive' AND p.is_own) AS archives,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'bodies' AND p.is_own) AS bodies,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'archive' AND NOT p.is_own) AS unsure_archives,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'bodies' AND NOT p.is_own) AS unsure_bodies,
       EXISTS (SELECT FROM outbox.run AS r WHERE r.function = 'purge') AS was_purged,
       least(now(), (SELECT m.created_at FROM outbox.message AS m ORDER BY m.id LIMIT 1),
             (SELECT r.started_at FROM outbox.run AS r ORDER BY r.id LIMIT 1)) AS first_sign_at,
       live.stamp,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'archive' AND p.is_own AND p.stamp = live.stamp) AS confirmed_archives,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'bodies' AND p.is_own AND p.stamp = live.stamp) AS confirmed_bodies
FROM (
    SELECT concat_ws('/', extract(epoch FROM pg_postmaster_start_time()), d.oid, 'outbox.place'::regclass::oid) AS stamp
    FROM pg_catalog.pg_database AS d
    WHERE d.datname = current_database()
) AS live
LEFT JOIN outbox.identity AS i ON true
ORDER BY i.first_used_at
LIMIT 1;
COMMENT ON VIEW outbox.identity_history IS 'The names, ids and places in S3 that the outbox has had.';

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

CREATE OR REPLACE FUNCTION outbox.record_place(kind text, address text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    UPDATE outbox.place AS p SET stamp = live.stamp
    FROM outbox.identity_history AS live
    WHERE p.kind = record_place.kind AND p.address = record_place.address AND p.is_own AND p.stamp IS DISTINCT FROM live.stamp;

    INSERT INTO outbox.place (kind, address, stamp)
    SELECT record_place.kind, record_place.address, live.stamp
    FROM outbox.identity_history AS live
    WHERE NOT EXISTS (SELECT FROM outbox.place AS p WHERE p.kind = record_place.kind AND p.address = record_place.address AND p.is_own)
$function$;
COMMENT ON FUNCTION outbox.record_place IS 'Records an archive or a place for large bodies, and confirms that this database uses it.';

CREATE OR REPLACE FUNCTION outbox.record_purge(settings jsonb) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    UPDATE outbox.identity SET purge = settings WHERE purge IS DISTINCT FROM settings
$function$;
COMMENT ON FUNCTION outbox.record_purge IS 'Records the settings of the deployed purge.';

-- A restore or a subscription may copy the runs and destinations without outbox.place. An erasure would then miss S3, and report success.
-- It confirms nothing, because the rows may be another outbox's. It takes the schema from its table, so it also works in a schema that was
-- renamed or copied.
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

CREATE OR REPLACE TRIGGER run_names_place AFTER INSERT ON outbox.run
    FOR EACH ROW WHEN (NEW.function = 'purge') EXECUTE FUNCTION outbox.note_place('archive');
CREATE OR REPLACE TRIGGER destination_names_place AFTER INSERT OR UPDATE OF claim_check ON outbox.destination
    FOR EACH ROW WHEN (NEW.claim_check IS NOT NULL) EXECUTE FUNCTION outbox.note_place('bodies');
ALTER TABLE outbox.run ENABLE ALWAYS TRIGGER run_names_place;
ALTER TABLE outbox.destination ENABLE ALWAYS TRIGGER destination_names_place;
-- end sql/schema/identity.sql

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

-- begin sql/schema/targets.sql
-- A destination keeps its first target, so that another environment's relay can't take its messages. A relay with any other is refused,
-- until an operator accepts that one (shared/outbox-ops/src/pause/accept_target.sql).
--
-- An emulator's account is never kept. Once a relay has reached the target at AWS, a relay with an emulator's endpoint is refused too.

-- LocalStack has the first of these accounts, and moto the second. `Target::has_real_account` must agree.
CREATE OR REPLACE FUNCTION outbox.target_account(address text) RETURNS text
LANGUAGE sql IMMUTABLE STRICT
RETURN nullif(nullif(substring(address, '[:/]([0-9]{12})[:/]'), '000000000000'), '123456789012');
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

CREATE OR REPLACE FUNCTION outbox.refuses_target(kept_target text, reaches_aws boolean, target text, is_emulated boolean) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN kept_target IS NOT NULL
   AND ((reaches_aws AND is_emulated IS TRUE) OR (kept_target <> target AND NOT outbox.is_same_target(kept_target, target)));
COMMENT ON FUNCTION outbox.refuses_target IS 'Whether a destination in that state refuses a relay with this target and endpoint.';

-- A poll only reads the destinations' rows. The relay calls this function if one of them isn't as this would leave it
-- (shared/outbox-store/src/relay/poll.rs). A relay of 0.12.0 calls it at every poll, with the first two arguments.
--
-- While a destination has a refusal on record, each relay that may serve it promises its next poll, in served_until. A refused relay
-- sets lacks_relay if no such promise stands. The promise is for 15 seconds, so that the end of a rolling deploy shows soon. A relay that
-- comes back after a longer silence runs on a timer, and promises its next run. So a stray relay beside it raises the alarm only once.
--
-- It waits for a lock only to set the first target, so that only one of two relays can. A later poll repeats any other change that it skips.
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

-- begin sql/schema/probe.sql
-- `outbox verify` sends one message through a deployed stack. Operators may not enqueue, so this function does it for them.

CREATE OR REPLACE FUNCTION outbox.enqueue_probe() RETURNS TABLE (id bigint, payload text, created_at timestamptz)
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    INSERT INTO outbox.message AS m (destination, message_type, payload)
    VALUES ('_outbox_verify', 'probe', jsonb_build_object('probe', gen_random_uuid())::text)
    RETURNING m.id, m.payload, m.created_at
$function$;
COMMENT ON FUNCTION outbox.enqueue_probe IS 'Enqueues a message that the relay function sends to its stack''s own probe queue.';
-- end sql/schema/probe.sql

-- begin sql/schema/erase.sql
-- Erasure. The program outbox finds the messages, and calls this function for each batch.

-- A broker's error text is removed too, in case it quotes the message. An erased dead message gets a code of its own, because it can
-- only be discarded. An erasure first calls it with no ids, because its audit row stops replays from copying these messages.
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

-- The digest lets a later erasure find the message again. A dead message that holds its group needs the group's name to do so.
CREATE OR REPLACE FUNCTION outbox.erase_keys(ids bigint[]) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    digested CONSTANT text := '^erased:[0-9a-f]{64}$';
BEGIN
    UPDATE outbox.message AS m
    SET traceparent = NULL, tracestate = NULL,
        message_group = CASE WHEN m.message_group ~ digested OR m.holds_group THEN m.message_group
                             ELSE 'erased:' || encode(sha256(convert_to(m.message_group, 'UTF8')), 'hex') END,
        correlation_id = CASE WHEN m.correlation_id ~ digested THEN m.correlation_id
                              ELSE 'erased:' || encode(sha256(convert_to(m.correlation_id, 'UTF8')), 'hex') END
    WHERE m.id = ANY (ids) AND m.erased_at IS NOT NULL
      AND (num_nonnulls(m.traceparent, m.tracestate) > 0 OR m.message_group !~ digested OR m.correlation_id !~ digested);
END
$function$;
COMMENT ON FUNCTION outbox.erase_keys IS 'Removes the trace context of the erased messages among these, and replaces their group and correlation id by digests.';

-- A key of only letters or only digits may be an ordinary word or a ticket number. So it is replaced only in the reasons of commands that
-- selected it. An unfinished replay still needs its key.
CREATE OR REPLACE FUNCTION outbox.erase_mentions(key text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $function$
DECLARE
    digest      CONSTANT text := encode(sha256(convert_to(key, 'UTF8')), 'hex');
    stand_in    CONSTANT text := 'erased:' || digest;
    is_ordinary CONSTANT boolean := key ~ '^([A-Za-z]+|[0-9]+)$';
    as_word     CONSTANT text := '(?<![0-9A-Za-z])' || regexp_replace(key, '([!-/:-@[-`{-~])', E'\\\\\\1', 'g') || '(?![0-9A-Za-z])';
    field       text;
BEGIN
    IF NOT EXISTS (
        SELECT FROM outbox.audit AS a
        WHERE a.action = 'erase' AND coalesce(a.selection ->> 'message_group_sha256', a.selection ->> 'correlation_id_sha256') = digest
    ) THEN
        RAISE insufficient_privilege USING MESSAGE = 'the audit has no erasure of this key', HINT = 'Use the command outbox erase.';
    END IF;

    FOREACH field IN ARRAY ARRAY['message_group', 'correlation_id'] LOOP
        UPDATE outbox.replay AS r
        SET request = jsonb_set(r.request, ARRAY[field], to_jsonb(stand_in)),
            plan = jsonb_set(r.plan, ARRAY['selection', field], to_jsonb(stand_in))
        WHERE r.request ->> field = key AND r.ended_at IS NOT NULL;
        UPDATE outbox.audit AS a SET selection = jsonb_set(a.selection, ARRAY[field], to_jsonb(stand_in)) WHERE a.selection ->> field = key;
    END LOOP;
    UPDATE outbox.audit AS a SET reason = regexp_replace(a.reason, as_word, stand_in, 'g')
    WHERE CASE WHEN strpos(a.reason, key) > 0 THEN a.reason ~ as_word AND (NOT is_ordinary OR strpos(a.selection::text, digest) > 0) END;
    UPDATE outbox.destination AS d SET pause_reason = regexp_replace(d.pause_reason, as_word, stand_in, 'g')
    WHERE strpos(d.pause_reason, key) > 0 AND NOT is_ordinary;

    -- The bookmark names groups. The lock waits for a move that is under way.
    PERFORM pg_advisory_xact_lock(hashtextextended('bookmark', 'outbox.relay_bookmark'::regclass::oid::bigint));
    DELETE FROM outbox.relay_bookmark AS b WHERE strpos(b.bounds::text, to_jsonb(key)::text) > 0;
END
$function$;
COMMENT ON FUNCTION outbox.erase_mentions IS 'Replaces an erased group or correlation id by its digest in the audit, in ended replays and in reasons. It drops a bookmark that names it.';

-- ANALYZE keeps sample values in pg_stats, and only another ANALYZE replaces them. This one reads at most 6,000 pages of a table.
CREATE OR REPLACE FUNCTION outbox.erase_samples(key text) RETURNS SETOF text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET default_statistics_target = 20 SET lock_timeout = '5s'
SET enable_seqscan = on SET jit = off
AS $function$
DECLARE
    messages  CONSTANT regclass := 'outbox.message';
    sampled   regclass;
    samples   text;
    filler_id bigint;
BEGIN
    FOREACH sampled IN ARRAY ARRAY[messages, 'outbox.audit', 'outbox.replay', 'outbox.destination', 'outbox.relay_bookmark'] LOOP
        BEGIN
            -- An ANALYZE that is under way may have read the rows before they were erased. The lock blocks no producer or relay.
            EXECUTE format('LOCK TABLE %s IN SHARE UPDATE EXCLUSIVE MODE', sampled);
            SELECT string_agg(concat(s.most_common_vals, s.histogram_bounds), '') INTO samples
            FROM pg_class AS c
            JOIN pg_namespace AS n ON n.oid = c.relnamespace
            CROSS JOIN LATERAL (SELECT * FROM pg_stats WHERE schemaname = n.nspname AND tablename = c.relname OFFSET 0) AS s
            WHERE c.oid = sampled;
            -- Only messages have other erased text than the key. JSON and arrays escape with backslashes.
            CONTINUE WHEN (
                sampled = messages AND samples <> ''
                OR strpos(replace(samples, chr(92), ''), replace(btrim(to_jsonb(key)::text, '"'), chr(92), '')) > 0
                OR row_security_active(sampled) -- It hides the table from pg_stats.
            ) IS NOT TRUE;

            -- ANALYZE keeps the old samples if it finds no row. No other session sees this one.
            EXECUTE format('ANALYZE %s', sampled);
            IF sampled = messages AND (SELECT c.reltuples <= 0 FROM pg_class AS c WHERE c.oid = sampled) THEN
                INSERT INTO outbox.message (destination, message_type, payload, dispatched_at, erased_at)
                VALUES ('erased', 'erased', '', now(), now())
                RETURNING id INTO filler_id;
                ANALYZE outbox.message;
                DELETE FROM outbox.message AS m WHERE m.id = filler_id;
            END IF;
            IF (SELECT c.reltuples <= 0 FROM pg_class AS c WHERE c.oid = sampled) AND samples <> '' THEN
                RETURN NEXT format('%s: ANALYZE found no row to replace them with', sampled);
            END IF;
        EXCEPTION WHEN lock_not_available THEN
            RETURN NEXT format('%s: a vacuum or another command has locked the table', sampled);
        END;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.erase_samples IS 'Replaces the planner''s samples after an erasure of this group or correlation id. Returns each table that keeps its old ones, with the cause.';

-- An erasure's first audit row has the field "unfinished" in its selection, until it or a later erasure has left nothing behind.
CREATE INDEX IF NOT EXISTS audit_unfinished_idx ON outbox.audit (id) WHERE action = 'erase' AND selection -> 'unfinished' IS NOT NULL;
COMMENT ON INDEX outbox.audit_unfinished_idx IS 'Lets outbox status find the erasures that stopped half-way or left something.';

CREATE INDEX IF NOT EXISTS audit_erased_messages_idx ON outbox.audit
    USING gin ((coalesce(selection -> 'messages', selection -> 'message_type', '[null]')) jsonb_path_ops) WITH (fastupdate = off)
    WHERE action = 'erase' AND n_messages = 0 AND num_nonnulls(selection -> 'message_group_sha256', selection -> 'correlation_id_sha256') = 0;
COMMENT ON INDEX outbox.audit_erased_messages_idx IS 'Lets a replay leave out what was erased by id, type or time.';

-- An erasure covers an earlier one if each of its filters is at least as wide. A row may have been moved between the two.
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

-- On a logical subscriber, the table may exist already.
CREATE TABLE IF NOT EXISTS outbox.archive_upload (
    id         uuid NOT NULL,
    expires_at timestamptz NOT NULL,
    PRIMARY KEY (id)
);
COMMENT ON TABLE outbox.archive_upload IS 'The objects that purges are writing to the archive now. An erasure waits for them, because they may have text that it has just erased.';
COMMENT ON COLUMN outbox.archive_upload.id IS 'Random.';
COMMENT ON COLUMN outbox.archive_upload.expires_at IS 'By this time the purge has stored the object or given up, even if it could not delete this row.';
-- end sql/schema/erase.sql

-- begin sql/schema/bookmark.sql
-- The bookmark tells queries where the unfinished messages are, so that a long transaction elsewhere does not slow them.
--
-- While any snapshot is open, the indexes keep an entry for every message sent since. A query that starts at the beginning of an index
-- has to visit them all. The bookmark holds a lower bound for each index, and relays move it forward as they work.
--
-- On an ordinary day there is none. A relay starts it when plain scans have become slow, and drops it when they are quick again.
-- Meanwhile relays compare it with the table, so a wrong bookmark can only delay a message.
--
-- In every snapshot, each unfinished message is in at least one of these places:
--
--   1. Within the bookmark's bounds.
--   2. At an id that the bookmark has not read yet: next_id or higher.
--   3. In outbox.late_message. Triggers note each message that is inserted or changed with an id below outbox.late_below.
--   4. At an id that a transaction could write without such a note, because it began before late_below was raised. The bookmark lists
--      the transactions that were open. Once one has ended, the ids from its bound on count as unread again.
--
-- Without a valid bookmark, queries start at the beginning of each index. bookmark_read.sql reads it, and bookmark_move.sql moves it.

-- On a logical subscriber, migration 16 has created the two tables already.
CREATE TABLE IF NOT EXISTS outbox.relay_bookmark (
    moved_by          xid8 NOT NULL,
    moved_at          timestamptz NOT NULL DEFAULT now(),
    trigger_version   text NOT NULL,
    late_below        bigint NOT NULL,
    next_id           bigint NOT NULL,
    open_transactions jsonb NOT NULL,
    bounds            jsonb NOT NULL,
    PRIMARY KEY (moved_by)
);
COMMENT ON TABLE outbox.relay_bookmark IS 'Where the unfinished messages are, so that relays skip those already sent. It is empty unless plain scans are slow. Deleting its row is safe.';
COMMENT ON COLUMN outbox.relay_bookmark.moved_by IS 'The transaction that wrote it. Each move inserts a new row, because an open snapshot would make readers visit every updated version.';
COMMENT ON COLUMN outbox.relay_bookmark.moved_at IS 'When it was written; for people.';
COMMENT ON COLUMN outbox.relay_bookmark.trigger_version IS 'The catalog rows of the two triggers that fill outbox.late_message, and the file of that table. If a trigger was disabled or the table truncated since, it differs and the bookmark is ignored.';
COMMENT ON COLUMN outbox.relay_bookmark.late_below IS 'The value of the sequence outbox.late_below when it was written.';
COMMENT ON COLUMN outbox.relay_bookmark.next_id IS 'The first id that it has not read.';
COMMENT ON COLUMN outbox.relay_bookmark.open_transactions IS 'For each transaction that was open, the lowest id that it can have written without a row in outbox.late_message.';
COMMENT ON COLUMN outbox.relay_bookmark.bounds IS 'For each destination with unfinished messages, the columns of outbox.bounds.';

CREATE TABLE IF NOT EXISTS outbox.late_message (
    written_by xid8 NOT NULL,
    id         bigint NOT NULL,
    note_id    uuid NOT NULL DEFAULT gen_random_uuid(),
    PRIMARY KEY (written_by, note_id)
);
COMMENT ON TABLE outbox.late_message IS 'Messages that were inserted or changed behind the bookmark, such as retries and redrives. Relays delete the rows. If you delete any, delete the bookmark too.';
COMMENT ON COLUMN outbox.late_message.written_by IS 'The transaction that wrote the message.';
COMMENT ON COLUMN outbox.late_message.id IS 'The id of the message.';
COMMENT ON COLUMN outbox.late_message.note_id IS 'Random, so that the rows of a subscriber never collide with those of its publisher.';

-- A sequence, because every transaction sees its new value at once, whatever its isolation level.
CREATE SEQUENCE IF NOT EXISTS outbox.late_below MINVALUE 0 OWNED BY outbox.relay_bookmark.late_below;
COMMENT ON SEQUENCE outbox.late_below IS 'A message that is written with an id below its value gets a row in outbox.late_message. It is 0 while there is no bookmark, and numbers nothing.';
DO $start$ BEGIN PERFORM setval('outbox.late_below', 0); END $start$;

-- dead_entries counts the index entries of finished messages that this session has visited lately. Once Postgres knows that no snapshot
-- needs such entries, it skips them, but still reads their pages until the next vacuum. extra_pages counts those, and each costs about as
-- much as four entries. A scan is allowed four pages to find its start, and one for every ten unfinished messages, so it can be negative.
--
-- Postgres resets these counters only between transactions, so the difference within one is exact.
CREATE OR REPLACE VIEW outbox.bookmark_state AS
SELECT coalesce(pg_sequence_last_value(to_regclass('outbox.late_below')) > 0, false) AS is_in_use,
       coalesce(sum(pg_stat_get_xact_tuples_returned(i) - pg_stat_get_xact_tuples_fetched(i)), 0)::bigint AS dead_entries,
       coalesce(sum(pg_stat_get_xact_blocks_fetched(i) - 4 * pg_stat_get_xact_numscans(i) - pg_stat_get_xact_tuples_fetched(i) / 10), 0)::bigint
           AS extra_pages
FROM unnest(ARRAY[to_regclass('outbox.message_fresh_idx'), to_regclass('outbox.message_scheduled_idx'),
                  to_regclass('outbox.message_group_idx'), to_regclass('outbox.message_age_idx')]) AS i
WHERE outbox.check_schema() IS NULL;
COMMENT ON VIEW outbox.bookmark_state IS 'Whether queries use the bookmark, and how much the recent scans of this session have read in vain.';

CREATE OR REPLACE FUNCTION outbox.note_late_message() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    -- The bounds depend on these columns, and a claim changes none of them.
    IF TG_OP = 'UPDATE'
       AND (NEW.id, NEW.destination, NEW.message_group, NEW.created_at, NEW.available_at, NEW.first_failed_at, NEW.dispatched_at,
            NEW.dead_at, NEW.holds_group)
           IS NOT DISTINCT FROM
           (OLD.id, OLD.destination, OLD.message_group, OLD.created_at, OLD.available_at, OLD.first_failed_at, OLD.dispatched_at,
            OLD.dead_at, OLD.holds_group)
    THEN
        RETURN NULL;
    END IF;
    IF TG_TABLE_SCHEMA <> (parse_ident('outbox.message'))[1] THEN
        EXECUTE format('SELECT %I.check_schema()', TG_TABLE_SCHEMA);
    END IF;
    -- The triggers also fire if they read NULL: the sequence has no value after a restore of the schema alone, and since Postgres 18
    -- a login that may not read it gets no error.
    IF NEW.id < nullif(pg_sequence_last_value('outbox.late_below'), 0) THEN
        INSERT INTO outbox.late_message (written_by, id) VALUES (pg_current_xact_id(), NEW.id);
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.note_late_message IS 'After a message was written behind the bookmark, notes it in outbox.late_message.';

-- AFTER, so that the transaction has its id before it reads late_below. Every enqueue prepares this condition anew, so keep it short.
CREATE OR REPLACE TRIGGER message_inserted_late AFTER INSERT ON outbox.message FOR EACH ROW
    WHEN ((NEW.id < pg_sequence_last_value('outbox.late_below')) IS NOT FALSE)
    EXECUTE FUNCTION outbox.note_late_message();

-- Every claim and mark prepares this condition anew, so the function compares the columns. UPDATE OF would miss the changes that another
-- trigger or pglogical makes.
CREATE OR REPLACE TRIGGER message_updated_late AFTER UPDATE ON outbox.message FOR EACH ROW
    WHEN (NEW.dispatched_at IS NULL AND (NEW.id < pg_sequence_last_value('outbox.late_below')) IS NOT FALSE)
    EXECUTE FUNCTION outbox.note_late_message();

ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_inserted_late, ENABLE ALWAYS TRIGGER message_updated_late;
-- end sql/schema/bookmark.sql

-- begin sql/schema/bookmark_read.sql
-- Reads the bookmark of bookmark.sql. Queries call outbox.bounds, and outbox.group_heads with its result.
--
-- The functions are STABLE, so they see the snapshot of the query that calls them.

CREATE OR REPLACE FUNCTION outbox.read_bookmark(
    OUT is_valid boolean, OUT stored outbox.relay_bookmark, OUT trigger_version text, OUT snapshot pg_snapshot, OUT unread_from bigint,
    OUT late_ids bigint[], OUT late_rows tid[]
) RETURNS record
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    lowest_id CONSTANT bigint := -9223372036854775808;
    most_late CONSTANT integer := 50000;
    ended     xid8[];
BEGIN
    snapshot := pg_current_snapshot();
    -- TRUNCATE and rewrites hide the notes from this snapshot, and give the table a new file. This query locks it, so none can follow.
    PERFORM FROM outbox.late_message LIMIT 0;
    SELECT string_agg(t.oid || '/' || t.xmin, ' ' ORDER BY t.tgname) || ' ' || pg_relation_filenode('outbox.late_message')
    INTO trigger_version
    FROM pg_catalog.pg_trigger AS t
    WHERE t.tgrelid = 'outbox.message'::regclass AND t.tgname IN ('message_inserted_late', 'message_updated_late') AND t.tgenabled = 'A'
    HAVING count(*) = 2;

    SELECT * INTO stored FROM outbox.relay_bookmark AS b ORDER BY b.moved_by DESC LIMIT 1;
    IF stored.trigger_version = trigger_version AND stored.late_below <= pg_sequence_last_value('outbox.late_below')
       AND NOT row_security_active('outbox.late_message')
       -- A row that was restored or replicated has the transaction ids of another server.
       AND (SELECT b.xmin = b.moved_by::xid FROM outbox.relay_bookmark AS b WHERE b.moved_by = stored.moved_by)
    THEN
        SELECT array_agg(t.key::xid8), least(stored.next_id, min((t.value ->> 'from_id')::bigint)) INTO ended, unread_from
        FROM jsonb_each(stored.open_transactions) AS t
        WHERE pg_visible_in_snapshot(t.key::xid8, snapshot);

        SELECT array_agg(late.id), array_agg(late.ctid), count(*) <= most_late INTO late_ids, late_rows, is_valid
        FROM (
            SELECT l.id, l.ctid FROM outbox.late_message AS l WHERE l.written_by > stored.moved_by
            UNION ALL
            SELECT l.id, l.ctid FROM outbox.late_message AS l WHERE l.written_by = ANY (ended)
            LIMIT most_late + 1
        ) AS late;
    END IF;

    IF is_valid IS NOT TRUE THEN -- Like a bookmark that has read nothing.
        is_valid := false;
        stored.late_below := lowest_id;
        stored.open_transactions := '{}';
        stored.bounds := '{}';
        unread_from := lowest_id;
        late_ids := NULL;
        late_rows := NULL;
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.read_bookmark IS 'Part of outbox.bounds: the stored bookmark, and the messages that it does not cover in this snapshot.';

CREATE OR REPLACE FUNCTION outbox.unfinished_ids() RETURNS bigint[]
LANGUAGE sql STABLE
AS $function$
    -- A message that waits for long lies among sent ones, so each can cost a read from disk.
    WITH unfinished (id, is_scattered) AS MATERIALIZED (
        (SELECT m.id, true FROM outbox.message AS m WHERE m.holds_group ORDER BY m.destination, m.message_group)
        UNION ALL
        (SELECT m.id, m.available_at IS NOT NULL OR m.created_at < now() - interval '1 hour' FROM outbox.message AS m
         WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)))
        UNION ALL
        (SELECT m.id, m.created_at < now() - interval '1 hour' FROM outbox.message AS m
         WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, m.id)
        LIMIT 100001
    )
    SELECT (SELECT coalesce(array_agg(id), '{}') FROM unfinished HAVING count(*) <= 100000)
    WHERE NOT EXISTS (SELECT FROM unfinished WHERE is_scattered OFFSET 100)
$function$;
COMMENT ON FUNCTION outbox.unfinished_ids IS 'Part of outbox.bounds: all unfinished messages. NULL if there are over 100,000, or over 100 that are delayed, old or hold a group.';

CREATE OR REPLACE FUNCTION outbox.unpack_bounds(
    bounds jsonb, OUT destination text, OUT fresh_from bigint, OUT scheduled_from timestamptz, OUT since_from timestamptz,
    OUT groups jsonb, OUT unlisted_from bigint
) RETURNS SETOF record
LANGUAGE sql STABLE
AS $function$
    SELECT b.key, (b.value ->> 'fresh_from')::bigint, (b.value ->> 'scheduled_from')::timestamptz,
           (b.value ->> 'since_from')::timestamptz, b.value -> 'groups', (b.value ->> 'unlisted_from')::bigint
    FROM jsonb_each(bounds) AS b
$function$;
COMMENT ON FUNCTION outbox.unpack_bounds IS 'Part of outbox.bounds: stored bounds as rows.';

CREATE OR REPLACE FUNCTION outbox.widen_bounds(bounds jsonb, first_id bigint, last_id bigint, ids bigint[]) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    most_groups CONSTANT integer := 2000;
    in_memory   CONSTANT jsonb := bounds || '{}'; -- A stored value would be decompressed for each lookup.
BEGIN
    RETURN in_memory || coalesce((
        WITH unfinished AS (
            SELECT m.id, m.destination, m.message_group, m.created_at, m.available_at, m.first_failed_at
            FROM outbox.message AS m
            WHERE m.id BETWEEN first_id AND last_id AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
            UNION ALL
            SELECT m.id, m.destination, m.message_group, m.created_at, m.available_at, m.first_failed_at
            FROM outbox.message AS m
            WHERE m.id = ANY (ids) AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
        ),
        of_group AS (
            SELECT destination, message_group, min(id) AS from_id,
                   row_number() OVER (PARTITION BY destination ORDER BY min(id)) <= most_groups AS is_listed,
                   min(id) FILTER (WHERE message_group IS NULL AND available_at IS NULL) AS fresh_from,
                   min(available_at) FILTER (WHERE message_group IS NULL) AS scheduled_from,
                   min(coalesce(first_failed_at, greatest(created_at, available_at)))
                       FILTER (WHERE message_group IS NOT NULL OR available_at IS NOT NULL) AS since_from
            FROM unfinished
            GROUP BY destination, message_group
        ),
        of_destination AS (
            SELECT destination,
                   least(min(fresh_from), (in_memory #>> ARRAY[destination, 'fresh_from'])::bigint) AS fresh_from,
                   least(min(scheduled_from), (in_memory #>> ARRAY[destination, 'scheduled_from'])::timestamptz) AS scheduled_from,
                   least(min(since_from), (in_memory #>> ARRAY[destination, 'since_from'])::timestamptz) AS since_from,
                   coalesce(in_memory #> ARRAY[destination, 'groups'], '{}') || coalesce(
                       jsonb_object_agg(message_group, least(from_id, (in_memory #>> ARRAY[destination, 'groups', message_group])::bigint))
                           FILTER (WHERE message_group IS NOT NULL AND is_listed),
                       '{}'
                   ) AS groups,
                   least(min(from_id) FILTER (WHERE message_group IS NOT NULL AND NOT is_listed),
                         (in_memory #>> ARRAY[destination, 'unlisted_from'])::bigint) AS unlisted_from
            FROM of_group
            GROUP BY destination
        )
        SELECT jsonb_object_agg(destination, to_jsonb(of_destination) - 'destination') FROM of_destination
    ), '{}');
END
$function$;
COMMENT ON FUNCTION outbox.widen_bounds IS 'Part of outbox.bounds: bounds that also cover the unfinished messages in that range of ids, and those with these ids.';

-- Each column is where to start in an index. It is NULL if the destination has nothing there.
--
--   fresh_from       an id in message_fresh_idx
--   scheduled_from   a time in message_scheduled_idx
--   since_from       a time in message_age_idx
--   groups           an id in message_group_idx for each listed group, as a JSON object
--   unlisted_from    an id in message_group_idx for every group. It is set if there were too many to list.
--
-- It reads the messages that the bookmark has not read, unless there are more than about most_unread. The bounds are then less tight.
-- The settings keep the cached plans independent of statistics.
CREATE OR REPLACE FUNCTION outbox.bounds(
    names text[], most_unread integer DEFAULT 200000, OUT destination text, OUT fresh_from bigint, OUT scheduled_from timestamptz,
    OUT since_from timestamptz, OUT groups jsonb, OUT unlisted_from bigint
) RETURNS SETOF record
LANGUAGE plpgsql STABLE ROWS 1
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    unread_from bigint := -9223372036854775808;
    known       jsonb := '{}';
    mark        record;
    ids         bigint[];
    tight       jsonb;
BEGIN
    IF pg_sequence_last_value(to_regclass('outbox.late_below')) > 0 THEN
        mark := outbox.read_bookmark();
        IF mark.is_valid AND mark.unread_from = unread_from THEN
            -- A transaction has ended that is older than the bookmark, so it can have written any id.
            ids := outbox.unfinished_ids();
            tight := CASE WHEN ids IS NOT NULL THEN outbox.widen_bounds('{}', NULL, NULL, ids) END;
        ELSIF mark.is_valid THEN
            -- Comparing ids is quicker than counting. The offset allows for a few rows that were imported with high ids.
            PERFORM FROM outbox.message AS m WHERE m.id >= mark.unread_from + most_unread ORDER BY m.id OFFSET most_unread / 100 LIMIT 1;
            IF NOT FOUND THEN
                tight := outbox.widen_bounds((mark.stored).bounds, mark.unread_from, 9223372036854775807, mark.late_ids);
            END IF;
        END IF;
        IF tight IS NOT NULL THEN
            RETURN QUERY SELECT * FROM outbox.unpack_bounds(tight) AS b WHERE names IS NULL OR b.destination = ANY (names);
            RETURN;
        END IF;
        unread_from := mark.unread_from;
        known := outbox.widen_bounds((mark.stored).bounds, NULL, NULL, mark.late_ids);
    END IF;

    -- There is no bookmark, or too much to read. So an unread message can be in any destination, group or time.
    IF names IS NULL THEN
        WITH RECURSIVE fresh (name) AS (
            SELECT '' COLLATE "C"
            UNION ALL
            SELECT (SELECT m.destination
                    FROM outbox.message AS m
                    WHERE m.destination > fresh.name AND m.id >= unread_from
                      AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.destination, m.id
                    LIMIT 1)
            FROM fresh
            WHERE fresh.name IS NOT NULL
        ),
        other (name) AS (
            SELECT '' COLLATE "C"
            UNION ALL
            SELECT (SELECT m.destination
                    FROM outbox.message AS m
                    WHERE m.destination > other.name
                      AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
                    LIMIT 1)
            FROM other
            WHERE other.name IS NOT NULL
        )
        SELECT array_agg(found.name) INTO names
        FROM (SELECT name FROM fresh UNION SELECT name FROM other UNION SELECT jsonb_object_keys(known)) AS found
        WHERE found.name <> '';
    END IF;
    RETURN QUERY
        SELECT name, least((known #>> ARRAY[name, 'fresh_from'])::bigint, unread_from),
               timestamptz '-infinity', timestamptz '-infinity', coalesce(known #> ARRAY[name, 'groups'], '{}'),
               least((known #>> ARRAY[name, 'unlisted_from'])::bigint, unread_from)
        FROM (SELECT DISTINCT unnest(names)) AS asked (name);
END
$function$;
COMMENT ON FUNCTION outbox.bounds IS 'For these destinations, or for all if NULL: where their unfinished messages start in each index. A destination without a row has none.';

-- Postgres inlines this function, so a query pays only for the rows that it takes.
CREATE OR REPLACE FUNCTION outbox.group_heads(
    destination text, groups jsonb, unlisted_from bigint, first_group text, most bigint,
    OUT message_group text, OUT id bigint, OUT is_dead boolean, OUT free_at timestamptz, OUT lost_claims integer
) RETURNS SETOF record
LANGUAGE sql STABLE
AS $function$
    WITH RECURSIVE unlisted AS (
        -- Appending U+0001 gives the next possible name.
        SELECT first_group COLLATE "C" AS next_group, NULL::text COLLATE "C" AS message_group, NULL::bigint AS id,
               NULL::timestamptz AS dead_at, NULL::timestamptz AS available_at, NULL::timestamptz AS locked_until, 0 AS lost_claims
        WHERE unlisted_from IS NOT NULL
        UNION ALL
        SELECT head.message_group || chr(1), head.*
        FROM unlisted
        CROSS JOIN LATERAL (
            SELECT m.message_group, m.id, m.dead_at, m.available_at, m.locked_until, m.lost_claims
            FROM outbox.message AS m
            WHERE m.destination = group_heads.destination AND m.message_group >= unlisted.next_group AND m.id >= unlisted_from
              AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
            ORDER BY m.message_group, m.id
            LIMIT 1
        ) AS head
    )
    SELECT head.message_group, head.id, head.dead_at IS NOT NULL, greatest(head.available_at, head.locked_until, '-infinity'),
           head.lost_claims + (head.locked_until IS NOT NULL)::integer
    FROM (
        (SELECT head.*
         FROM (
             SELECT listed.key COLLATE "C" AS name, least(listed.value::bigint, unlisted_from) AS from_id
             FROM jsonb_each_text(groups) AS listed
             WHERE listed.key COLLATE "C" >= first_group
             ORDER BY 1
         ) AS listed
         CROSS JOIN LATERAL (
             SELECT m.message_group, m.id, m.dead_at, m.available_at, m.locked_until, m.lost_claims
             FROM outbox.message AS m
             WHERE m.destination = group_heads.destination
               AND (m.message_group, m.id) >= (listed.name, listed.from_id) AND m.message_group <= listed.name
               AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
             ORDER BY m.message_group, m.id
             LIMIT 1
         ) AS head
         ORDER BY listed.name
         LIMIT most)
        UNION ALL
        (SELECT u.message_group, u.id, u.dead_at, u.available_at, u.locked_until, u.lost_claims
         FROM unlisted AS u
         WHERE NOT jsonb_exists(groups, u.message_group)
         LIMIT most)
    ) AS head
$function$;
COMMENT ON FUNCTION outbox.group_heads IS 'The first unfinished message of each group from that name on, for a row of outbox.bounds: of the first listed groups by name, and of as many unlisted ones.';

-- group_heads visits every group, even one that is held, or whose only message is due next week. Where that would be a long walk, this
-- function lists the groups of the due messages instead. Reading a due message costs about a tenth of a visit, but one group can have any
-- number of them. So it tries both ways with rising limits, and keeps the first that ends. With 20,000 due messages, it settles for the walk.
--
-- The messages behind a hold are due, so each of their groups needs a visit anyway. Beside holds, it therefore gives up at 2,500 due
-- messages, and tries only for the first page of a search.
--
-- It relies on the planner settings of the relay's queries.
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

-- begin sql/schema/bookmark_start.sql
-- Builds the first bounds of the bookmark from the indexes, where outbox.unfinished_ids would read too much.
--
-- A message that waits for long lies among sent ones, so each can cost a read from disk. A bound needs only the first entry of its index.
--
-- These functions may see a later snapshot than the move that calls them. That is safe, because the bounds have to cover only the
-- messages that nobody has written since the move's snapshot. Places 2 to 4 of bookmark.sql cover the others.

CREATE OR REPLACE FUNCTION outbox.first_bounds() RETURNS jsonb
LANGUAGE sql STABLE
AS $function$
    WITH RECURSIVE fresh (destination, id) AS (
        SELECT '' COLLATE "C", NULL::bigint
        UNION ALL
        SELECT next.*
        FROM fresh
        CROSS JOIN LATERAL (
            SELECT m.destination, m.id
            FROM outbox.message AS m
            WHERE m.destination > fresh.destination
              AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY m.destination, m.id
            LIMIT 1
        ) AS next
    ),
    other (destination, since) AS (
        SELECT '' COLLATE "C", NULL::timestamptz
        UNION ALL
        SELECT next.*
        FROM other
        CROSS JOIN LATERAL (
            SELECT m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
            FROM outbox.message AS m
            WHERE m.destination > other.destination
              AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY 1, 2
            LIMIT 1
        ) AS next
    ),
    held (destination) AS (
        SELECT '' COLLATE "C"
        UNION ALL
        SELECT next.*
        FROM held
        CROSS JOIN LATERAL (
            SELECT m.destination
            FROM outbox.message AS m
            WHERE m.destination > held.destination AND m.holds_group
            ORDER BY m.destination, m.message_group
            LIMIT 1
        ) AS next
    )
    SELECT coalesce(jsonb_object_agg(destination, to_jsonb(bound) - 'destination'), '{}')
    FROM (
        SELECT destination, min(id) AS fresh_from, min(since) AS since_from,
               CASE WHEN count(since) > 0 THEN timestamptz '-infinity' END AS scheduled_from,
               jsonb '{}' AS groups,
               CASE WHEN bool_or(may_have_groups) THEN bigint '-9223372036854775808' END AS unlisted_from
        FROM (
            SELECT destination, id, NULL::timestamptz AS since, false AS may_have_groups FROM fresh
            UNION ALL
            SELECT destination, NULL, since, true FROM other
            UNION ALL
            SELECT destination, NULL, NULL, true FROM held
        ) AS found
        WHERE destination <> ''
        GROUP BY destination
    ) AS bound
$function$;
COMMENT ON FUNCTION outbox.first_bounds IS 'Part of outbox.move_bookmark: bounds from the first index entries of each destination. Its groups get no bound yet.';

CREATE OR REPLACE FUNCTION outbox.bound_groups(bounds jsonb, most_groups integer) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    lowest_id    CONSTANT bigint := -9223372036854775808;
    most_ids     CONSTANT integer := 100000;
    most_delayed CONSTANT integer := 100;
    names        CONSTANT text[] := ARRAY(SELECT b.destination FROM outbox.unpack_bounds(bounds) AS b WHERE b.unlisted_from = lowest_id);
    n_left       integer := most_groups;
    room         integer;
    name         text;
    heads        jsonb;
    n_heads      integer;
    ids          bigint[];
BEGIN
    FOREACH name IN ARRAY names LOOP
        room := greatest(n_left, most_groups / cardinality(names) + 1);

        -- Short groups are cheapest to read entry by entry. After those entries, it jumps from head to head.
        -- Both need only the index, whereas outbox.group_heads would read each head's row.
        WITH RECURSIVE short AS MATERIALIZED (
            SELECT entry.message_group, min(entry.id) AS id, count(*) AS n_entries
            FROM (
                SELECT m.message_group, m.id
                FROM outbox.message AS m
                WHERE m.destination = name AND m.message_group IS NOT NULL AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
                ORDER BY m.message_group, m.id
                LIMIT room + 1
            ) AS entry
            GROUP BY entry.message_group
        ),
        further (message_group, id, n_groups) AS (
            SELECT max(message_group), NULL::bigint, count(*) FROM short HAVING sum(n_entries) > room
            UNION ALL
            SELECT head.message_group, head.id, further.n_groups + 1
            FROM further
            CROSS JOIN LATERAL (
                SELECT m.message_group, m.id
                FROM outbox.message AS m
                WHERE m.destination = name AND m.message_group > further.message_group
                  AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
                ORDER BY m.message_group, m.id
                LIMIT 1
            ) AS head
            WHERE further.n_groups <= room
        )
        SELECT coalesce(jsonb_object_agg(head.message_group, head.id), '{}'), count(*) INTO heads, n_heads
        FROM (
            SELECT message_group, id FROM short
            UNION ALL
            SELECT message_group, id FROM further WHERE id IS NOT NULL
        ) AS head;
        n_left := n_left - n_heads;
        IF n_heads <= room THEN
            bounds := jsonb_set(bounds, ARRAY[name], (bounds -> name) || jsonb_build_object('groups', heads, 'unlisted_from', NULL));
            CONTINUE;
        END IF;

        -- There are too many groups to list. A backlog is worth reading, to list its oldest groups. Delayed or held groups are not.
        -- They stay without a bound, and outbox.due_groups then finds the due ones.
        WITH grouped AS MATERIALIZED (
            SELECT m.id, m.available_at IS NOT NULL OR m.holds_group AS is_delayed
            FROM outbox.message AS m
            WHERE m.destination = name AND m.message_group IS NOT NULL AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
            ORDER BY m.message_group, m.id
            LIMIT most_ids + 1
        )
        SELECT ARRAY(SELECT id FROM grouped) INTO ids
        WHERE NOT EXISTS (SELECT FROM grouped WHERE is_delayed OFFSET least(most_delayed, room));
        IF cardinality(ids) > most_ids THEN
            RETURN NULL;
        ELSIF ids IS NOT NULL THEN
            bounds := outbox.widen_bounds(jsonb_set(bounds, ARRAY[name, 'unlisted_from'], 'null'), NULL, NULL, ids);
        END IF;
    END LOOP;
    RETURN bounds;
END
$function$;
COMMENT ON FUNCTION outbox.bound_groups IS 'Part of outbox.move_bookmark: lists the groups of each destination that has no bound for them. NULL if that would read over 100,000 messages of one.';
-- end sql/schema/bookmark_start.sql

-- begin sql/schema/bookmark_move.sql
-- Starts, moves and drops the bookmark of bookmark.sql.
-- A relay calls prepare_bookmark, and if that returns true, move_bookmark in a new transaction.
--
-- It takes two transactions because the second one's id must be drawn after late_below was raised. Every writer that saw the old
-- late_below then has a lower transaction id, so the move can list it as open.

CREATE OR REPLACE FUNCTION outbox.lock_bookmark() RETURNS boolean
LANGUAGE plpgsql
AS $function$
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' OR pg_current_xact_id_if_assigned() IS NOT NULL THEN
        RAISE active_sql_transaction USING MESSAGE = 'moving the bookmark needs a READ COMMITTED transaction of its own';
    END IF;
    -- If row security hides messages from the owner, the bookmark would hide them from everybody.
    IF current_setting('transaction_read_only') = 'on' OR row_security_active('outbox.message') THEN
        RETURN false;
    END IF;
    -- A table that was rewritten looks empty to an earlier snapshot, so the lock must come before the snapshots of the move.
    LOCK outbox.message, outbox.late_message, outbox.relay_bookmark IN ACCESS SHARE MODE;
    SET LOCAL synchronous_commit = off; -- If a crash loses the move, the bookmark before it is still valid.
    RETURN pg_try_advisory_xact_lock(hashtextextended('bookmark', 'outbox.relay_bookmark'::regclass::oid::bigint));
END
$function$;
COMMENT ON FUNCTION outbox.lock_bookmark IS 'Part of outbox.move_bookmark: whether this transaction may change the bookmark. It waits for no other relay.';

CREATE OR REPLACE FUNCTION outbox.scans_are_slow() RETURNS boolean
LANGUAGE plpgsql
AS $function$
DECLARE
    slow_from    CONSTANT integer := 4000;
    certain_from CONSTANT integer := 200000;
    at_start     record;
    of_step      record;
    n_entries    bigint := 0;
    n_pages      bigint := 0;
    names        text[];
BEGIN
    FOR step IN 1..3 LOOP
        -- The first pass lets Postgres flag the entries that no snapshot needs. So only the second shows what every scan would cost.
        FOR pass IN 1..2 LOOP
            SELECT * INTO at_start FROM outbox.bookmark_state;
            IF step = 1 THEN
                names := ARRAY(SELECT destination FROM outbox.bounds(NULL));
            ELSIF step = 2 THEN
                -- That scan ended at each destination's oldest message. If that one is stuck, the sent messages come after it.
                PERFORM sum(oldest.attempts)
                FROM unnest(names) AS name
                CROSS JOIN LATERAL (
                    SELECT m.attempts FROM outbox.message AS m
                    WHERE m.destination = name
                      AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
                    LIMIT 100
                ) AS oldest;
            ELSE
                -- This comes last, because it visits the table's rows out of order, which is the slowest.
                PERFORM count(*) FROM unnest(names) AS name CROSS JOIN outbox.group_heads(name, '{}', 0, '', 2000 / cardinality(names) + 20);
            END IF;
            SELECT dead_entries - at_start.dead_entries AS n_entries, extra_pages - at_start.extra_pages AS n_pages INTO of_step
            FROM outbox.bookmark_state;
            EXIT WHEN of_step.n_entries = 0 OR of_step.n_entries >= certain_from;
        END LOOP;

        n_entries := n_entries + of_step.n_entries;
        n_pages := n_pages + of_step.n_pages;
        EXIT WHEN n_entries >= slow_from OR 4 * n_pages >= certain_from;
    END LOOP;
    RETURN n_entries + 4 * greatest(n_pages, 0) >= slow_from;
EXCEPTION WHEN query_canceled THEN
    RETURN true; -- It ran into the statement's time limit.
END
$function$;
COMMENT ON FUNCTION outbox.scans_are_slow IS 'Part of outbox.prepare_bookmark: whether scans without a bookmark pass thousands of finished messages.';

CREATE OR REPLACE FUNCTION outbox.prepare_bookmark(is_stale boolean) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    most_deleted CONSTANT integer := 100000;
    mark         record;
    last_id      bigint;
    n_unread     numeric;
    n_deleted    bigint;
BEGIN
    IF NOT (is_stale OR (SELECT is_in_use FROM outbox.bookmark_state)) THEN
        RETURN false;
    ELSIF NOT outbox.lock_bookmark() THEN
        RETURN false;
    END IF;
    mark := outbox.read_bookmark();
    last_id := pg_sequence_last_value(pg_get_serial_sequence('outbox.message', 'id'));

    IF mark.is_valid AND last_id >= (mark.stored).late_below THEN
        -- A move rewrites the bounds, so large ones wait for more messages. Short runs never say is_stale, so age counts too.
        n_unread := last_id::numeric - mark.unread_from + coalesce(cardinality(mark.late_ids), 0);
        IF NOT (is_stale
                OR n_unread >= greatest(200, least(pg_column_size((mark.stored).bounds) / 50, 2000))
                OR (mark.stored).moved_at < now() - interval '1 minute' AND (mark.stored).bounds <> '{}')
        THEN
            RETURN false;
        END IF;
    ELSIF (mark.stored).moved_by IS NOT NULL THEN
        -- The bookmark is invalid, or the ids were restarted. It must be gone before a later call lowers late_below.
        DELETE FROM outbox.relay_bookmark;
        RETURN false;
    ELSE
        -- A new bookmark reads every unfinished message, so it needs no notes.
        DELETE FROM outbox.late_message WHERE ctid = ANY (ARRAY(SELECT ctid FROM outbox.late_message LIMIT most_deleted));
        GET DIAGNOSTICS n_deleted = ROW_COUNT;
        IF n_deleted = most_deleted THEN
            RETURN false;
        ELSIF mark.trigger_version IS NULL OR coalesce(last_id, 0) <= 0 OR NOT outbox.scans_are_slow() THEN
            PERFORM setval('outbox.late_below', 0) FROM outbox.bookmark_state WHERE is_in_use;
            RETURN false;
        END IF;
    END IF;
    PERFORM setval('outbox.late_below', last_id);
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.prepare_bookmark IS 'Whether to call outbox.move_bookmark next. That is so if many messages are new, or if the caller has sent many and says is_stale. Without a bookmark, it is so only if scans are slow.';

CREATE OR REPLACE FUNCTION outbox.tighten_bounds(bounds jsonb, most_groups integer) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
BEGIN
    RETURN coalesce((
        WITH loose AS MATERIALIZED (
            SELECT * FROM outbox.unpack_bounds(bounds)
        ),
        head AS (
            SELECT loose.destination, head.message_group, head.id, row_number() OVER (PARTITION BY loose.destination ORDER BY head.id) AS place
            FROM loose
            CROSS JOIN LATERAL outbox.group_heads(loose.destination, loose.groups, NULL, '', NULL) AS head
        ),
        -- Each destination lists its oldest groups. They take turns, so that a paused one can't use up the list.
        of_destination AS (
            SELECT destination, jsonb_object_agg(message_group, id) FILTER (WHERE is_listed) AS groups,
                   min(id) FILTER (WHERE NOT is_listed) AS unlisted_from
            FROM (SELECT *, row_number() OVER (ORDER BY place, id) <= most_groups AS is_listed FROM head) AS in_turn
            GROUP BY destination
        ),
        tight AS MATERIALIZED (
            SELECT loose.destination,
                   (SELECT m.id
                    FROM outbox.message AS m
                    WHERE loose.fresh_from IS NOT NULL
                      AND (m.destination, m.id) >= (loose.destination, loose.fresh_from) AND m.destination <= loose.destination
                      AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.destination, m.id
                    LIMIT 1) AS fresh_from,
                   (SELECT m.available_at
                    FROM outbox.message AS m
                    WHERE m.destination = loose.destination AND m.available_at >= loose.scheduled_from
                      AND m.message_group IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.available_at, m.id
                    LIMIT 1) AS scheduled_from,
                   (SELECT coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
                    FROM outbox.message AS m
                    WHERE m.destination = loose.destination
                      AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) >= loose.since_from
                      AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY 1
                    LIMIT 1) AS since_from,
                   coalesce(of_destination.groups, '{}') AS groups,
                   least(loose.unlisted_from, of_destination.unlisted_from) AS unlisted_from
            FROM loose
            LEFT JOIN of_destination USING (destination)
        )
        SELECT jsonb_object_agg(destination, to_jsonb(tight) - 'destination')
        FROM tight
        WHERE num_nonnulls(fresh_from, scheduled_from, since_from, unlisted_from) > 0 OR groups <> '{}'
    ), '{}');
END
$function$;
COMMENT ON FUNCTION outbox.tighten_bounds IS 'Part of outbox.move_bookmark: each bound raised to the first unfinished message, and removed where there is none.';

CREATE OR REPLACE FUNCTION outbox.list_more_groups(
    bounds jsonb, unread_from bigint, most_ids numeric, most_groups integer, OUT new_bounds jsonb, OUT is_behind boolean
) RETURNS record
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    lowest_id CONSTANT bigint := -9223372036854775808; -- Groups without any bound are left to outbox.bound_groups.
    crowded   record;
    listed_to bigint;
BEGIN
    new_bounds := bounds;
    is_behind := false;
    IF NOT EXISTS (SELECT FROM outbox.unpack_bounds(bounds) AS b WHERE b.unlisted_from > lowest_id) THEN
        RETURN;
    END IF;

    new_bounds := outbox.tighten_bounds(bounds, most_groups);
    SELECT counted.destination, counted.unlisted_from INTO crowded
    FROM (
        SELECT b.destination, b.unlisted_from, (SELECT count(*) FROM jsonb_object_keys(b.groups)) AS n_listed,
               most_groups / count(*) OVER () + 1 AS share
        FROM outbox.unpack_bounds(new_bounds) AS b
        WHERE b.groups <> '{}' OR b.unlisted_from IS NOT NULL
    ) AS counted
    WHERE counted.unlisted_from > lowest_id AND counted.n_listed < counted.share * 0.75
    ORDER BY counted.n_listed
    LIMIT 1;
    IF FOUND THEN
        listed_to := least(crowded.unlisted_from + most_ids, unread_from);
        is_behind := listed_to < unread_from;
        new_bounds := jsonb_set(new_bounds, ARRAY[crowded.destination, 'unlisted_from'],
                                CASE WHEN is_behind THEN to_jsonb(listed_to) ELSE 'null' END);
        new_bounds := outbox.widen_bounds(new_bounds, crowded.unlisted_from, listed_to, NULL);
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.list_more_groups IS 'Part of outbox.move_bookmark: for one destination that had too many groups to list and now has room, reads its next unlisted messages.';

-- from_id is the lowest id that a transaction can have written without a note. One that the stored bookmark does not list began after it.
CREATE OR REPLACE FUNCTION outbox.list_open_transactions(stored outbox.relay_bookmark, snapshot pg_snapshot, own_xid xid8) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
BEGIN
    RETURN coalesce((
        SELECT jsonb_object_agg(t.xid, coalesce(stored.open_transactions -> t.xid, jsonb_build_object('from_id', stored.late_below)))
        FROM (
            -- A snapshot lists the open transactions only below its xmax.
            SELECT pg_snapshot_xip(snapshot)::text
            UNION ALL
            SELECT generate_series(pg_snapshot_xmax(snapshot)::text::bigint, own_xid::text::bigint - 1)::text
        ) AS t (xid)
    ), '{}');
END
$function$;
COMMENT ON FUNCTION outbox.list_open_transactions IS 'Part of outbox.move_bookmark: the transactions with a lower id than own_xid that are open in the snapshot.';

CREATE OR REPLACE FUNCTION outbox.move_bookmark() RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET enable_hashjoin = on SET jit = off
SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    lowest_id   CONSTANT bigint := -9223372036854775808;
    most_ids    CONSTANT numeric := 100000;
    most_groups CONSTANT integer := 2000;
    far_behind  CONSTANT integer := 10000;
    most_noted  CONSTANT integer := 1000;
    late_below  bigint;
    own_xid     xid8;
    mark        record;
    next_id     bigint;
    bounds      jsonb;
    ids         bigint[];
    is_behind   boolean;
    still_open  jsonb;
BEGIN
    IF NOT outbox.lock_bookmark() THEN
        RETURN false;
    END IF;
    -- These three must stay in this order.
    late_below := nullif(pg_sequence_last_value('outbox.late_below'), 0);
    own_xid := pg_current_xact_id();
    mark := outbox.read_bookmark();
    IF late_below IS NULL OR mark.trigger_version IS NULL OR NOT mark.is_valid AND (mark.stored).moved_by IS NOT NULL THEN
        RETURN false;
    END IF;

    -- Every id is unread at the start, and again after the end of a transaction that was open then.
    IF mark.unread_from = lowest_id THEN
        BEGIN
            ids := outbox.unfinished_ids();
            IF ids IS NULL THEN
                bounds := outbox.bound_groups(outbox.first_bounds(), most_groups);
            END IF;
        EXCEPTION WHEN query_canceled THEN
            NULL; -- It ran into the statement's time limit, so read the table in steps.
        END;
    END IF;
    IF ids IS NOT NULL THEN
        -- The messages of a long transaction are about to be sent. A bound would stay behind at their place, and each scan would pass all
        -- that was sent since. So they are only noted until the next move, as if a later transaction had written them.
        WITH noted AS (
            INSERT INTO outbox.late_message (written_by, id)
            SELECT (own_xid::text::bigint + 1)::text::xid8, id
            FROM unnest(ids) AS id
            WHERE mark.is_valid AND id < late_below - far_behind
            LIMIT most_noted
            RETURNING id
        )
        SELECT ARRAY(SELECT unnest(ids) EXCEPT SELECT id FROM noted) INTO ids;
        bounds := outbox.widen_bounds('{}', NULL, NULL, ids);
    END IF;

    IF bounds IS NOT NULL THEN
        next_id := late_below;
        is_behind := NOT mark.is_valid; -- Most of the transactions that are open at the start end in a moment.
    ELSE
        SELECT least(min(m.id) + most_ids, late_below) INTO next_id FROM outbox.message AS m WHERE m.id >= mark.unread_from;
        SELECT * INTO bounds, is_behind FROM outbox.list_more_groups((mark.stored).bounds, mark.unread_from, most_ids, most_groups);
        bounds := outbox.widen_bounds(bounds, mark.unread_from, next_id, mark.late_ids);

        -- Once a minute, check whether groups without a bound have become few enough to list.
        IF date_trunc('minute', (mark.stored).moved_at) <> date_trunc('minute', now()) THEN
            BEGIN
                bounds := coalesce(outbox.bound_groups(bounds, most_groups), bounds);
            EXCEPTION WHEN query_canceled THEN
                NULL; -- The bounds are valid without it.
            END;
        END IF;
    END IF;
    bounds := outbox.tighten_bounds(bounds, most_groups);
    still_open := outbox.list_open_transactions(mark.stored, mark.snapshot, own_xid);

    DELETE FROM outbox.late_message WHERE ctid = ANY (mark.late_rows);
    DELETE FROM outbox.relay_bookmark AS b WHERE b.moved_by = (mark.stored).moved_by;
    INSERT INTO outbox.relay_bookmark (moved_by, trigger_version, late_below, next_id, open_transactions, bounds)
    VALUES (own_xid, mark.trigger_version, late_below, next_id, still_open, bounds);
    RETURN next_id < late_below OR is_behind;
END
$function$;
COMMENT ON FUNCTION outbox.move_bookmark IS 'Moves the bookmark past up to 100,000 ids. Returns whether it is still behind.';

-- It reads nothing of the bookmark, so it works however damaged that is. The next prepare_bookmark starts a new one or ends the notes.
CREATE OR REPLACE FUNCTION outbox.drop_bookmark() RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    -- A move that is under way would write the bookmark again.
    PERFORM pg_advisory_xact_lock(hashtextextended('bookmark', 'outbox.relay_bookmark'::regclass::oid::bigint));
    DELETE FROM outbox.relay_bookmark;
    RETURN FOUND;
END
$function$;
COMMENT ON FUNCTION outbox.drop_bookmark IS 'Deletes the bookmark, because it is wrong or no longer needed. Returns whether there was one.';
-- end sql/schema/bookmark_move.sql

-- begin sql/schema/compatibility.sql
-- Functions that only an upgrade needs. A call that began before it keeps its old body, and that body names them.

-- An enqueue of version 8 that waits for the upgrade's lock calls these two after the upgrade has committed.
CREATE OR REPLACE FUNCTION outbox.holds_row_id(message_id uuid, id bigint) RETURNS boolean
LANGUAGE sql IMMUTABLE
AS $function$
    SELECT starts_with(encode(uuid_send(message_id), 'hex'), lpad(to_hex(id), 12, '0') || '8')
$function$;
COMMENT ON FUNCTION outbox.holds_row_id IS 'Kept for the enqueue of schema version 8. Whether that version generated this message id for this row.';

CREATE OR REPLACE FUNCTION outbox.chosen_for(message_id uuid, destination text) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT m.id FROM outbox.message AS m WHERE m.message_id = chosen_for.message_id AND m.destination = chosen_for.destination
$function$;
COMMENT ON FUNCTION outbox.chosen_for IS 'Kept for the enqueue of schema version 8. The id of the row with this message id and destination.';

-- An enqueue_many of version 18 or 19 that waits for the upgrade's lock calls this after the upgrade has committed.
CREATE OR REPLACE FUNCTION outbox.is_plain_message(
    destination text, message_type text, payload text, message_group text, headers jsonb, available_at timestamptz,
    correlation_id text, traceparent text, content_type text
) RETURNS boolean
LANGUAGE sql IMMUTABLE RETURN false;
COMMENT ON FUNCTION outbox.is_plain_message IS 'Kept for the enqueue of schema version 19. It returns false, so every message is checked.';

-- An enqueue of version 18 to 24 that waits for the upgrade's lock calls these two after the upgrade has committed.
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

IF is_new THEN

-- begin sql/schema/grants.sql
-- What each role may do. `make schema` saves these rights for doctor and migrate.
--
-- Each role is granted every function that it needs, because default privileges may close functions to PUBLIC.

-- The roles belong to the whole server, so they never get USAGE. A role says what a login may do, and USAGE says in which outbox.
GRANT USAGE ON SCHEMA outbox TO pg_database_owner;

REVOKE EXECUTE ON FUNCTION
    outbox.enqueue(text, text, text, text, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue(text, text, text, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue(text, text, json, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue(text, text, jsonb, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue(text, text, bytea, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue(text, outbox.fallback_text, text, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text),
    outbox.enqueue(text, outbox.fallback_text, json, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text),
    outbox.enqueue(text, outbox.fallback_text, jsonb, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text),
    outbox.enqueue(text, outbox.fallback_text, bytea, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text),
    outbox.enqueue_strict(text, text, text, text, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue_strict(text, text, bytea, text, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue_many, outbox.message_id_for, outbox.insert_message, outbox.is_plain_message,
    outbox.known_id, outbox.repeated_id, outbox.has_other_type, outbox.encode_bytes, outbox.encode_payloads, outbox.shape_problem,
    outbox.cancel(bigint), outbox.cancel(text, uuid), outbox.reschedule(bigint, timestamptz), outbox.reschedule(text, uuid, timestamptz),
    outbox.change_unclaimed, outbox.enqueued_in_transaction, outbox.backdate,
    outbox.check_message, outbox.most_bytes, outbox.length_problem, outbox.character_problem, outbox.header_name_problem,
    outbox.header_value_problem, outbox.receive, outbox.discard_pending, outbox.reroute, outbox.next_ids, outbox.oldest_transaction,
    outbox.record_run, outbox.demand_audit, outbox.lock_groups, outbox.lock_destination, outbox.order_message,
    outbox.has_just_drawn, outbox.group_index_steps, outbox.move_if_overtaken,
    outbox.take_turn, outbox.take_turns, outbox.try_first_turn, outbox.is_unlocked, outbox.wait_for_lock, outbox.undo_block,
    outbox.destination_key, outbox.group_key, outbox.id_in_turn, outbox.has_commit_order,
    outbox.start_replay, outbox.step_replay, outbox.cancel_replay, outbox.erase, outbox.enqueue_probe
    FROM PUBLIC;
GRANT EXECUTE ON FUNCTION outbox.schema_version, outbox.installed_version, outbox.check_schema, outbox.serves_since, outbox.next_ids
    TO outbox_producer, outbox_consumer, outbox_relay, outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.broken_rule, outbox.refuse_row TO outbox_producer, outbox_relay, outbox_admin;

-- A producer enqueues, cancels and reschedules. It can't read another transaction's payload, or change a row directly.
GRANT INSERT (message_id, destination, message_group, message_type, content_type, correlation_id, traceparent, tracestate, headers,
              payload, available_at),
      SELECT (id, message_id, destination, enqueued_as)
    ON outbox.message TO outbox_producer;
GRANT EXECUTE ON FUNCTION
    outbox.enqueue(text, text, text, text, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue(text, text, text, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue(text, text, json, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue(text, text, jsonb, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue(text, text, bytea, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue(text, outbox.fallback_text, text, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text),
    outbox.enqueue(text, outbox.fallback_text, json, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text),
    outbox.enqueue(text, outbox.fallback_text, jsonb, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text),
    outbox.enqueue(text, outbox.fallback_text, bytea, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text),
    outbox.enqueue_strict(text, text, text, text, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue_strict(text, text, bytea, text, uuid, jsonb, timestamptz, text, text, text, text),
    outbox.enqueue_many, outbox.message_id_for, outbox.insert_message, outbox.is_plain_message,
    outbox.known_id, outbox.repeated_id, outbox.has_other_type, outbox.encode_bytes, outbox.encode_payloads, outbox.shape_problem,
    outbox.cancel(bigint), outbox.cancel(text, uuid), outbox.reschedule(bigint, timestamptz), outbox.reschedule(text, uuid, timestamptz),
    outbox.change_unclaimed, outbox.enqueued_in_transaction, outbox.backdate,
    outbox.check_message, outbox.most_bytes, outbox.length_problem, outbox.character_problem, outbox.header_name_problem,
    outbox.header_value_problem, outbox.ids_of, outbox.lock_groups, outbox.lock_destination, outbox.check_caller, outbox.group_text,
    outbox.do_cancel, outbox.do_reschedule, outbox.has_commit_order
    TO outbox_producer;

-- A consumer records what it has handled. It can delete only expired rows, through purge_inbox.
REVOKE EXECUTE ON FUNCTION outbox.receive_for, outbox.do_receive_for, outbox.purge_inbox, outbox.do_purge_inbox, outbox.limit_time FROM PUBLIC;
GRANT INSERT ON outbox.inbox TO outbox_consumer;
GRANT EXECUTE ON FUNCTION outbox.receive, outbox.do_receive, outbox.receive_for, outbox.do_receive_for, outbox.purge_inbox, outbox.limit_time
    TO outbox_consumer;
-- Only a new install gets the last sentence. Without it, `outbox migrate` restores the right that producers had in version 8.
COMMENT ON FUNCTION outbox.receive IS 'True the first time that a consumer takes a message, false for a copy. Call it in the transaction of the effect. Not for producers.';

-- A consumer records its failures, and can't read them. Operators give a message up.
REVOKE EXECUTE ON FUNCTION outbox.note_failure, outbox.do_note_failure, outbox.purge_failures, outbox.give_up FROM PUBLIC;
GRANT EXECUTE ON FUNCTION outbox.note_failure TO outbox_consumer;
GRANT EXECUTE ON FUNCTION outbox.give_up TO outbox_admin;
GRANT SELECT ON outbox.inbox_failure, outbox.failing TO outbox_admin;

-- The relay claims and marks. It can't insert, delete, or change what is sent.
GRANT SELECT ON outbox.message, outbox.destination, outbox.backlog TO outbox_relay;
GRANT UPDATE (available_at, first_failed_at, last_error_code, last_error, attempts, lost_claims, locked_until, claim_token,
              claimed_by, dispatched_at, broker_message_id, dead_at, dead_reason, holds_group, first_due_at)
    ON outbox.message TO outbox_relay;
GRANT INSERT (name, failed_requests, last_error_code, breaker_opened_at, probe_at, target, target_seen_at, claim_check, ordered_groups),
      UPDATE (failed_requests, last_error_code, breaker_opened_at, probe_at, failed_probes, probe_token, target, target_seen_at, claim_check,
              ordered_groups)
    ON outbox.destination TO outbox_relay;
GRANT SELECT, INSERT, DELETE ON outbox.wake TO outbox_relay;
GRANT EXECUTE ON FUNCTION outbox.record_run TO outbox_relay;

-- Operators and the purge read, redrive, replay, erase, pause and delete.
GRANT SELECT, DELETE ON outbox.message, outbox.inbox TO outbox_admin;
GRANT SELECT ON outbox.audit, outbox.run, outbox.backlog, outbox.dead_letter, outbox.message_status, outbox.replay TO outbox_admin;
GRANT SELECT ON outbox.wake, outbox.identity, outbox.place TO outbox_admin; -- Even a dump of the schema alone needs every table.
GRANT UPDATE (message_id, available_at, first_failed_at, last_error_code, last_error, attempts, lost_claims, locked_until,
              claim_token, claimed_by, dead_at, dead_reason, holds_group, first_due_at, sent_as)
    ON outbox.message TO outbox_admin;
GRANT SELECT, INSERT, UPDATE ON outbox.destination TO outbox_admin;
GRANT INSERT (actor, action, selection, n_messages, reason, details, changed_ids) ON outbox.audit TO outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.discard_pending, outbox.reroute, outbox.oldest_transaction, outbox.record_run, outbox.ids_of,
                          outbox.most_bytes, outbox.start_replay, outbox.step_replay, outbox.cancel_replay, outbox.erase, outbox.enqueue_probe
    TO outbox_admin;

-- The relay and `outbox status` read the bookmark, and only the relay moves it. A trigger reads late_below for every login that writes.
REVOKE EXECUTE ON FUNCTION
    outbox.note_late_message, outbox.read_bookmark, outbox.unpack_bounds, outbox.widen_bounds, outbox.bounds, outbox.group_heads,
    outbox.lock_bookmark, outbox.prepare_bookmark, outbox.tighten_bounds, outbox.list_more_groups, outbox.list_open_transactions,
    outbox.move_bookmark, outbox.drop_bookmark, outbox.scans_are_slow, outbox.unfinished_ids, outbox.due_groups, outbox.first_bounds,
    outbox.bound_groups
    FROM PUBLIC;
GRANT SELECT ON SEQUENCE outbox.late_below TO PUBLIC, outbox_producer, outbox_relay, outbox_admin;
GRANT SELECT ON outbox.relay_bookmark, outbox.late_message, outbox.bookmark_state TO outbox_relay, outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.read_bookmark, outbox.unpack_bounds, outbox.widen_bounds, outbox.bounds, outbox.group_heads, outbox.unfinished_ids
    TO outbox_relay, outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.due_groups TO outbox_relay, outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.prepare_bookmark, outbox.move_bookmark, outbox.drop_bookmark TO outbox_relay;

-- Every program reads the identity with the version. Relays and operators record it, and the places in S3.
REVOKE EXECUTE ON FUNCTION outbox.record_identity, outbox.record_place, outbox.record_purge, outbox.note_place FROM PUBLIC;
GRANT SELECT ON outbox.identity_state TO outbox_producer, outbox_consumer, outbox_relay, outbox_admin;
GRANT SELECT ON outbox.identity_history TO outbox_relay, outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.record_identity, outbox.record_place TO outbox_relay, outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.record_purge TO outbox_admin;

-- A relay sets a destination's first target, through keep_targets. Operators accept any other.
REVOKE EXECUTE ON FUNCTION outbox.keep_targets, outbox.refuses_target, outbox.target_account, outbox.is_same_target FROM PUBLIC;
GRANT EXECUTE ON FUNCTION outbox.keep_targets, outbox.refuses_target TO outbox_relay;
GRANT EXECUTE ON FUNCTION outbox.target_account, outbox.is_same_target TO outbox_relay, outbox_admin;

-- Only other functions pause a copy.
REVOKE EXECUTE ON FUNCTION outbox.pause_copy, outbox.pause_if_merged, outbox.note_identity FROM PUBLIC;

-- An erasure also removes traces outside the payload, and waits for the purge's uploads.
REVOKE EXECUTE ON FUNCTION outbox.erase_keys, outbox.erase_mentions, outbox.erase_samples, outbox.finish_erasure FROM PUBLIC;
GRANT EXECUTE ON FUNCTION outbox.erase_keys, outbox.erase_mentions, outbox.erase_samples, outbox.finish_erasure TO outbox_admin;
GRANT SELECT, INSERT, DELETE ON outbox.archive_upload TO outbox_admin;

-- The purge records how far its archive reaches. Replays and erasures read that.
REVOKE EXECUTE ON FUNCTION outbox.record_archived FROM PUBLIC;
GRANT EXECUTE ON FUNCTION outbox.record_archived TO outbox_admin;
GRANT SELECT ON outbox.archive_state TO outbox_admin;
-- end sql/schema/grants.sql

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

END IF;

PERFORM set_config('lock_timeout', timeout_before, true), set_config('client_min_messages', messages_before, true);
END
$install$;
