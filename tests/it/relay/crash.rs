//! Relays that crash, stall or compete: nothing is lost, and duplicates have the same ids.
//!
//! The tests don't sleep. A gate blocks the endpoint's response after it has accepted a request,
//! and leases are expired by updating their rows.

use std::collections::HashSet;
use std::time::Duration;

use outbox_engine::Relay;
use outbox_publish::AwsPublisher;
use outbox_tests::endpoint::{Answer, Endpoint, Gate, Received};
use outbox_tests::{
    Database, Ended, Function, Process, destinations, eventually, late_retries, queue_at, relay,
};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio_util::sync::CancellationToken;

use crate::function::{MINUTE, set_up};

/// `outbox relay` with these arguments.
fn outbox_relay(db: &Database, endpoint: &Endpoint, args: &[&str]) -> Command {
    let mut command = set_up("outbox", &db.url(), endpoint);
    command.arg("relay").args(args);
    command
}

/// Another relay, in the test's own process.
fn other_relay(db: &Database, endpoint: &Endpoint) -> Relay<AwsPublisher> {
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders.fifo"))]);
    relay(db, &endpoint.sdk_config(), to, late_retries())
}

/// All messages with all their columns, as text.
async fn rows(db: &Database) -> Vec<String> {
    db.value("SELECT array_agg(m::text ORDER BY id) FROM outbox.message AS m").await
}

/// For ten messages that were accepted but not marked: asserts that they wait until the lease
/// expires, and are then resent unchanged.
async fn assert_resent_after_the_lease(db: &Database, endpoint: &Endpoint) {
    assert_eq!(db.count("claimed").await, 10);
    let other = other_relay(db, endpoint);
    let report = other.run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!((report.claimed, endpoint.calls()), (0, 1), "the lease holds");

    db.expire_leases().await;
    let report = other.run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!((report.claimed, report.dispatched, report.drained), (10, 10, true));
    assert_eq!(db.count("dispatched").await, 10);
    let accepted = endpoint.accepted();
    let sent = |Received { body, attributes, group_id, deduplication_id, .. }: &Received| {
        (body.clone(), attributes.clone(), group_id.clone(), deduplication_id.clone())
    };
    let [first, second] = [&accepted[..10], &accepted[10..]]
        .map(|copies| copies.iter().map(sent).collect::<Vec<_>>());
    assert_eq!(first, second);
}

#[tokio::test]
async fn another_relay_resends_the_batch_of_a_process_killed_between_accept_and_mark() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(10).await;
    endpoint.answer_next([Answer::Accept.behind(&Gate::closed())]);
    let process = Process::start(outbox_relay(&db, &endpoint, &[]));
    endpoint.calls_reached(1).await;
    process.kill().await;
    assert_resent_after_the_lease(&db, &endpoint).await;
}

#[tokio::test]
async fn another_relay_resends_the_batch_of_a_function_killed_between_accept_and_mark() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(10).await;
    endpoint.answer_next([Answer::Accept.behind(&Gate::closed())]);
    let function = Function::start(set_up("relay", &db.url(), &endpoint)).await;
    let event = json!({});
    tokio::select! {
        answer = function.invoke(&event, MINUTE) => panic!("responded while its request was blocked: {answer:?}"),
        () = endpoint.calls_reached(1) => function.process.kill().await,
    }
    assert_resent_after_the_lease(&db, &endpoint).await;
}

/// The function stalls before it reads the response. Meanwhile another relay claims its messages
/// and fails to send them.
#[tokio::test]
async fn a_function_that_stalled_past_its_lease_cannot_mark_messages_that_another_claimed() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    db.pending(10).await;
    let all = ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"];
    endpoint.answer_next([Answer::Accept.behind(&gate), Answer::fail(all, "InternalError")]);
    let stale = Function::start(set_up("relay", &db.url(), &endpoint)).await;

    let event = json!({});
    let takeover = async {
        endpoint.calls_reached(1).await;
        stale.process.freeze();
        db.expire_leases().await;
        let other = other_relay(&db, &endpoint);
        let report = other.run(None, &CancellationToken::new()).await.unwrap();
        assert_eq!((report.claimed, report.retried), (10, 10));
        let left = rows(&db).await;
        gate.open();
        stale.process.thaw();
        left
    };
    let (report, left) = tokio::join!(stale.invoke(&event, MINUTE), takeover);
    let report = report.unwrap();
    let counts = ["claimed", "dispatched", "fenced"].map(|count| report[count].as_u64());
    assert_eq!(counts, [Some(10), Some(0), Some(10)], "{report}");
    assert_eq!(rows(&db).await, left);
}

#[tokio::test]
async fn a_process_that_stalled_past_its_lease_cannot_mark_messages_that_another_dispatched() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    db.pending(10).await;
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    let args = ["--until-drained", "--output", "json"];
    let stale = Process::start(outbox_relay(&db, &endpoint, &args));
    endpoint.calls_reached(1).await;
    stale.freeze();
    db.expire_leases().await;
    let other = other_relay(&db, &endpoint);
    let report = other.run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!(report.dispatched, 10);
    let left = rows(&db).await;
    gate.open();
    stale.thaw();

    let Ended { code, stdout, output, .. } = stale.ended().await;
    assert_eq!(code, Some(0), "{output}");
    let report: Value = serde_json::from_str(&stdout).unwrap();
    let counts = ["claimed", "dispatched", "fenced"].map(|count| report[count].as_u64());
    assert_eq!(counts, [Some(10), Some(0), Some(10)], "{report}");
    assert_eq!(rows(&db).await, left);
}

#[tokio::test]
async fn at_sigterm_a_process_marks_messages_in_flight_and_releases_the_rest() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    let held = gate.clone();
    endpoint.answer_always(move |_| Answer::Accept.behind(&held));
    db.pending(100).await;
    let mut command = outbox_relay(&db, &endpoint, &[]);
    command.env("OUTBOX_CONCURRENCY", "2");
    let process = Process::start(command);
    endpoint.calls_reached(2).await;
    process.terminate();
    let logged = || async { process.output().contains("stopping").then_some(()) };
    eventually("the signal in the log", logged).await;
    gate.open();

    let Ended { code, output, .. } = process.ended().await;
    assert_eq!(code, Some(0), "{output}");
    assert_eq!((db.count("dispatched").await, endpoint.calls()), (20, 2));
    let untouched =
        "SELECT count(*) FROM outbox.message WHERE attempts = 0 AND locked_until IS NULL";
    assert_eq!(db.value::<i64>(untouched).await, 80);
}

/// The gate opens once every process holds a claim, so that all four take part.
#[tokio::test]
async fn four_processes_at_once_send_every_one_of_5000_messages_exactly_once() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    let held = gate.clone();
    let slow = Answer::Accept.after(Duration::from_millis(3));
    endpoint.answer_always(move |_| slow.clone().behind(&held));
    db.pending(5_000).await;
    let args = ["--until-drained", "--output", "json"];
    let processes = [(); 4].map(|()| Process::start(outbox_relay(&db, &endpoint, &args)));
    let claimants = "SELECT count(DISTINCT claimed_by) FROM outbox.message";
    let all = || async { (db.value::<i64>(claimants).await == 4).then_some(()) };
    eventually("a claim of each process", all).await;
    gate.open();

    let mut n_dispatched = 0;
    for process in &processes {
        let Ended { code, stdout, output, .. } = process.ended_at_last().await;
        assert_eq!(code, Some(0), "{output}");
        let report: Value = serde_json::from_str(&stdout).unwrap();
        let dispatched = report["dispatched"].as_u64().unwrap();
        assert!(dispatched > 0 && report["claimed"] == dispatched, "{report}");
        n_dispatched += dispatched;
    }
    assert_eq!(n_dispatched, 5_000);
    assert_eq!(db.count("dispatched").await, 5_000);
    let accepted = endpoint.accepted();
    let distinct: HashSet<_> = accepted.iter().map(Received::message_id).collect();
    assert_eq!((accepted.len(), distinct.len()), (5_000, 5_000));
    let deadlocks = "SELECT deadlocks FROM pg_stat_database WHERE datname = current_database()";
    assert_eq!(db.value::<i64>(deadlocks).await, 0);
}

/// Returns a function with ten messages to send, and the gate that blocks the response.
async fn about_to_be_accepted(db: &Database, endpoint: &Endpoint) -> (Function, Gate) {
    let gate = Gate::closed();
    db.pending(10).await;
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    (Function::start(set_up("relay", &db.url(), endpoint)).await, gate)
}

/// Ends the relay's sessions.
const END_SESSIONS: &str = "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity
    WHERE datname = current_database() AND application_name = 'outbox-relay'";

/// Counts the messages with a recorded failure.
async fn n_failed(db: &Database) -> i64 {
    let n_failed = "SELECT count(*) FROM outbox.message
                  WHERE first_failed_at IS NOT NULL OR last_error_code IS NOT NULL";
    db.value(n_failed).await
}

#[tokio::test]
async fn a_relay_that_loses_its_sessions_after_a_send_reconnects_and_marks_the_messages() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let (function, gate) = about_to_be_accepted(&db, &endpoint).await;
    let meanwhile = async {
        endpoint.calls_reached(1).await;
        db.run(END_SESSIONS).await;
        gate.open();
    };
    let event = json!({});
    let (report, ()) = tokio::join!(function.invoke(&event, MINUTE), meanwhile);
    assert_eq!(report.unwrap()["dispatched"], 10);
    assert_eq!((db.count("dispatched").await, endpoint.calls()), (10, 1));
    let attempts = "SELECT max(attempts) FROM outbox.message";
    assert_eq!((db.value::<i32>(attempts).await, n_failed(&db).await), (1, 0));
}

/// The server is read-only, as during a failover.
#[tokio::test]
async fn a_mark_that_fails_transiently_is_retried_in_the_same_run() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let (function, gate) = about_to_be_accepted(&db, &endpoint).await;
    let meanwhile = async {
        endpoint.calls_reached(1).await;
        db.refuse("NEW.dispatched_at IS NOT NULL", "25006").await;
        gate.open();
        let refused = || async { function.process.logged("marking failed and is tried again") };
        eventually("a refused mark", refused).await;
        db.refuse_nothing().await;
    };
    let event = json!({});
    let (report, ()) = tokio::join!(function.invoke(&event, MINUTE), meanwhile);
    assert_eq!(report.unwrap()["dispatched"], 10);
    assert_eq!((db.count("dispatched").await, endpoint.calls()), (10, 1));
    assert_eq!(n_failed(&db).await, 0);
}

/// Simulates a revoked privilege, where a retry wouldn't help.
#[tokio::test]
async fn messages_that_cannot_be_marked_fail_the_run_and_are_resent_after_the_lease() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let (function, gate) = about_to_be_accepted(&db, &endpoint).await;
    let meanwhile = async {
        endpoint.calls_reached(1).await;
        db.refuse("NEW.dispatched_at IS NOT NULL", "42501").await;
        gate.open();
    };
    let event = json!({});
    let (answer, ()) = tokio::join!(function.invoke(&event, MINUTE), meanwhile);
    let error = answer.unwrap_err();
    assert_eq!(error["errorType"], "42501");
    assert!(error["errorMessage"].as_str().unwrap().contains("10 messages"), "{error}");
    assert_eq!(n_failed(&db).await, 0);
    db.refuse_nothing().await;
    assert_resent_after_the_lease(&db, &endpoint).await;
}
