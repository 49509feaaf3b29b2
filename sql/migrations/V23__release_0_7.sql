-- Upgrades the outbox from schema version 22 to 23. Run it as the owner of the schema, in a transaction or not.
-- Producers and relays keep running. Consumers wait briefly. It reads no message and no row of the inbox.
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
        [12, "function", ["finish_upgrade"]],
        [12, "table", ["message_with_payload", "payload"]],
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
        [23, "function", ["receive_for"]]
    ]';
-- end sql/upgrade/names.sql
BEGIN

PERFORM pg_advisory_xact_lock(x'006f7574626f7821'::bigint); -- The lock of `outbox migrate`.
-- Reading a table also refreshes this session's cache of functions, which may be outdated after the wait for that lock.
IF NOT EXISTS (SELECT FROM pg_catalog.pg_proc WHERE oid = to_regprocedure('outbox.schema_version()')) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'this SQL upgrades an outbox of version 22, but found no outbox',
        HINT = E'`outbox migrate -\-print-sql` prints the SQL for this database.';
END IF;
BEGIN
    found_version := outbox.schema_version();
EXCEPTION WHEN SQLSTATE 'OB003' THEN -- The schema was renamed or copied.
    found_version := outbox.installed_version();
    locks_messages := true;
    IF found_version >= 23 THEN
        RAISE;
    END IF;
END;
IF found_version >= 23 THEN
    EXIT migration;
ELSIF found_version < 22 THEN
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = format('this SQL upgrades an outbox of version 22, but found version %s', found_version),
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
        FROM jsonb_array_elements(own_names) AS entry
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
-- begin sql/upgrade/lock_inbox.sql
-- Locks the inbox. A consumer holds it while its handler runs, and may then enqueue, so take this lock before those of lock.sql.
-- Consumers queue behind each try, and catch up between tries. After ten tries it fails with 55P03.
DECLARE
    usual_timeout CONSTANT text := current_setting('lock_timeout');
BEGIN
    SET LOCAL lock_timeout = '3s';
    FOR try IN 1..10 LOOP
        BEGIN
            -- This lock blocks no consumer. Autovacuum gives way to it after deadlock_timeout.
            LOCK TABLE outbox.inbox IN SHARE UPDATE EXCLUSIVE MODE;
            LOCK TABLE outbox.inbox IN ACCESS EXCLUSIVE MODE;
            EXIT;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF try = 10 THEN
                RAISE lock_not_available USING MESSAGE = 'another transaction keeps the inbox locked: wait for it to end, then migrate again',
                    HINT = 'outbox status names the oldest open transaction.';
            END IF;
            PERFORM pg_sleep(0.5);
        END;
    END LOOP;
    PERFORM set_config('lock_timeout', usual_timeout, true);
END;
-- end sql/upgrade/lock_inbox.sql

IF locks_messages THEN
-- Relays skip moving the bookmark while another transaction has this lock.
SET LOCAL lock_timeout = '30s';
PERFORM pg_advisory_xact_lock(hashtextextended('bookmark', 'outbox.relay_bookmark'::regclass::oid::bigint));
-- begin sql/upgrade/lock.sql
-- Takes a migration's locks at the start of its transaction. Producers queue behind a lock that is waiting, so each try is short,
-- and they catch up between tries. After ten tries it fails with 55P03.
DO $lock$
BEGIN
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

ALTER TABLE outbox.inbox ADD COLUMN IF NOT EXISTS expires_at timestamptz;
COMMENT ON TABLE outbox.inbox IS 'Messages that a consumer has taken, so that a copy has no second effect. A row without expires_at stays until you delete it.';
COMMENT ON COLUMN outbox.inbox.expires_at IS 'When the row may be purged. NULL means never.';

-- begin sql/schema/guard.sql installed_version
CREATE OR REPLACE FUNCTION outbox.installed_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 23;
COMMENT ON FUNCTION outbox.installed_version IS 'Part of outbox.schema_version. It also works in a schema that was renamed or copied.';
-- end sql/schema/guard.sql

-- begin sql/schema/receive.sql do_receive_for receive_for do_purge_inbox purge_inbox
CREATE OR REPLACE FUNCTION outbox.do_receive_for(consumer text, message_id uuid, keep interval, guard boolean) RETURNS boolean
LANGUAGE plpgsql
AS $function$
BEGIN
    IF keep <= interval '0' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'keep must be longer than zero, or NULL to keep the row forever';
    END IF;

    INSERT INTO outbox.inbox (consumer, message_id, expires_at)
    VALUES (do_receive_for.consumer, do_receive_for.message_id, now() + keep)
    ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        RETURN false;
    END IF;

    -- Postgres runs a held cursor at the commit, and this one fails. So a handler cannot commit the row with half of its work.
    IF guard THEN
        EXECUTE 'DECLARE outbox_inbox CURSOR WITH HOLD FOR SELECT pg_catalog.current_setting(''a handler of the inbox must not commit'')';
    END IF;
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.do_receive_for IS 'Part of outbox.receive_for: all but the check of the schema.';
CREATE OR REPLACE FUNCTION outbox.receive_for(consumer text, message_id uuid, keep interval, guard boolean DEFAULT false) RETURNS boolean
LANGUAGE sql
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_receive_for(consumer, message_id, keep, guard) END;
COMMENT ON FUNCTION outbox.receive_for IS 'Like outbox.receive, but outbox.purge_inbox may delete the row after that interval. NULL keeps it forever. With guard, a result of true makes any commit fail until you run CLOSE outbox_inbox.';
CREATE OR REPLACE FUNCTION outbox.do_purge_inbox() RETURNS integer
LANGUAGE plpgsql SET lock_timeout = '100ms' SET enable_seqscan = off SET enable_tidscan = on SET jit = off
AS $function$
DECLARE
    step_pages CONSTANT integer := 32;
    pages      CONSTANT bigint := pg_relation_size('outbox.inbox') / current_setting('block_size')::integer;
    steps      CONSTANT bigint := greatest((pages + step_pages - 1) / step_pages, 1);
    -- Unlike random(), this ignores a seed that the application has set.
    first_page CONSTANT bigint := mod(abs(uuid_hash(gen_random_uuid())::bigint), steps) * step_pages;
    from_row   CONSTANT tid := format('(%s,0)', first_page)::tid;
    until_row  CONSTANT tid := format('(%s,0)', first_page + step_pages)::tid;
    deleted    integer;
BEGIN
    DELETE FROM outbox.inbox
    WHERE expires_at <= now()
      AND ctid = ANY (ARRAY(SELECT ctid FROM outbox.inbox
                            WHERE ctid >= from_row AND ctid < until_row AND expires_at <= now()
                            FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS deleted = ROW_COUNT;
    RETURN deleted;
END
$function$;
COMMENT ON FUNCTION outbox.do_purge_inbox IS 'Part of outbox.purge_inbox: all but the check of the schema.';
CREATE OR REPLACE FUNCTION outbox.purge_inbox() RETURNS integer
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_purge_inbox() END;
COMMENT ON FUNCTION outbox.purge_inbox IS 'Deletes the expired rows in a small, random part of the inbox, and returns their number. Call it once per 100 messages, in a READ COMMITTED transaction of its own.';
-- end sql/schema/receive.sql

-- begin sql/schema/bookmark_read.sql unfinished_ids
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

-- begin sql/schema/bookmark_move.sql scans_are_slow list_more_groups move_bookmark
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
-- end sql/schema/bookmark_move.sql

-- begin sql/schema/checks.sql check_message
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
                ARRAY['available_at', format('is %s', available_at), 'a finite time, past ones included', $$now() + interval '1 hour'$$]
            WHEN 'character' THEN (
                SELECT ARRAY[argument, wording, 'tab, line feed, carriage return, and all from U+0020 but U+FFFE and U+FFFF', example]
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
                    RETURN ARRAY['headers', format('has under %s a value that %s', to_json(header.key), problem),
                                 'strings of 1 or more characters that XML 1.0 has, and numbers of up to 38 digits between '
                                     || '1e-128 and 1e126', $$'{"tenant": "acme", "amount": 1.10}'$$];
                END IF;
                n_headers := n_headers + 1;
            END LOOP;
            IF n_headers > 8 THEN
                RETURN ARRAY['headers', format('has %s entries', n_headers),
                             '8, as SQS takes 10 attributes and message_id and message_type are two of them',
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
                     format('%s bytes with all attributes, as outbox.destination.max_bytes has it. ', max_bytes)
                         || 'A queue or topic can get a larger body through S3: give the destination a claim_check, then raise that limit '
                         || '(docs/sending/large-messages.md)',
                     $$'{"s3_key": "exports/2031.json"}'$$];
    END IF;
    -- Above 1 MiB the body goes to S3, and the attributes are sent with a pointer to it. One of the ten holds the body's size.
    IF n_bytes > 1048576 AND n_bytes - octet_length(payload) > 1046528 THEN
        RETURN ARRAY['headers', format('have %s bytes with the relay''s own attributes', n_bytes - octet_length(payload)),
                     '1046528 bytes together; only a payload can go to S3', $$'{"tenant": "acme"}'$$];
    END IF;
    IF n_bytes > 1048576 AND n_headers > 7 THEN
        RETURN ARRAY['headers', format('has %s entries', n_headers), '7 where the message has more than 1048576 bytes',
                     $$'{"tenant": "acme"}'$$];
    END IF;
    RETURN accepted;
END
$function$;
COMMENT ON FUNCTION outbox.check_message IS 'Part of outbox.enqueue: why a message could never be sent, as the argument, what is wrong, what is allowed and an example; NULL if it could.';
-- end sql/schema/checks.sql

-- begin sql/schema/bookmark_read.sql group_heads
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
-- end sql/schema/bookmark_read.sql

-- begin sql/schema/operators.sql record_run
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

-- begin sql/schema/replay.sql step_replay
CREATE OR REPLACE FUNCTION outbox.step_replay(
    replay_id bigint, from_position bigint, to_position bigint, is_last boolean, rate integer, ids bigint[], lines jsonb, still_unsent bigint[]
) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    most_saved CONSTANT interval := '500 milliseconds'; -- A replay that had to wait does not catch up in a burst.
    selection  jsonb;
    copies     bigint[];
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
    -- A copy keeps created_at, which is the event's time. Its age counts from available_at.
    copy AS (
        INSERT INTO outbox.message (replay_id, sent_as, destination, available_at, created_at, message_group, message_type, content_type,
                                    correlation_id, traceparent, tracestate, headers, payload)
        SELECT step_replay.replay_id, CASE WHEN selection ->> 'ids' = 'same' THEN o.message_id END, coalesce(selection ->> 'to', o.destination),
               now(), least(o.created_at, now()), o.message_group, o.message_type, o.content_type,
               o.correlation_id, o.traceparent, o.tracestate, o.headers, o.payload
        FROM original AS o
        -- An erasure may not have reached the original yet, and the archive may have been read before it.
        WHERE NOT EXISTS (
            SELECT FROM (VALUES ('message_group_sha256', o.message_group), ('correlation_id_sha256', o.correlation_id)) AS key (name, value)
            CROSS JOIN LATERAL (
                SELECT FROM outbox.audit AS a
                WHERE a.action = 'erase'
                  AND coalesce(a.selection ->> 'message_group_sha256', a.selection ->> 'correlation_id_sha256')
                      = encode(sha256(convert_to(key.value, 'UTF8')), 'hex')
                  AND jsonb_exists(a.selection, key.name)
                  AND coalesce(a.selection ->> 'destination', o.destination) = o.destination
                  AND a.acted_at >= o.created_at
                LIMIT 1
            ) AS erasure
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

-- begin sql/schema/identity.sql note_place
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
COMMENT ON FUNCTION outbox.note_place IS 'Keeps the places that programs of earlier releases record only in a run or a destination.';
-- end sql/schema/identity.sql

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

-- A consumer's login may have grants of its own instead of the role. Producers could receive in version 8, but get nothing new.
FOR statement IN
    SELECT format('GRANT EXECUTE ON FUNCTION %s, %s, %s TO %s', 'outbox.receive_for'::regproc, 'outbox.do_receive_for'::regproc,
                  'outbox.purge_inbox'::regproc, a.grantee::regrole)
    FROM pg_catalog.pg_proc AS f CROSS JOIN aclexplode(f.proacl) AS a
    WHERE f.pronamespace = outbox_schema AND f.proname = 'receive' AND a.grantee <> 0 AND a.grantee::regrole::text <> 'outbox_producer'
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
            SELECT c.relname, c.reloptions, a.grantee
            FROM pg_catalog.pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
            WHERE c.relnamespace = outbox_schema AND c.relname IN ('message', 'audit', 'message_with_payload') AND a.privilege_type = 'SELECT'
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
            -- These two views show the same payloads, unless one was set to use its caller's rights.
            SELECT v.oid, NULL, r.grantee
            FROM readers AS r
            JOIN pg_catalog.pg_class AS v ON v.oid = to_regclass('outbox.payload') AND pg_has_role(v.relowner, 'USAGE')
            WHERE r.relname = 'message_with_payload' AND r.reloptions IS NULL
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
