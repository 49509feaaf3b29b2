//! The database ends sessions, becomes read-only or stops responding during a run. At worst the run
//! fails. No message is lost.

use std::collections::BTreeSet;
use std::time::Duration;

use outbox::RunPolicy;
use outbox_engine::Relay;
use outbox_publish::AwsPublisher;
use outbox_tests::endpoint::{Answer, Endpoint, Gate, Received};
use outbox_tests::{Database, Function, destinations, queue_at, relay};
use serde_json::json;
use tokio_util::sync::CancellationToken;
use url::Url;

use crate::function::{MINUTE, SESSIONS, set_up};
use outbox_tests::proxy::Proxy;

/// All sessions in the test's database except the current one.
const OTHERS: &str =
    "FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()";

/// Simulates a failover: existing sessions get read-only errors, and new ones can write.
async fn demote(db: &Database, sessions: &str) {
    let pids: String = db.value(&format!("SELECT array_agg(pid)::text {sessions}")).await;
    db.refuse(&format!("pg_backend_pid() = ANY ('{pids}'::int[])"), "25006").await;
}

fn relay_to(db: &Database, endpoint: &Endpoint) -> Relay<AwsPublisher> {
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    relay(db, &endpoint.sdk_config(), to, RunPolicy::default())
}

/// Both pooled connections still answer pings, because the old server is up.
#[tokio::test]
async fn a_warm_function_keeps_working_after_a_failover() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let mut command = set_up("relay", &db.url(), &endpoint);
    command.env("OUTBOX_BATCH_SIZE", "20");
    let relay = Function::start(command).await;
    db.pending(100).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(db.value::<i64>(&format!("SELECT count(*) {SESSIONS}")).await, 2);

    demote(&db, SESSIONS).await;
    db.pending(3).await;
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 3);
}

/// For example a replica, or a server with a full disk. Connections from that time must not be
/// reused.
#[tokio::test]
async fn runs_fail_only_while_the_server_is_read_only() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = Function::start(set_up("relay", &db.url(), &endpoint)).await;
    db.pending(3).await;
    let name: String = db.value("SELECT current_database()::text").await;
    db.run(&format!("ALTER DATABASE {name} SET default_transaction_read_only = on")).await;
    for _ in 0..2 {
        let error = relay.invoke(&json!({}), MINUTE).await.unwrap_err();
        assert_eq!(error["errorType"], "database_busy", "{error}");
    }
    db.run(&format!("ALTER DATABASE {name} RESET default_transaction_read_only")).await;
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 3);
    assert_eq!(endpoint.calls(), 1);
}

#[tokio::test]
async fn a_failover_between_publish_and_mark_sends_nothing_twice() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    db.pending(3).await;
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    let (relay, stop) = (relay_to(&db, &endpoint), CancellationToken::new());
    let fail_over = async {
        endpoint.calls_reached(1).await;
        demote(&db, OTHERS).await;
        gate.open();
    };
    let (report, ()) = tokio::join!(relay.run(None, &stop), fail_over);
    assert_eq!(report.unwrap().dispatched, 3);
    assert_eq!(endpoint.calls(), 1);
}

/// Blocks a run with a table lock and terminates its session (57P01). The run must still send each
/// message once.
async fn assert_run_survives_termination(lock_mode: &str) {
    let db = Database::fresh().await;
    // Record the outbox's first use now. Otherwise that step would hit the lock before the scan.
    db.store().adopt().await.unwrap();
    let endpoint = Endpoint::start();
    let relay = relay_to(&db, &endpoint);
    let stop = CancellationToken::new();
    db.pending(3).await;
    let mut other = db.connect().await;
    let lock = other.transaction().await.unwrap();
    lock.batch_execute(&format!("LOCK TABLE outbox.message IN {lock_mode} MODE")).await.unwrap();
    let end = async {
        db.lock_waits(1).await;
        db.run(&format!("SELECT pg_terminate_backend(pid) {OTHERS} AND wait_event_type = 'Lock'"))
            .await;
        lock.rollback().await.unwrap();
    };
    let (run, ()) = tokio::join!(relay.run(None, &stop), end);
    assert_eq!(run.unwrap().dispatched, 3);
    assert_eq!(endpoint.calls(), 1);
}

#[tokio::test]
async fn a_run_survives_losing_its_session_during_a_scan() {
    assert_run_survives_termination("ACCESS EXCLUSIVE").await;
}

#[tokio::test]
async fn a_run_survives_losing_its_session_during_a_claim() {
    assert_run_survives_termination("EXCLUSIVE").await;
}

/// The mark has already reached the server when the session ends.
#[tokio::test]
async fn a_run_survives_losing_its_session_during_a_mark() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    let ids = db.pending(3).await;
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    let (relay, stop) = (relay_to(&db, &endpoint), CancellationToken::new());
    let mut other = db.connect().await;
    let end = async {
        endpoint.calls_reached(1).await;
        let held = Database::hold(&mut other, ids[2]).await;
        gate.open();
        db.lock_waits(1).await;
        db.run(&format!("SELECT pg_terminate_backend(pid) {OTHERS} AND wait_event_type = 'Lock'"))
            .await;
        held.rollback().await.unwrap();
    };
    let (report, ()) = tokio::join!(relay.run(None, &stop), end);
    assert_eq!(report.unwrap().dispatched, 3);
    assert_eq!(endpoint.calls(), 1);
}

/// The server runs the claim, but its response never arrives.
#[tokio::test]
async fn a_claim_on_a_silent_connection_times_out_before_the_deadline() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let mut url = Url::parse(&db.url()).unwrap();
    let proxy = Proxy::to(format!("{}:{}", url.host().unwrap(), url.port().unwrap_or(5432))).await;
    url.set_host(Some("127.0.0.1")).unwrap();
    url.set_port(Some(proxy.port)).unwrap();
    let mut command = set_up("relay", url.as_str(), &endpoint);
    // A claim times out with half of the margin left.
    command.env("OUTBOX_DEADLINE_MARGIN_MS", "6000");
    let relay = Function::start(command).await;
    db.pending(3).await;
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 3);

    db.pending(3).await;
    db.hold_updates("true").await;
    let silence = async {
        db.lock_waits(1).await;
        proxy.silence();
        db.let_writes_go().await;
    };
    let event = json!({});
    // `invoke` panics if the function misses its deadline.
    let (answer, ()) = tokio::join!(relay.invoke(&event, Duration::from_secs(10)), silence);
    assert_eq!(answer.unwrap_err()["errorType"], "timeout");
    assert_eq!(db.count("claimed").await, 3, "the lost claim's messages stay leased");

    db.pending(2).await;
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 2);
    db.expire_leases().await;
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 3);
    let accepted = endpoint.accepted();
    let distinct: BTreeSet<_> = accepted.iter().map(Received::message_id).collect();
    assert_eq!((accepted.len(), distinct.len()), (8, 8));
}
