//! A list of the store's statements, for tests and benchmarks: each file, the types of its parameters and its columns.
//!
//! The store's methods don't use it: each includes its own file. `tests/it/queries.rs` checks that no file is missing here, and
//! checks each entry against a real server.

use tokio_postgres::types::Type;

use crate::relay::unordered::CLAIM_UNORDERED;
use crate::schema::name::Schema;

/// A statement as its file has it.
#[derive(Clone, Copy, Debug)]
pub struct Query {
    /// Name of the file and of the function that binds it.
    pub name: &'static str,
    /// The file's text.
    pub sql: &'static str,
    /// Types of the parameters, in order.
    pub params: &'static [Type],
    /// Names of the returned columns, in order.
    pub columns: &'static [&'static str],
}

/// The text of a statement's file. Three of the files are in `outbox-producer`.
macro_rules! file_of {
    ($folder:literal, enqueue) => {
        outbox_producer::sql::ENQUEUE
    };
    ($folder:literal, lock_groups) => {
        outbox_producer::sql::LOCK_GROUPS
    };
    ($folder:literal, receive) => {
        outbox_producer::sql::RECEIVE
    };
    ($folder:literal, $name:ident) => {
        include_str!(concat!($folder, "/", stringify!($name), ".sql"))
    };
}

/// Turns entries of the form `"folder" { name(PARAMETER TYPES) -> [columns]; }` into `ALL`.
macro_rules! queries {
    ($($folder:literal { $($name:ident($($param:ident),*) -> [$($column:ident),*];)* })*) => {
        /// Every statement.
        pub const ALL: &[Query] = &[$($(Query {
            name: stringify!($name),
            sql: file_of!($folder, $name),
            params: &[$(Type::$param),*],
            columns: &[$(stringify!($column)),*],
        },)*)*];
    };
}

queries! {
    "relay" {
        claim(UUID, TEXT, INT8, INT4, INT4, TEXT_ARRAY, INT4_ARRAY, INT8_ARRAY, INT8, BOOL) -> [
            id, message_id, destination, message_type, message_group, payload, content_type, headers,
            correlation_id, traceparent, attempts, lost_claims, was_alone, has_failed, created_at, tracestate,
            is_fresh, is_cut, age_seconds
        ];
        claim_groups(UUID, TEXT, INT8, INT4, INT4, TEXT_ARRAY, TEXT_ARRAY, INT4_ARRAY, INT8, BOOL) -> [
            id, message_id, destination, message_type, message_group, payload, content_type, headers,
            correlation_id, traceparent, attempts, lost_claims, was_alone, has_failed, created_at, tracestate,
            is_cut, age_seconds
        ];
        claim_unordered(UUID, TEXT, INT8, INT4, INT4, TEXT_ARRAY, INT4_ARRAY, INT8_ARRAY, INT8, BOOL) -> [
            id, message_id, destination, message_type, message_group, payload, content_type, headers,
            correlation_id, traceparent, attempts, lost_claims, was_alone, has_failed, created_at, tracestate,
            is_fresh, is_cut, age_seconds
        ];
        groups(TEXT_ARRAY, TEXT_ARRAY, INT4) -> [destination, message_group, lost_claims];
        probe(UUID, TEXT_ARRAY, INT8) -> [name];
        probe_unused(UUID, TEXT_ARRAY) -> [];
        requests_failed(TEXT_ARRAY, INT4_ARRAY, TEXT_ARRAY, UUID_ARRAY, INT8) -> [name];
        recovered(TEXT_ARRAY) -> [name];
        mark_dispatched(UUID, INT8_ARRAY, TEXT_ARRAY) -> [id];
        mark_retry(UUID, INT8_ARRAY, INT8_ARRAY, BOOL_ARRAY, TEXT_ARRAY, TEXT_ARRAY) -> [id];
        mark_dead(UUID, INT8_ARRAY, TEXT_ARRAY, TEXT_ARRAY, TEXT_ARRAY, BOOL_ARRAY) -> [id];
        expire(TEXT_ARRAY, INT8_ARRAY, INT4, UUID, INT8_ARRAY) -> [id, destination];
        release(UUID, INT8_ARRAY) -> [id];
        isolate(UUID, INT8) -> [id];
        unlocked(INT8_ARRAY) -> [id];
        claimable(TEXT_ARRAY, INT8, INT8) -> [n_messages];
        claimable_unordered(TEXT_ARRAY, INT8) -> [n_messages];
        needs_writer() -> [];
        doorbell_obstacle() -> [table_oid, obstacle];
        doorbell_arm(OID) -> [hears_everybody];
        doorbell_disarm() -> [pg_advisory_unlock_all];
        unfinished(BOOL) -> [any_unfinished, is_in_use, dead_entries, extra_pages];
        unfinished_destinations() -> [name];
        whole_bounds(TEXT_ARRAY) -> [destination, fresh_from, scheduled_from, since_from, groups, unlisted_from];
        slow_claim(INT8) -> [has_slow_claim];
        short_lock_timeout() -> [];
        short_statement_timeout() -> [];
        not_sent(TEXT_ARRAY, INT8, INT8) -> [
            destination, reason, error_code, n_messages, is_bounded, id, next_seconds, last_seconds
        ];
        due() -> [
            destination, oldest_due_seconds, first_fresh_id, has_ungrouped, has_groups, has_suspects, held_groups,
            paused, failed_requests, breaker_open, probe_due
        ];
        bookmark_state() -> [is_in_use, dead_entries, extra_pages];
        missed(INT8, INT8) -> [n_missed, first_id, next_id];
        drop_bookmark() -> [existed];
        prepare_bookmark(BOOL) -> [is_needed];
        move_bookmark() -> [is_behind];
        next_wake(TEXT_ARRAY, INT8, INT8) -> [delay_seconds, key];
        next_wake_unordered(TEXT_ARRAY, INT8, INT8) -> [delay_seconds, key];
        wake_sent(INT8) -> [];
        record_run(TEXT, TEXT, INT8, TEXT, JSONB) -> [recorded];
        record_targets(TEXT_ARRAY, TEXT_ARRAY, TEXT_ARRAY, TEXT_ARRAY) -> [n_recorded];
        end_holds(TEXT_ARRAY) -> [];
        last_runs() -> [function, run_by, ended_at, ended_seconds_ago, duration_seconds, error_code, report];
    }
    "operator" {
        audit(INT8, INT8, INT8) -> [id, acted_ms, actor, db_user, action, selection, n_messages, reason, next];
        pause(TEXT, TEXT, TEXT) -> [changed];
        resume(TEXT, TEXT, TEXT) -> [changed];
        resume_group(TEXT, TEXT, TEXT, TEXT) -> [changed];
        walk(INT8, INT8, INT8, INT8, TEXT, TEXT, TEXT, TEXT, INT8, INT8, INT8) -> [
            to_id, is_last, id, message_id, destination, message_group, n_bytes, is_pending, is_erased
        ];
    }
    "operator/replay" {
        replay_range(INT8) -> [after_id, last_id, first_created_ms];
        replays(INT8, JSONB, INT8) -> [
            id, plan, rate, position, n_messages, is_cancelled, ended_ms, idle_seconds, saved_seconds, actor, reason
        ];
        unsent_copies(INT8) -> [id, destination, message_group, is_recent];
        start_replay(JSONB, JSONB, INT4, INT8, TEXT, TEXT) -> [id];
        step_replay(INT8, INT8, INT8, BOOL, INT4, INT8_ARRAY, JSONB, INT8_ARRAY) -> [is_done];
        cancel_replay(INT8, TEXT, TEXT) -> [is_done];
    }
    "operator/erase" {
        erase(INT8_ARRAY, TEXT, TEXT, UUID, TEXT, TEXT, TEXT, JSONB) -> [id];
        erase_keys(INT8_ARRAY) -> [];
        erase_mentions(TEXT) -> [];
        erase_samples(TEXT) -> [problem];
        erasure_obstacles(TEXT, TEXT) -> [replay_ids, sampled_columns];
        erasure_rows(INT8_ARRAY) -> [id, message_id, destination, is_erased, holds_group];
        finish_erasure(UUID) -> [];
        unfinished_places(TEXT) -> [archives, bodies, is_confirmed];
        unfinished_erasures() -> [id, is_group, destination, actor, reason, idle_seconds];
        announce_upload(UUID, INT8) -> [];
        end_upload(UUID) -> [];
        uploads() -> [id];
        erased_earlier(TEXT, UUID, INT8) -> [audit_id, id, message_id];
        former_ids(INT8_ARRAY) -> [id, message_id];
    }
    "operator/probe" {
        enqueue_probe() -> [id, payload, created_ms];
        timer_runs(TEXT) -> [relay_seconds, woken_seconds, purge_seconds, first_seconds];
    }
    "operator/commit_order" {
        set_commit_order(TEXT, BOOL, TEXT, TEXT) -> [changed];
        with_commit_order() -> [name];
        open_transactions() -> [transaction, pid];
    }
    "operator/messages" {
        now() -> [now_us];
        dead_summary(INT8_ARRAY, TEXT, TEXT, TEXT, INT8, INT8) -> [
            destination, code, n_messages, oldest_dead_seconds
        ];
        dead_groups(TEXT, INT8) -> [destination, code, n_messages, oldest_dead_seconds, is_partial];
        next_dead(TEXT, TEXT, TEXT, INT8, INT8, TEXT, INT8, INT8) -> [destination, id];
        dead_among(INT8_ARRAY, TEXT, TEXT, TEXT, INT8, INT8) -> [destination, id];
        next_pending(INT8_ARRAY, TEXT, TEXT, TEXT, TEXT, TEXT, INT8, INT8) -> [destination, message_group, id];
        pending_summary(INT8_ARRAY, TEXT, TEXT, TEXT, BOOL) -> [destination, n_messages, oldest_seconds];
        redrive(INT8_ARRAY, INT8, INT4, INT8, BOOL, TEXT, JSONB, TEXT, TEXT) -> [n_messages];
        reroute(INT8_ARRAY, TEXT, INT8, BOOL, TEXT, JSONB, TEXT) -> [n_messages, n_there];
        discard_pending(INT8_ARRAY, BOOL, TEXT, JSONB, TEXT) -> [n_messages];
        discard(INT8_ARRAY, INT8, TEXT, JSONB, TEXT) -> [n_messages];
        list(TEXT, TEXT, TEXT, TEXT, TEXT, TEXT, INT8, INT8, BOOL, INT8, INT8, INT8) -> [
            id, message_id, destination, message_type, message_group, status, attempts, created_ms, available_ms,
            dispatched_ms, dead_ms, dead_reason, last_error_code, correlation_id, now_ms, n_looked_at, last_id
        ];
        list_unfinished(TEXT, TEXT, TEXT, TEXT, TEXT, TEXT, INT8, INT8, BOOL, INT8, INT8) -> [
            id, message_id, destination, message_type, message_group, status, attempts, created_ms, available_ms,
            dispatched_ms, dead_ms, dead_reason, last_error_code, correlation_id, now_ms
        ];
        list_dead(TEXT, TEXT, TEXT, TEXT, TEXT, TEXT, INT8, INT8, BOOL, INT8, INT8) -> [
            id, message_id, destination, message_type, message_group, status, attempts, created_ms, available_ms,
            dispatched_ms, dead_ms, dead_reason, last_error_code, correlation_id, now_ms
        ];
        too_many_to_list(BOOL, TEXT, INT8) -> [too_many];
        list_copies(UUID) -> [
            id, message_id, destination, message_type, message_group, status, attempts, created_ms, available_ms,
            dispatched_ms, dead_ms, dead_reason, last_error_code, correlation_id, now_ms
        ];
        show(INT8, UUID, BOOL, BOOL) -> [
            id, message_id, destination, message_type, message_group, status, attempts, lost_claims, content_type,
            correlation_id, traceparent, tracestate, payload_bytes, payload, header_names, headers, created_ms,
            available_ms, first_failed_ms, locked_until_ms, dispatched_ms, dead_ms, now_ms, claimed_by,
            broker_message_id, dead_reason, last_error_code, last_error, holds_group, paused_name, paused_by,
            pause_reason, paused_ms, breaker_opened_ms, probe_ms, breaker_code, head_id, head_is_dead, replay_id,
            sent_as, erased_ms
        ];
        audit_of(INT8_ARRAY, TEXT_ARRAY, TEXT_ARRAY, TEXT_ARRAY, INT8) -> [
            acted_ms, actor, db_user, action, reason, names_it
        ];
        tail(INT8, INT8_ARRAY, TEXT_ARRAY, INT8) -> [
            id, message_id, destination, message_type, message_group, correlation_id, attempts, last_error_code,
            dead_reason, known, state, now_ms
        ];
    }
    "operator/status" {
        backlog() -> [
            destination, due, retrying, scheduled, claimed, dead, oldest_due_seconds, paused, breaker_open,
            held_groups, held
        ];
        blocked_producers() -> [
            destination, n_producers, waited_seconds, pid, login, application_name, prepared_name, open_seconds
        ];
        stopped_operations() -> [id, is_discard, selection, actor, idle_seconds];
        cached_ids() -> [n_ids];
        destination_status(INT8) -> [
            destination, due, retrying, scheduled, claimed, dead, oldest_due_seconds, paused, breaker_open,
            held_groups, held, is_bounded, oldest_waiting_seconds, held_group, dead_codes, age_is_bounded,
            is_unknown, is_unrecorded, failures
        ];
        destination_states() -> [
            name, paused_at, paused_seconds, paused_by, pause_reason, opened_at, open_seconds, error_code,
            failed_probes, probe_in_seconds
        ];
        database_status() -> [
            takes_writes, schema_version, age_seconds, pid, state, application_name, hidden_sessions,
            prepared_name, prepared_seconds, slot_name, slot_in_use, slot_age_transactions, live_rows, dead_rows,
            table_bytes, index_bytes, vacuumed_seconds_ago
        ];
        waits(TEXT_ARRAY, INT8) -> [
            destination, reason, n_messages, oldest_seconds, id, message_group, error_code, next_seconds
        ];
        knows_destination(TEXT) -> [known];
        recent_runs() -> [function, run_by, ended_ms, duration_ms, error_code, n_messages];
        known_destinations(INT8) -> [name, target, seen_seconds_ago];
        activity(INT8, INT4, TEXT) -> [
            at_ms, published, failed, waiting_seconds, now_ms, last_trouble_ms, recorded_since_ms, is_partial
        ];
    }
    "operator/doctor" {
        examine() -> [server_version, encoding, database, role, takes_writes, clock_ms, member_of];
        checkup(TEXT) -> [aspect, name, value];
        allowed_bytes() -> [name, max_bytes];
        backend() -> [pid];
        sample(TEXT, INT8, INT8, INT8) -> [id, payload_bytes, n_seen, n_types, is_cut];
        as_claimed(INT8_ARRAY) -> [
            id, message_id, destination, message_type, message_group, payload, content_type, headers, correlation_id,
            traceparent, attempts, lost_claims, was_alone, has_failed, created_at, tracestate
        ];
    }
    "operator/purge" {
        purge(INT8, INT8, INT8) -> [n_deleted, n_left, last_id];
        purge_history() -> [has_archived, is_older_release];
        purge_window(INT8, INT8, INT8) -> [first_id, last_id, is_last];
        purge_preview(INT8, INT8, INT8) -> [destination, n_messages, oldest_at];
        purgeable(INT8, INT8, INT8, INT8, INT8) -> [
            id, message_id, destination, message_group, message_type, content_type, correlation_id, traceparent,
            tracestate, headers, payload, created_at, dispatched_at, broker_message_id, attempts, replay_id,
            is_erased, dispatched_on, row_version
        ];
        purge_archived(INT8, INT8_ARRAY, TEXT_ARRAY) -> [id];
    }
    "operator/bench" {
        bench_server() -> [
            server_version, synchronous_commit, fsync, full_page_writes, takes_writes, may_create, grant_create,
            missing_roles, may_create_roles
        ];
        bench_left_over(INT8) -> [name, bytes, drop_statement];
        bench_hold(INT8, TEXT) -> [held];
        bench_fill(INT8, INT8, INT8, TEXT) -> [];
        bench_round_trip() -> [one];
        bench_written() -> [wal_bytes, next_transaction];
    }
    "identity" {
        check_version() -> [
            version, id, first_used_at, source, server, server_since, database_oid, schema_name, table_oid, is_standby,
            live_address, live_port, live_since, live_database_oid, live_table_oid
        ];
        sighting() -> [
            id, first_used_at, source, server, server_since, database_oid, schema_name, table_oid, is_standby,
            live_address, live_port, live_since, live_database_oid, live_table_oid
        ];
        former_home(OID, TEXT, OID) -> [has_database, schemas];
        identity_history() -> [
            id, created_ms, names, unsure_ids, purge, archives, bodies, unsure_archives, unsure_bodies,
            confirmed_archives, confirmed_bodies, now_ms
        ];
        is_subscriber() -> [is_subscriber];
        record_identity(UUID, BYTEA, UUID, BYTEA, TEXT, OID, BYTEA, OID, INT8, JSONB, UUID_ARRAY, TEXT_ARRAY, TEXT_ARRAY) -> [
            recorded
        ];
        record_place(TEXT, TEXT) -> [];
        record_purge(JSONB) -> [];
        refuse_source(TEXT, BOOL) -> [];
    }
    "schema" {
        lacking(TEXT, TEXT_ARRAY, TEXT_ARRAY, TEXT_ARRAY, TEXT_ARRAY, TEXT_ARRAY, BOOL) -> [
            role_name, grant_text, statement, is_member
        ];
        installed_version() -> [version];
        ids_behind() -> [table_name, statement];
        catalog(TEXT) -> [object];
        hidden_rows(TEXT, TEXT_ARRAY) -> [table_name, role_name, is_login, is_owner, statement];
    }
    "connection" {
        is_renamed() -> [is_renamed];
    }
    "." {
        schema_version() -> [version];
        serves_since() -> [version];
        may_operate() -> [may_operate];
        takes_writes() -> [takes_writes];
        enqueue(TEXT, TEXT, TEXT, TEXT, UUID, JSONB, TEXT, TEXT, TEXT, TEXT, TEXT) -> [id];
        enqueued_before(UUID_ARRAY, TEXT_ARRAY) -> [id];
        other_types(UUID_ARRAY, TEXT_ARRAY, TEXT_ARRAY) -> [has_other_type];
        backdate(INT8_ARRAY, TEXT_ARRAY) -> [];
        transaction_id() -> [id];
        lock_groups(TEXT_ARRAY, TEXT_ARRAY, BOOL) -> [];
        receive(TEXT, UUID) -> [is_first];
    }
}

/// The settings of [`BEGIN_GUARDED`], each after that command.
#[rustfmt::skip]
macro_rules! guards {
    ($set:literal) => {
        concat!(
            $set, " enable_seqscan = off; ", $set, " enable_bitmapscan = off; ", $set, " enable_sort = off; ",
            $set, " enable_hashjoin = off; ", $set, " enable_mergejoin = off; ", $set, " enable_nestloop = on; ",
            $set, " enable_indexscan = on; ", $set, " enable_indexonlyscan = on; ", $set, " enable_material = off; ",
            $set, " jit = off; ", $set, " statement_timeout = '15s'; ", $set, " lock_timeout = '2s'; ",
            $set, " idle_in_transaction_session_timeout = '20s'"
        )
    };
}

/// Opens the transaction of a guarded statement.
///
/// The settings allow only index scans and nested loops, because an outbox's statistics mislead.
/// They are mostly taken while it is drained, and a plan for an empty table takes minutes on a full
/// one.
///
/// The timeouts make the server cancel a statement before we abandon the call, and limit the wait
/// for a lock. They also free the rows of a relay that vanished before its COMMIT.
pub const BEGIN_GUARDED: &str =
    concat!("BEGIN ISOLATION LEVEL READ COMMITTED; ", guards!("SET LOCAL"));

/// Follows [`BEGIN_GUARDED`] before prepared statements. Otherwise the server would go on planning them for their parameters.
#[doc(hidden)]
pub const KEEP_PLANS: &str = "SET LOCAL plan_cache_mode = force_generic_plan";

/// The settings of [`BEGIN_GUARDED`] and [`KEEP_PLANS`], for a whole session.
pub(crate) const SESSION_SETTINGS: &str = concat!(
    guards!("SET"),
    "; SET plan_cache_mode = force_generic_plan; SET default_transaction_isolation = 'read committed'"
);

impl Query {
    /// The statement for that schema. Of the file's comments only the first line is kept, which names the
    /// statement in `pg_stat_activity` and in the server's log.
    pub fn render(&self, schema: &Schema) -> String {
        let is_variant = self.name == "claim_unordered";
        schema.statement(if is_variant { &CLAIM_UNORDERED } else { self.sql })
    }
}
