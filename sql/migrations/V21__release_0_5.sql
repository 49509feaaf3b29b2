-- Upgrades the outbox from schema version 20 to 21. Run it as the owner of the schema, in a transaction or not.
-- Producers and relays keep running. It reads no message, so it is quick however many there are.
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
BEGIN

PERFORM pg_advisory_xact_lock(x'006f7574626f7821'::bigint); -- The lock of `outbox migrate`.
-- Reading a table also refreshes this session's cache of functions, which may be outdated after the wait for that lock.
IF NOT EXISTS (SELECT FROM pg_catalog.pg_proc WHERE oid = to_regprocedure('outbox.schema_version()')) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'this SQL upgrades an outbox of version 20, but found no outbox',
        HINT = E'`outbox migrate -\-print-sql` prints the SQL for this database.';
END IF;
BEGIN
    found_version := outbox.schema_version();
EXCEPTION WHEN SQLSTATE 'OB003' THEN -- The schema was renamed or copied.
    found_version := outbox.installed_version();
    IF found_version >= 21 THEN
        RAISE;
    END IF;
END;
IF found_version >= 21 THEN
    EXIT migration;
ELSIF found_version < 20 THEN
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = format('this SQL upgrades an outbox of version 20, but found version %s', found_version),
        HINT = format(E'`outbox migrate -\-print-sql -\-from %s` prints the SQL for this database.', found_version);
END IF;
IF current_setting('transaction_timeout', true) IS NOT NULL THEN -- Since Postgres 17.
    SET LOCAL transaction_timeout = 0;
END IF;

SELECT relnamespace, relowner INTO outbox_schema, outbox_owner FROM pg_catalog.pg_class WHERE oid = 'outbox.message'::regclass;
old_relations := ARRAY(SELECT oid FROM pg_catalog.pg_class WHERE relnamespace = outbox_schema);
old_functions := ARRAY(SELECT oid FROM pg_catalog.pg_proc WHERE pronamespace = outbox_schema);

-- A session that waits for the message table may hold a view or a table that this migration changes. The migration then lets it
-- through, and starts again.
FOR attempt IN 1..10 LOOP
BEGIN

has_tables := false;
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
has_tables := true;
SET LOCAL lock_timeout = '100ms';
SET LOCAL client_min_messages = warning;

-- begin sql/upgrade/own_name.sql
-- In a schema that was renamed or copied, puts its own name into the texts that still name the original (sql/schema/guard.sql).
-- So a migration needs no copy of the functions that it doesn't change. It needs the locks of lock.sql.
DO $own_name$
DECLARE
    -- The functions of the version before this migration. Others in the schema belong to the application.
    functions CONSTANT text[] := '{
        backdate, bounds, broken_rule, cancel, cancel_replay, change_unclaimed, character_problem, check_caller, check_delete,
        check_message, check_schema, check_update, chosen_for, complete_message, demand_audit, destination_key, discard_pending,
        do_cancel, do_receive, do_reschedule, drop_bookmark, encode_bytes, encode_payloads, enqueue, enqueue_many, enqueue_probe,
        enqueue_strict, enqueued_in_transaction, erase, erase_keys, erase_mentions, erase_samples, finish_erasure, finish_upgrade,
        group_heads, group_key, group_text, has_other_type, header_name_problem, header_value_problem, holds_row_id, id_in_turn,
        ids_of, insert_message, installed_version, is_plain_message, is_unlocked, length_problem, list_more_groups,
        list_open_transactions, lock_bookmark, lock_destination, lock_groups, message_id_for, most_bytes, move_bookmark, next_ids,
        note_late_message, note_place, oldest_transaction, order_message, prepare_bookmark, read_bookmark, receive, record_identity,
        record_place, record_purge, record_run, refuse_row, refuse_source, repeated_id, reroute, reschedule, scans_are_slow,
        schema_version, serves_since, shape_problem, start_replay, step_replay, take_turn, take_turns, tighten_bounds,
        try_first_turn, undo_block, unfinished_ids, unpack_bounds, wait_for_lock, widen_bounds}';
    -- The other objects that those functions name.
    others CONSTANT text[] := '{
        audit, bookmark_state, destination, fallback_text, identity, inbox, late_below, late_message, message, message_age_idx,
        message_fresh_idx, message_group_idx, message_id_seq, message_scheduled_idx, place, relay_bookmark, replay, run}';
    own_prefix CONSTANT text := left('outbox.message', -length('message'));
    own_schema CONSTANT oid := (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = 'outbox.message'::regclass);
    spelling   CONSTANT text := (SELECT substring(prosrc, '(?n)parse_ident[(]''([^'']*)[.]message''') FROM pg_catalog.pg_proc
                                 WHERE pronamespace = own_schema AND proname = 'check_schema');
    old_name   CONSTANT text := (parse_ident(spelling))[1];
    stale      text;
    definition text;
BEGIN
    IF old_name = (parse_ident('outbox.message'))[1] THEN
        RETURN;
    END IF;

    -- Programs quote the name, and the files for psql don't. After a repair, a schema has both spellings.
    SELECT format(E'(?<![\\w."])(%s)[.](?=(%s)\\M)', string_agg(regexp_replace(name, E'[^\\w\\u0080-\\U0010FFFF]', E'\\\\\\&', 'g'), '|'),
                  array_to_string(functions || others, '|'))
    INTO stale
    FROM unnest(ARRAY[spelling, '"' || replace(old_name, '"', '""') || '"', CASE WHEN old_name = 'outbox' THEN old_name END]) AS name;

    FOR definition IN
        SELECT pg_get_functiondef(f.oid) FROM pg_catalog.pg_proc AS f
        WHERE f.pronamespace = own_schema AND f.proname = ANY (functions) AND f.prokind = 'f'
        UNION ALL
        SELECT format('CREATE OR REPLACE VIEW %s AS %s', v.oid::regclass, pg_get_viewdef(v.oid)) FROM pg_catalog.pg_class AS v
        WHERE v.relnamespace = own_schema AND v.relname = 'bookmark_state'
    LOOP
        IF definition ~ stale THEN
            EXECUTE regexp_replace(definition, stale, replace(own_prefix, E'\\', E'\\\\'), 'g');
        END IF;
    END LOOP;

    -- As when the install repairs such a schema, the relays start without a bookmark.
    DELETE FROM outbox.relay_bookmark;
    DELETE FROM outbox.late_message;
    PERFORM setval(to_regclass('outbox.late_below'), 0);
END
$own_name$;
-- end sql/upgrade/own_name.sql

-- ---------------------------------------------------------------------------------------------------------
-- The changes

-- begin sql/schema/guard.sql installed_version
CREATE OR REPLACE FUNCTION outbox.installed_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 21;
COMMENT ON FUNCTION outbox.installed_version IS 'Part of outbox.schema_version. It also works in a schema that was renamed or copied.';
-- end sql/schema/guard.sql

EXIT;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
    IF NOT has_tables OR attempt = 10 THEN
        RAISE;
    END IF;
    PERFORM pg_sleep(0.5);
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

PERFORM set_config('lock_timeout', timeout_before, true), set_config('client_min_messages', messages_before, true);
END
$migration$;
