//! The relay function's database connections: reuse, loss, limits and an unreachable database.

use std::time::Duration;

use outbox_tests::endpoint::Endpoint;
use outbox_tests::proxy::{Proxy, Way};
use outbox_tests::{Database, eventually};
use serde_json::json;
use url::Url;

use super::unreachable_port::UnreachablePort;
use super::{MINUTE, PASSWORD, SESSIONS, relay, with_password};

#[tokio::test]
async fn a_function_reuses_at_most_two_connections_across_invocations() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = relay(&db.url(), &endpoint, &[("OUTBOX_BATCH_SIZE", "50")]).await;
    let pids = format!("SELECT coalesce(array_agg(pid), '{{}}') {SESSIONS}");
    assert_eq!(db.value::<Vec<i32>>(&pids).await, [0; 0], "nothing is connected at cold start");

    db.pending(200).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    let first: Vec<i32> = db.value(&pids).await;
    db.pending(200).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    let second: Vec<i32> = db.value(&pids).await;
    assert!(!first.is_empty() && first.iter().all(|pid| second.contains(pid)), "{second:?}");
    assert!(second.len() <= 2, "{second:?}");
}

#[tokio::test]
async fn twenty_frozen_functions_hold_at_most_forty_connections() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let mut containers = Vec::new();
    for _ in 0..20 {
        let container = relay(&db.url(), &endpoint, &[("OUTBOX_BATCH_SIZE", "20")]).await;
        db.pending(60).await;
        container.invoke(&json!({}), MINUTE).await.unwrap();
        containers.push(container);
    }
    for container in &containers {
        container.process.freeze();
    }
    let sessions: i64 = db.value(&format!("SELECT count(*) {SESSIONS}")).await;
    assert!((20..=40).contains(&sessions), "{sessions} sessions of 20 containers");
}

#[tokio::test]
async fn losing_its_sessions_while_frozen_does_not_fail_a_functions_next_run() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = relay(&db.url(), &endpoint, &[]).await;
    db.pending(1).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();

    relay.process.freeze();
    db.run(&format!("SELECT pg_terminate_backend(pid, 10000) {SESSIONS}")).await;
    db.pending(3).await;
    relay.process.thaw();
    let report = relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!((&report["dispatched"], &report["drained"]), (&json!(3), &json!(true)));
    let output = relay.process.output();
    assert!(!output.contains("WARN") && !output.contains("ERROR"), "{output}");
}

/// Starts a function while the database is unreachable. Its first run must report that, and the
/// next must succeed once the port is open.
async fn assert_recovers_after_cold_start(port: UnreachablePort) {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let url = port.url(&db.url_as("outbox_relay").await);
    let relay = relay(&url, &endpoint, &[("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "3")]).await;
    db.pending(3).await;

    let error = relay.invoke(&json!({}), Duration::from_secs(10)).await.unwrap_err();
    assert_eq!(error["errorType"], "database_unreachable");
    let text = error["errorMessage"].as_str().unwrap();
    assert!(text.contains(&port.address()) && text.contains("check"), "{text}");
    assert!(!format!("{text}{}", relay.process.output()).contains("secret"), "{text}");

    port.opens_to(&db.url());
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 3);
}

#[tokio::test]
async fn a_cold_start_while_the_database_is_down_fails_the_run_and_not_the_function() {
    assert_recovers_after_cold_start(UnreachablePort::refuses()).await;
}

#[tokio::test]
async fn a_cold_start_while_the_database_is_silent_fails_the_run_and_not_the_function() {
    assert_recovers_after_cold_start(UnreachablePort::is_silent()).await;
}

#[tokio::test]
async fn a_run_fails_at_the_connection_limit_and_the_next_one_recovers() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let url = db.url_as("outbox_relay").await;
    let login = Url::parse(&url).unwrap().username().to_owned();
    db.run(&format!("ALTER ROLE {login} CONNECTION LIMIT 0")).await;
    let relay = relay(&url, &endpoint, &[]).await;
    db.pending(3).await;

    let error = relay.invoke(&json!({}), Duration::from_secs(10)).await.unwrap_err();
    assert_eq!(error["errorType"], "database_busy");
    assert!(error["errorMessage"].as_str().unwrap().contains("53300"), "{error}");
    assert_eq!(db.count("pending").await, 3);
    db.run(&format!("ALTER ROLE {login} CONNECTION LIMIT -1")).await;
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 3);
}

const LINGERS: [(&str, &str); 1] = [("OUTBOX_LINGER_SECONDS", "100")];
const RETRIED: &str = "claiming failed and is tried again";

/// The database is away as the run starts, and later for more tries than other runs make.
#[tokio::test]
async fn a_lingering_function_sends_again_when_the_database_returns() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let mut url = Url::parse(&db.url()).unwrap();
    let proxy = Proxy::to(format!("127.0.0.1:{}", url.port().unwrap())).await;
    url.set_port(Some(proxy.port)).unwrap();
    proxy.way(Way::Closed);
    let relay = relay(url.as_str(), &endpoint, &LINGERS).await;

    let outages = async {
        let n_retries = || relay.process.output().matches(RETRIED).count();
        for (n_sent, n_tries) in [(1, 2), (2, 7)] {
            let enough = n_retries() + n_tries;
            eventually("the retries", async || (n_retries() >= enough).then_some(())).await;
            db.pending(1).await;
            proxy.way(Way::Open);
            let sent = async || (db.count("dispatched").await == n_sent).then_some(());
            eventually("the message to be sent", sent).await;
            proxy.way(Way::Closed);
            proxy.cut();
        }
    };
    let event = json!({});
    tokio::select! {
        ended = relay.invoke(&event, 2 * MINUTE) => panic!("the run ended: {ended:?}"),
        () = outages => {}
    }
}

#[tokio::test]
async fn a_lingering_function_does_not_retry_a_wrong_password_database_or_schema() {
    let (db, endpoint) = (Database::empty().await, Endpoint::start());
    for (url, code) in [
        (with_password(&db.url(), PASSWORD), "database_sign_in"),
        (db.url().replace(db.name(), "misspelt"), "database_sign_in"),
        (db.url(), "schema_version"),
    ] {
        let relay = relay(&url, &endpoint, &LINGERS).await;
        let error = relay.invoke(&json!({}), 2 * MINUTE).await.unwrap_err();
        assert_eq!(error["errorType"], code);
        assert!(!relay.process.output().contains(RETRIED), "{code}");
    }
}
