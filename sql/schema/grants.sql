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
