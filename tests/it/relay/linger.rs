//! A lingering run sends new messages, and polls cheaply while there are none.
//!
//! A *lingering* run keeps waiting for new messages instead of ending.

use std::time::Duration;

use outbox::{Destinations, RunPolicy};
use outbox_engine::{Relay, RunReport};
use outbox_publish::AwsPublisher;
use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::proxy::{Proxy, Way};
use outbox_tests::{Database, Function, destinations, eventually, queue_at, relay};
use tokio_util::sync::CancellationToken;

use crate::function::set_up;

const LINGER: Duration = Duration::from_secs(4);

/// A run that lingers this long ends only when it is stopped.
const HOUR: Duration = Duration::from_hours(1);

fn lingering(db: &Database, endpoint: &Endpoint, linger: Duration) -> Relay<AwsPublisher> {
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders.fifo"))]);
    let policy = RunPolicy { linger, ..RunPolicy::default() };
    relay(db, &endpoint.sdk_config(), to, policy)
}

/// Each message is enqueued after the previous one is sent, so none can wait for the run's end.
#[tokio::test]
async fn a_lingering_run_sends_newly_committed_messages() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = lingering(&db, &endpoint, HOUR);
    let stop = CancellationToken::new();
    let meanwhile = async {
        for (n, group) in [(1, "NULL"), (2, "'g'"), (3, "'g'"), (4, "NULL")] {
            db.insert(1, "'orders'", group).await;
            let sent = async || (db.count("dispatched").await == n).then_some(());
            eventually("the message to be sent", sent).await;
        }
        stop.cancel();
    };
    let (report, ()) = tokio::join!(relay.run(None, &stop), meanwhile);
    assert_eq!(report.unwrap().dispatched, 4);
}

/// Runs a relay. Returns its report and the number of its transactions.
///
/// A proxy counts them. The server's counter would include autovacuum, and each session's catching
/// up with schema changes in other databases.
async fn run_counting_transactions(
    db: &Database,
    endpoint: &Endpoint,
    to: Destinations,
    policy: RunPolicy,
) -> (RunReport, usize) {
    let (proxy, url) = Proxy::to_database(&db.url()).await;
    let publisher = AwsPublisher::new(&endpoint.sdk_config());
    let relay = Relay::new(db.store_as(&url), publisher, to, policy, "test".to_owned());
    let report = relay.run(None, &CancellationToken::new()).await.unwrap();
    (report, proxy.n_transactions())
}

/// Scans, claims and marks each cover many destinations. No query runs once per destination.
#[tokio::test]
async fn the_transaction_count_stays_low_with_two_hundred_destinations() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert(1_000, "'d' || i % 200", "NULL").await;
    let to = destinations((0..200).map(|i| queue_at(&format!("d{i}"), &endpoint.queue_url("q"))));
    // Poll rarely, or the count would depend on the machine's speed.
    let policy = RunPolicy { poll: Duration::from_secs(80), ..RunPolicy::default() };
    let (report, n_transactions) = run_counting_transactions(&db, &endpoint, to, policy).await;
    assert_eq!((report.dispatched, report.drained), (1_000, true));
    // Allow 25 for the run's logins, its setup and its claims. Each second adds one scan, and four
    // marks for each of two active claims.
    let most = 25 + usize::try_from(9 * report.duration_ms / 1_000).unwrap();
    assert!((3..=most).contains(&n_transactions), "{n_transactions} transactions, at most {most}");
}

/// Each poll is a transaction. The twenty messages are not due.
#[tokio::test]
async fn an_idle_lingering_run_polls_at_its_interval_and_sends_nothing() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert(20, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i END").await;
    db.run("UPDATE outbox.message SET available_at = now() + interval '1 hour'").await;
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders.fifo"))]);
    let policy = RunPolicy { linger: LINGER, ..RunPolicy::default() };
    let (report, n_transactions) = run_counting_transactions(&db, &endpoint, to, policy).await;
    assert_eq!((report.claimed, report.drained, endpoint.calls()), (0, true, 0));
    let took = Duration::from_millis(report.duration_ms);
    assert!(took + Duration::from_millis(200) >= LINGER, "the run ended after {took:?}");
    // One poll per 200 ms, after a few quicker ones. With groups, a poll may take three queries.
    let most = 3 * usize::try_from(LINGER.as_millis() / 200 + 4).unwrap();
    assert!((10..=most).contains(&n_transactions), "{n_transactions} transactions, at most {most}");
}

/// A failover has this effect.
#[tokio::test]
async fn a_lingering_run_survives_losing_all_its_sessions() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = lingering(&db, &endpoint, HOUR);
    let stop = CancellationToken::new();
    let end_sessions = "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity
                        WHERE datname = current_database() AND pid <> pg_backend_pid()";
    let meanwhile = async {
        for n in 1..=4 {
            if n > 1 {
                db.run(end_sessions).await;
            }
            db.pending(1).await;
            let sent = async || (db.count("dispatched").await == n).then_some(());
            eventually("the message to be sent", sent).await;
        }
        stop.cancel();
    };
    let (report, ()) = tokio::join!(relay.run(None, &stop), meanwhile);
    assert_eq!((report.unwrap().dispatched, endpoint.calls()), (4, 4));
}

/// The pooler fails from the moment when the queue accepts the group's first message.
#[tokio::test]
async fn a_mark_outlasts_a_poolers_fatal_errors_so_that_its_group_goes_on() {
    let (db, endpoint, gate) = (Database::fresh().await, Endpoint::start(), Gate::closed());
    let (proxy, url) = Proxy::to_database(&db.url()).await;
    db.insert(1, "'orders'", "'g'").await;
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    let mut command = set_up("relay", &url, &endpoint);
    command.env("OUTBOX_LINGER_SECONDS", "80");
    let function = Function::start(command).await;
    let meanwhile = async {
        endpoint.calls_reached(1).await;
        proxy.way(Way::Fatal);
        gate.open();
        let has_failed = async || (proxy.n_fatal_answers() >= 5).then_some(());
        eventually("statements to fail", has_failed).await;
        proxy.way(Way::Open);
        db.insert(1, "'orders'", "'g'").await;
        let sent = async || (db.count("dispatched").await == 2).then_some(());
        eventually("the group's next message", sent).await;
    };
    let event = serde_json::json!({});
    tokio::select! {
        answer = function.invoke(&event, Duration::from_secs(110)) => panic!("the run has ended: {answer:?}"),
        () = meanwhile => assert_eq!(endpoint.calls(), 2),
    }
}

/// Another session locks a row that the relay needs to mark. The run must keep polling.
#[tokio::test]
async fn a_locked_row_does_not_delay_later_messages() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    let relay = lingering(&db, &endpoint, HOUR);
    let stop = CancellationToken::new();
    db.pending(1).await;
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    let mut other = db.connect().await;
    let meanwhile = async {
        endpoint.calls_reached(1).await;
        let held = other.transaction().await.unwrap();
        held.query("SELECT FROM outbox.message FOR UPDATE", &[]).await.unwrap();
        gate.open();
        db.lock_waits(1).await;
        db.pending(1).await;
        let sent = async || (db.count("dispatched").await == 1).then_some(());
        eventually("the later message to be sent", sent).await;
        held.rollback().await.unwrap();
        stop.cancel();
    };
    let (report, ()) = tokio::join!(relay.run(None, &stop), meanwhile);
    assert_eq!(report.unwrap().dispatched, 2);
}
