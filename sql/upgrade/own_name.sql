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
