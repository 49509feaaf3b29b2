use outbox_store::{LastRun, LastRuns, SCHEMA_VERSION};
use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::status::backlog::Backlog;
use crate::status::counted::DestinationStatus;
use crate::status::database::{OpenTransaction, PreparedTransaction, SlotHorizon, Storage};

mod causes;
mod first_failure;

/// A destination without messages.
pub(in crate::status) fn destination(name: &str) -> DestinationStatus {
    DestinationStatus {
        backlog: Backlog {
            destination: name.to_owned(),
            due: 0,
            retrying: 0,
            scheduled: 0,
            claimed: 0,
            dead: 0,
            oldest_due_seconds: 0.0,
            paused: false,
            breaker_open: false,
            held_groups: 0,
            held: 0,
        },
        is_bounded: false,
        age_is_bounded: false,
        oldest_waiting_seconds: 0.0,
        held_group: None,
        dead_letters: Vec::new(),
    }
}

fn ran(ended_seconds_ago: f64) -> LastRun {
    LastRun {
        run_by: "relay/1f3a9c2e".to_owned(),
        ended_at: "2026-11-30T18:00:00Z".to_owned(),
        ended_seconds_ago,
        duration_seconds: 0.5,
        error_code: None,
        report: json!({}),
    }
}

/// A relay ran half a minute ago, a purge half an hour ago, and nothing waits.
pub(in crate::status) fn healthy() -> Facts {
    Facts {
        destinations: Vec::new(),
        unknown: Vec::new(),
        unrecorded: Vec::new(),
        first_dead: BTreeMap::new(),
        failures: BTreeMap::new(),
        targets: Vec::new(),
        waits: Vec::new(),
        repairs: Repairs::default(),
        hidden_rows: Vec::new(),
        blocked_producers: Vec::new(),
        table_locks: Vec::new(),
        owner: None,
        cached_ids: 1,
        unfinished: Unfinished::default(),
        bookmark: None,
        failing: Vec::new(),
        has_only_consumers: false,
        schema: "outbox".to_owned(),
        pauses: Vec::new(),
        breakers: Vec::new(),
        refusals: Vec::new(),
        last_runs: LastRuns { relay: Some(ran(30.0)), purge: Some(ran(1_800.0)) },
        database: DatabaseStatus {
            takes_writes: true,
            schema_version: SCHEMA_VERSION,
            oldest_transaction: None,
            hidden_sessions: 0,
            prepared_transaction: None,
            replication_slot: None,
            storage: Storage::default(),
        },
    }
}

fn paused(name: &str) -> ActivePause {
    ActivePause {
        destination: name.to_owned(),
        since: "2026-11-30T18:00:00Z".to_owned(),
        seconds: 7_200.0,
        by: "ada@host".to_owned(),
        reason: "repair".to_owned(),
    }
}

fn open(name: &str) -> OpenBreaker {
    OpenBreaker {
        destination: name.to_owned(),
        since: "2026-11-30T18:00:00Z".to_owned(),
        seconds: 90.0,
        error_code: Some("AccessDenied".to_owned()),
        failed_probes: 2,
        probe_in_seconds: 12.0,
    }
}

/// A destination with a message that has been due for ten minutes.
fn late(name: &str) -> DestinationStatus {
    let mut late = destination(name);
    late.backlog.due = 1;
    late.backlog.oldest_due_seconds = 600.0;
    late.oldest_waiting_seconds = 600.0;
    late
}

/// The facts of a healthy outbox, with this change.
fn healthy_except(change: impl FnOnce(&mut Facts)) -> Facts {
    let mut facts = healthy();
    change(&mut facts);
    facts
}

fn verdict(facts: &Facts, limit: f64) -> (Vec<Problem>, Vec<Problem>) {
    let problems = problems(facts, limit);
    let notes = notes(facts, &problems, OLDEST_DUE_LIMIT_SECONDS);
    (problems, notes)
}

fn codes(of: &[Problem]) -> Vec<&str> {
    of.iter().map(|problem| problem.code.as_str()).collect()
}

/// Checks each case's problem codes, that all have advice, and that one has the expected advice.
fn check(states: Vec<(Facts, &[&str], &str)>) {
    for (facts, expected, next) in states {
        let (problems, _) = verdict(&facts, OLDEST_DUE_LIMIT_SECONDS);
        assert_eq!(codes(&problems), expected, "{facts:?}");
        let nexts: Vec<&str> = problems.iter().filter_map(|p| p.next.as_deref()).collect();
        assert_eq!(nexts.len(), problems.len(), "each says what to do: {problems:?}");
        assert!(next.is_empty() || nexts.iter().any(|n| n.contains(next)), "{problems:?}");
    }
}

#[test]
fn overdue_messages_are_reported_with_their_cause() {
    check(vec![
        (healthy(), &[], ""),
        (
            healthy_except(|f| {
                let mut later = destination("orders");
                later.backlog.scheduled = 5;
                later.oldest_waiting_seconds = 86_400.0;
                f.destinations.push(later);
            }),
            &[],
            "",
        ),
        (
            healthy_except(|f| f.destinations.push(late("orders"))),
            &["due_too_long"],
            "--until-drained",
        ),
        (
            healthy_except(|f| {
                f.destinations.push(late("orders"));
                let last_run = f.last_runs.relay.as_mut().expect("a relay has run");
                last_run.report = json!({ "drained": false, "dispatched": 60_000 });
            }),
            &["due_too_long"],
            "MemorySize",
        ),
        (healthy_except(|f| f.pauses.push(paused("orders"))), &[], ""),
        (
            healthy_except(|f| {
                f.pauses.push(paused("orders"));
                f.destinations.push(late("orders"));
            }),
            &["paused"],
            "docs/operations.md#long-pause",
        ),
        (
            healthy_except(|f| {
                f.pauses.push(paused("*"));
                f.destinations.extend([late("events"), late("orders")]);
            }),
            &["paused"],
            "docs/operations.md#long-pause",
        ),
        (
            healthy_except(|f| {
                f.pauses.extend([paused("*"), paused("orders")]);
                f.destinations.extend([late("events"), late("orders")]);
            }),
            &["paused", "paused"],
            "docs/operations.md#long-pause",
        ),
    ]);
}

#[test]
fn a_problem_that_needs_an_operator_comes_with_its_command() {
    check(vec![
        (
            healthy_except(|f| f.breakers.push(open("orders"))),
            &["breaker_open"],
            "outbox resume orders --mine --reason \"retry now\"",
        ),
        (
            healthy_except(|f| {
                let mut held = destination("orders");
                held.backlog.held_groups = 1;
                held.backlog.held = 2;
                f.waits.push(causes::wait("orders", NotSentReason::BehindDead));
                f.destinations.push(held);
            }),
            &["groups_held"],
            "outbox resume orders --group 'customer 7' --reason \"not needed first\"",
        ),
        (
            healthy_except(|f| {
                let mut with_dead = destination("orders");
                with_dead.backlog.dead = 3;
                f.destinations.push(with_dead);
            }),
            &["dead"],
            "outbox list --status dead --destination orders",
        ),
    ]);
}

#[test]
fn a_stopped_or_failing_function_is_reported() {
    check(vec![
        (
            healthy_except(|f| f.last_runs.relay = Some(ran(601.0))),
            &["relay_not_running"],
            "outbox relay --until-drained",
        ),
        (healthy_except(|f| f.last_runs.relay = Some(ran(600.0))), &[], ""),
        (
            healthy_except(|f| {
                f.last_runs.relay = Some(LastRun { duration_seconds: 840.0, ..ran(900.0) });
            }),
            &[],
            "",
        ),
        (
            healthy_except(|f| {
                let failed = LastRun { error_code: Some("42501".to_owned()), ..ran(5.0) };
                f.last_runs.relay = Some(failed);
            }),
            &["relay_failed"],
            "outbox doctor",
        ),
        (
            healthy_except(|f| {
                f.last_runs.relay = None;
                f.destinations.push(late("orders"));
                f.destinations[0].oldest_waiting_seconds = 601.0;
            }),
            &["relay_not_running"],
            "outbox relay --until-drained",
        ),
        (
            healthy_except(|f| {
                let failed = LastRun { error_code: Some("AccessDenied".to_owned()), ..ran(5.0) };
                f.last_runs.purge = Some(failed);
            }),
            &["purge_failed"],
            "log, or run it with a direct connection: outbox purge",
        ),
    ]);
}

#[test]
fn a_database_that_holds_up_the_outbox_is_reported() {
    let transaction = |age_seconds| OpenTransaction {
        age_seconds,
        pid: 4711,
        state: Some("idle in transaction".to_owned()),
        application_name: Some("psql".to_owned()),
    };
    check(vec![
        (
            healthy_except(|f| f.database.takes_writes = false),
            &["read_only"],
            "OUTBOX_DATABASE_URL",
        ),
        (healthy_except(|f| f.database.oldest_transaction = Some(transaction(3_600.0))), &[], ""),
        (
            healthy_except(|f| f.database.oldest_transaction = Some(transaction(7_200.0))),
            &["old_transaction"],
            "SELECT pg_terminate_backend(4711)",
        ),
        (
            healthy_except(|f| {
                let name = "order's".to_owned();
                let age_seconds = 7_200.0;
                f.database.prepared_transaction = Some(PreparedTransaction { name, age_seconds });
            }),
            &["old_prepared_transaction"],
            "ROLLBACK PREPARED 'order''s'",
        ),
        (
            healthy_except(|f| {
                let name = "replica".to_owned();
                let age_transactions = 2_000_000;
                f.database.replication_slot =
                    Some(SlotHorizon { name, in_use: false, age_transactions });
            }),
            &["unused_slot"],
            "SELECT pg_drop_replication_slot('replica')",
        ),
    ]);
}

#[test]
fn harmless_findings_are_only_notes() {
    for (facts, expected) in [
        (healthy_except(|f| f.last_runs.relay = None), &["relay_not_running"][..]),
        (
            healthy_except(|f| {
                f.last_runs.purge = None;
                f.database.storage.live_rows = 1;
            }),
            &["purge_not_running"],
        ),
        (healthy_except(|f| f.last_runs.purge = Some(ran(200_000.0))), &["purge_not_running"]),
        (healthy_except(|f| f.database.hidden_sessions = 2), &["hidden_sessions"]),
        (healthy_except(|f| f.database.storage.dead_rows = 100_001), &["dead_row_versions"]),
        (healthy_except(|f| f.database.schema_version += 1), &["newer_schema"]),
        (
            healthy_except(|f| {
                f.destinations
                    .push(DestinationStatus { is_bounded: true, ..destination("orders") });
            }),
            &["bounded"],
        ),
    ] {
        let (problems, notes) = verdict(&facts, OLDEST_DUE_LIMIT_SECONDS);
        assert!(problems.is_empty(), "{problems:?}");
        assert_eq!(codes(&notes), expected, "{facts:?}");
    }
}

/// Ids don't show age, so a message beyond the scan's limit may be overdue.
#[test]
fn a_backlog_too_large_to_scan_is_not_healthy() {
    let mut facts = healthy();
    facts.destinations.push(DestinationStatus { age_is_bounded: true, ..destination("orders") });
    assert_eq!(codes(&verdict(&facts, OLDEST_DUE_LIMIT_SECONDS).0), ["too_many_due"]);
    facts.destinations[0].backlog.oldest_due_seconds = 301.0;
    assert_eq!(codes(&verdict(&facts, OLDEST_DUE_LIMIT_SECONDS).0), ["due_too_long"]);
}

#[test]
fn an_age_of_nan_is_not_healthy() {
    let facts = healthy_except(|f| {
        f.destinations.push(destination("orders"));
        f.destinations[0].backlog.oldest_due_seconds = f64::NAN;
    });
    assert_eq!(codes(&verdict(&facts, OLDEST_DUE_LIMIT_SECONDS).0), ["due_too_long"]);
}

prop_compose! {
    fn any_destination()(
        name in "[a-d]",
        oldest_due_seconds in prop_oneof![Just(0.0), 0.0..600.0_f64, 600.0..1e9_f64],
        counts in prop::array::uniform5(0..3_i64),
        (paused, breaker_open, is_bounded) in any::<(bool, bool, bool)>(),
        held_groups in 0..2_i64,
    ) -> DestinationStatus {
        let [due, retrying, scheduled, claimed, dead] = counts;
        let mut of = destination(&name);
        of.backlog = Backlog {
            due, retrying, scheduled, claimed, dead, oldest_due_seconds, paused, breaker_open, held_groups,
            ..of.backlog
        };
        of.is_bounded = is_bounded;
        of
    }
}

prop_compose! {
    /// Random facts. The lists of pauses and breakers may contradict the destinations.
    fn any_facts()(
        destinations in prop::collection::vec(any_destination(), 0..5),
        pauses in prop::collection::vec("[a-d*]", 0..4),
        breakers in prop::collection::vec("[a-d]", 0..3),
        relay_ran in prop::option::of(0.0..1_200.0_f64),
        takes_writes in any::<bool>(),
        waits in prop::collection::vec(("[a-d]", prop::sample::select(&causes::REASONS[..]), 0.0..1e9_f64), 0..8),
    ) -> Facts {
        let mut facts = healthy();
        facts.destinations = destinations;
        facts.waits = waits.iter().map(|(name, reason, oldest_seconds)| {
            Wait { oldest_seconds: *oldest_seconds, ..causes::wait(name, *reason) }
        }).collect();
        facts.pauses = pauses.iter().map(|name| paused(name)).collect();
        facts.breakers = breakers.iter().map(|name| open(name)).collect();
        facts.last_runs.relay = relay_ran.map(ran);
        facts.database.takes_writes = takes_writes;
        facts
    }
}

proptest! {
    #[test]
    fn status_is_never_healthy_while_a_message_is_overdue(
        facts in any_facts(),
        limit in 1.0..1e6_f64,
    ) {
        let (problems, _) = verdict(&facts, limit);
        for of in facts.destinations.iter().filter(|of| of.backlog.oldest_due_seconds > limit) {
            let name = &of.backlog.destination;
            let is_reported = problems.iter().any(|problem| {
                let listed = problem.text.split_once(" at: ").is_some_and(|(_, names)| names.contains(name));
                let is_about_it = problem.destination.as_ref() == Some(name);
                listed || (is_about_it && problem.code != "dead")
            });
            prop_assert!(is_reported, "{name}: {problems:?}");
        }
    }
}

/// Each destination still gets a problem of its own.
#[test]
fn ten_unknown_destinations_get_a_note_that_there_may_be_more() {
    for (n, expected) in [(9, &[][..]), (10, &["more_unknown_destinations"])] {
        let names: Vec<_> = (0..n).map(|i| format!("d{i}")).collect();
        let facts = healthy_except(|facts| {
            facts.destinations = names.iter().map(|name| late(name)).collect();
            let report = json!({ "unknown_destinations": names });
            facts.unknown.clone_from(&names);
            facts.last_runs.relay = Some(LastRun { report, ..ran(30.0) });
        });
        let (problems, notes) = verdict(&facts, OLDEST_DUE_LIMIT_SECONDS);
        assert_ne!(problems[0].destination, problems[1].destination);
        assert_eq!(codes(&notes), expected);
    }
}

#[test]
fn suggested_sql_names_the_outboxs_own_schema() {
    for (name, sql) in [("acme_2", "acme_2"), ("Acme", r#""Acme""#), ("2-b", r#""2-b""#)] {
        let mut facts = healthy_except(|f| f.database.storage.dead_rows = 100_001);
        facts.schema = crate::words::schema_in_sql(name);
        let (_, notes) = verdict(&facts, OLDEST_DUE_LIMIT_SECONDS);
        let advice = notes[0].next.as_deref().unwrap_or_default();
        assert!(advice.ends_with(&format!("VACUUM {sql}.message")), "{advice}");
    }
}
