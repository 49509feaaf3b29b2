//! The circuit breaker that all relays share: when it opens, which relay makes the trial request,
//! and what closes it.
//!
//! Requests fail with a code that the SDK doesn't retry, so one call is one request.

use std::time::Instant;

use outbox::RunPolicy;
use outbox_engine::{Relay, RunReport};
use outbox_publish::AwsPublisher;
use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::{Database, Process, destinations, eventually, late_retries, queue_at, relay};
use tokio_util::sync::CancellationToken;

use crate::function::set_up;

fn down() -> Answer {
    Answer::error(403, "AccessDenied", "not authorised")
}

/// A relay for `orders` and `events` that sends one request at a time.
fn one_by_one(db: &Database, endpoint: &Endpoint) -> Relay<AwsPublisher> {
    one_by_one_with(db, endpoint, &RunPolicy::default())
}

fn one_by_one_with(db: &Database, endpoint: &Endpoint, policy: &RunPolicy) -> Relay<AwsPublisher> {
    let to = destinations(["orders", "events"].map(|name| {
        // FIFO, because some tests use groups.
        queue_at(name, &endpoint.queue_url(&format!("{name}.fifo")))
    }));
    let policy = RunPolicy { concurrency: 1, ..policy.clone() };
    relay(db, &endpoint.sdk_config(), to, policy)
}

async fn run(relay: &Relay<AwsPublisher>) -> RunReport {
    relay.run(None, &CancellationToken::new()).await.unwrap()
}

/// The breaker of `orders`: whether it is open, its failed requests and its failed trials.
async fn state(db: &Database) -> (bool, i32, i32) {
    let sql = "SELECT breaker_opened_at IS NOT NULL, failed_requests, failed_probes
               FROM outbox.destination WHERE name = 'orders'";
    let rows = db.client.query(sql, &[]).await.unwrap();
    rows.first().map_or((false, 0, 0), |row| (row.get(0), row.get(1), row.get(2)))
}

/// Seconds until the next trial request.
async fn seconds_to_trial(db: &Database) -> f64 {
    let sql = "SELECT extract(epoch FROM probe_at - now())::float8 FROM outbox.destination
               WHERE name = 'orders'";
    db.value(sql).await
}

/// Asserts that the next trial was postponed by `wait` seconds, at some time after `since`.
async fn assert_trial_waits(db: &Database, wait: f64, since: Instant) {
    let left = seconds_to_trial(db).await;
    let least = wait - since.elapsed().as_secs_f64();
    assert!((least..=wait).contains(&left), "{left} of {wait} s are left");
}

/// Opens the breaker of `orders`, with a trial due.
async fn open(db: &Database) {
    db.run(
        "INSERT INTO outbox.destination (name, failed_requests, breaker_opened_at, probe_at)
         VALUES ('orders', 3, now() - interval '1 minute', now() - interval '1 second')",
    )
    .await;
}

#[tokio::test]
async fn a_breaker_opened_by_one_relay_also_stops_a_new_relay() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(|_| down());
    db.pending(100).await;
    run(&one_by_one(&db, &endpoint)).await;
    assert_eq!((endpoint.calls(), state(&db).await), (3, (true, 3, 0)));
    db.everything_is_due().await;
    let report = run(&one_by_one(&db, &endpoint)).await;
    assert_eq!((endpoint.calls(), report.claimed, report.drained), (3, 0, false));
}

#[tokio::test]
async fn only_one_of_two_relays_makes_the_trial_request_and_it_has_one_message() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(|_| down());
    db.insert(100, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i % 10 END").await;
    open(&db).await;
    let [a, b] = [(); 2].map(|()| one_by_one(&db, &endpoint));
    for (n_trials, wait) in [(1, 10.0), (2, 20.0), (3, 40.0), (4, 60.0), (5, 60.0)] {
        let since = Instant::now();
        tokio::join!(run(&a), run(&b));
        assert_eq!(
            (endpoint.received().len(), state(&db).await.2),
            (n_trials, i32::try_from(n_trials).unwrap())
        );
        assert_trial_waits(&db, wait, since).await;
        db.time_passes(60).await;
    }
    endpoint.answer_always(|_| Answer::Accept);
    tokio::join!(run(&a), run(&b));
    run(&a).await;
    assert_eq!((db.count("dispatched").await, state(&db).await), (100, (false, 0, 0)));
}

/// The trial's row is locked, so the failure is recorded together with another claim.
#[tokio::test]
async fn a_failed_trial_increases_the_backoff_while_another_destination_is_busy() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    let held = gate.clone();
    endpoint.answer_always(move |request| {
        if request.target.ends_with("/orders.fifo") { down().behind(&held) } else { Answer::Accept }
    });
    db.pending(1).await;
    open(&db).await;
    let to = destinations(
        ["orders", "events"]
            .map(|name| queue_at(name, &endpoint.queue_url(&format!("{name}.fifo")))),
    );
    let relay = relay(&db, &endpoint.sdk_config(), to, RunPolicy::default());
    let mut other = db.connect().await;
    let meanwhile = async {
        endpoint.calls_reached(1).await;
        let held = other.transaction().await.unwrap();
        held.query("SELECT FROM outbox.message FOR UPDATE", &[]).await.unwrap();
        gate.open();
        db.lock_waits(1).await;
        db.insert(10, "'events'", "NULL").await;
        let recorded = async || (state(&db).await.1 == 4).then_some(());
        eventually("the failed trial to be recorded", recorded).await;
        held.rollback().await.unwrap();
    };
    let since = Instant::now();
    tokio::join!(run(&relay), meanwhile);
    assert_eq!(state(&db).await, (true, 4, 1));
    assert_trial_waits(&db, 10.0, since).await;
}

/// The second trial uses a message that isn't leased.
#[tokio::test]
async fn if_a_relay_is_killed_during_a_trial_another_retries_after_a_minute() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_next([Answer::Hang]);
    db.pending(20).await;
    open(&db).await;
    let mut command = set_up("outbox", &db.url(), &endpoint);
    command.arg("relay");
    let since = Instant::now();
    let process = Process::start(command);
    endpoint.calls_reached(1).await;
    process.kill().await;

    let other = one_by_one(&db, &endpoint);
    assert_eq!((run(&other).await.claimed, endpoint.calls()), (0, 1));
    assert_trial_waits(&db, 60.0, since).await;
    db.time_passes(60).await;
    assert_eq!(run(&other).await.dispatched, 19, "one is still leased");
    assert_eq!(state(&db).await, (false, 0, 0));
}

#[tokio::test]
async fn resume_closes_the_breaker() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(30).await;
    open(&db).await;
    db.run("UPDATE outbox.destination SET probe_at = now() + interval '1 minute'").await;
    let relay = one_by_one(&db, &endpoint);
    assert_eq!(run(&relay).await.claimed, 0);
    assert!(crate::operations::resume(&db.store(), "orders", None, "test", "repaired").await);
    assert_eq!((run(&relay).await.dispatched, state(&db).await), (30, (false, 0, 0)));
}

#[tokio::test]
async fn a_paused_destination_gets_no_trial_request() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(30).await;
    open(&db).await;
    let relay = one_by_one(&db, &endpoint);
    for paused in ["orders", "*"] {
        crate::operations::pause(&db.store(), paused, "test", "maintenance").await;
        run(&relay).await;
        assert_eq!(endpoint.calls(), 0, "{paused} is paused");
        assert!(seconds_to_trial(&db).await < 0.0, "the trial is still due");
        let resume = format!(
            "UPDATE outbox.destination SET paused_at = NULL, paused_by = NULL WHERE name = '{paused}'"
        );
        db.run(&resume).await;
    }
    assert_eq!(run(&relay).await.dispatched, 30);
}

/// Two requests fail in the first run. In the second, one is accepted and two more fail.
#[tokio::test]
async fn an_accepted_request_resets_the_shared_count_of_consecutive_failures() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_next([down(), down(), Answer::Accept, down(), down()]);
    db.pending(20).await;
    let relay = one_by_one_with(&db, &endpoint, &late_retries());
    run(&relay).await;
    assert_eq!(state(&db).await, (false, 2, 0));
    db.pending(30).await;
    run(&relay).await;
    assert_eq!((endpoint.calls(), state(&db).await), (5, (false, 2, 0)));
}

#[tokio::test]
async fn failed_entries_do_not_open_the_breaker_if_each_request_has_an_accepted_one() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(|request| {
        Answer::fail(request.ids().into_iter().skip(1), "RequestThrottled")
    });
    db.pending(100).await;
    let relay = one_by_one_with(&db, &endpoint, &late_retries());
    run(&relay).await;
    assert_eq!((endpoint.calls(), db.count("dispatched").await), (10, 10));
    assert_eq!(state(&db).await, (false, 0, 0));
}

/// Only messages that lost their last claims are left.
#[tokio::test]
async fn a_suspected_poison_message_can_be_used_for_a_trial() {
    for group in ["NULL", "'g' || i"] {
        let db = Database::fresh().await;
        let endpoint = Endpoint::start();
        db.insert(3, "'orders'", group).await;
        db.run("UPDATE outbox.message SET lost_claims = 2, attempts = 2").await;
        open(&db).await;
        let relay = one_by_one(&db, &endpoint);
        run(&relay).await;
        run(&relay).await;
        assert_eq!((db.count("dispatched").await, state(&db).await), (3, (false, 0, 0)), "{group}");
    }
}

/// Another relay claimed all messages before the breaker opened.
#[tokio::test]
async fn a_trial_stays_due_if_there_is_no_message_to_send() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(3).await;
    crate::relay::claim::claim(&db.store(), &[crate::relay::claim::quota("orders", 9)]).await;
    open(&db).await;
    let relay = one_by_one(&db, &endpoint);
    run(&relay).await;
    db.pending(1).await;
    run(&relay).await;
    assert_eq!((endpoint.calls(), state(&db).await), (1, (false, 0, 0)));
}
