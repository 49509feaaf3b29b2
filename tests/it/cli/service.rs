//! `outbox relay --listen`: its metrics and health checks. `make check-examples ONLY=service` has a real
//! Prometheus scrape it.

use std::collections::BTreeSet;

use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, Process, eventually};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;
use url::Url;

use super::sentence;
use crate::function::set_up;
use crate::operations::redrive::{dead, expired};

mod purge;
mod reload;
mod sources;

/// A relay that listens on a free port.
pub(crate) struct Service {
    pub(crate) process: Process,
    address: String,
}

impl Service {
    pub(crate) async fn start(mut command: Command) -> Self {
        command.args(["relay", "--listen", "127.0.0.1:0"]).env("AWS_EC2_METADATA_DISABLED", "true");
        let process = Process::start(command);
        let listening = || async { process.logged("serving /metrics, /livez and /readyz") };
        let address =
            eventually("the listener", listening).await["address"].as_str().unwrap().into();
        Self { process, address }
    }

    /// Returns the status and the body.
    async fn request(&self, method: &str, path: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.address).await.unwrap();
        let request = format!("{method} {path} HTTP/1.1\r\nhost: relay\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
    }

    pub(crate) async fn status(&self, path: &str) -> u16 {
        self.request("GET", path).await.0
    }

    pub(crate) async fn metrics(&self) -> String {
        self.request("GET", "/metrics").await.1
    }

    async fn value(&self, series: &str) -> Option<f64> {
        let metrics = self.metrics().await;
        metrics.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    pub(crate) async fn reaches(&self, series: &str, expected: u32) {
        let is_there =
            || async { (self.value(series).await == Some(expected.into())).then_some(()) };
        eventually(&format!("{series} to be {expected}"), is_there).await;
    }

    pub(crate) async fn exceeds(&self, series: &str, limit: u32) {
        let is_above = || async { (self.value(series).await > Some(limit.into())).then_some(()) };
        eventually(&format!("{series} to exceed {limit}"), is_above).await;
    }

    pub(crate) async fn becomes_ready(&self) {
        let is_ready = || async { (self.status("/readyz").await == 200).then_some(()) };
        eventually("readiness", is_ready).await;
    }

    pub(crate) async fn logs(&self, message: &str) -> serde_json::Value {
        eventually(message, || async { self.process.logged(message) }).await
    }
}

/// `eventually` times out after half a run, so these values must appear during the first run.
#[tokio::test]
async fn the_counters_and_status_are_updated_during_the_first_run() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    endpoint.answer_next([Answer::fail(["2"], "InternalError")]);
    db.pending(6).await;
    db.set_payloads("''", "id = 6").await;
    let service =
        Service::start(set_up("outbox", &db.url_as("outbox_relay").await, &endpoint)).await;
    for (series, expected) in [
        ("outbox_published_messages_total", 5),
        ("outbox_retried_messages_total", 1),
        ("outbox_dead_messages_total", 1),
        ("outbox_claimed_messages_total", 7),
        (r#"outbox_sent_messages_total{destination="orders",outcome="accepted"}"#, 5),
        (r#"outbox_sent_messages_total{destination="orders",outcome="failed"}"#, 1),
        (r#"outbox_backlog_age_seconds{destination="orders"}"#, 0),
    ] {
        service.reaches(series, expected).await;
    }
    let (status, _) = super::answer(&db, &["status"]).await;
    let run_by = status["last_runs"]["relay"]["run_by"].as_str().unwrap();
    assert!(run_by.ends_with(&format!("/{}", service.process.id())), "{status}");
}

#[tokio::test]
async fn held_groups_open_breakers_and_expired_messages_show_while_the_relay_runs() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    endpoint.answer_always(|_| Answer::error(403, "AccessDenied", "not yours"));
    db.pending(60).await;
    db.insert(2, "'ledger'", "'account-7'").await;
    db.set_payloads("''", "id = 61").await;
    db.insert(3, "'codes'", "NULL").await;
    db.run("UPDATE outbox.message SET created_at = now() - interval '2 hours' WHERE id > 60").await;
    let destinations = json!({
        "orders": endpoint.queue_url("orders"),
        "ledger": { "target": endpoint.queue_url("ledger.fifo"), "on_dead": "hold" },
        "codes": { "target": endpoint.queue_url("codes"), "max_age": "1h" },
    });
    let mut command = set_up("outbox", &db.url(), &endpoint);
    command.env("OUTBOX_DESTINATIONS", destinations.to_string());
    let service = Service::start(command).await;
    service.reaches(r#"outbox_breaker_open{destination="orders"}"#, 1).await;
    service.reaches(r#"outbox_held_groups{destination="ledger"}"#, 1).await;
    service.reaches("outbox_expired_messages_total", 3).await;
    service.reaches("outbox_dead_messages_total", 4).await;
    let age = service.value(r#"outbox_backlog_age_seconds{destination="ledger"}"#).await;
    assert!(age >= Some(7_200.0), "{age:?}");
}

#[tokio::test]
async fn a_new_process_shows_the_dead_messages_that_wait() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let url = db.url_as("outbox_relay").await;
    expired(&db, 4, "orders").await;
    Service::start(set_up("outbox", &url, &endpoint)).await.reaches("outbox_dead_waiting", 0).await;
    dead(&db, 2, "orders", "too_large").await;
    dead(&db, 1, "not configured", "no_route").await;
    Service::start(set_up("outbox", &url, &endpoint)).await.reaches("outbox_dead_waiting", 3).await;
}

#[tokio::test]
async fn unknown_destinations_share_one_label_and_a_configured_name_is_escaped() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.insert(300, "'invented-' || i", "NULL").await;
    let mut command = set_up("outbox", &db.url(), &endpoint);
    let destinations = json!({ "a\"b\\c\nd": endpoint.queue_url("orders") });
    command.env("OUTBOX_DESTINATIONS", destinations.to_string());
    let service = Service::start(command).await;
    service.reaches("outbox_unknown_destinations", 300).await;
    let metrics = service.metrics().await;
    let ages = metrics.lines().filter_map(|line| line.strip_prefix("outbox_backlog_age_seconds"));
    let labels: BTreeSet<_> = ages.map(|line| line.split(' ').next().unwrap()).collect();
    assert_eq!(labels, [r#"{destination="(unknown)"}"#, r#"{destination="a\"b\\c\nd"}"#].into());
    assert!(!metrics.contains("invented"), "{metrics}");
}

/// `/readyz` fails until the relay first reaches the database, and still passes just after it loses
/// the connection.
#[tokio::test]
async fn without_its_database_a_relay_is_alive_counts_failures_and_omits_the_backlog_age() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let url = db.url_as("outbox_relay").await;
    let login = Url::parse(&url).unwrap().username().to_owned();
    let limit = |n: i32| format!("ALTER ROLE {login} CONNECTION LIMIT {n}");
    let age = r#"outbox_backlog_age_seconds{destination="orders"}"#;
    db.run(&limit(0)).await;
    let service = Service::start(set_up("outbox", &url, &endpoint)).await;
    service.logs("run failed, retrying").await;
    assert_eq!((service.status("/livez").await, service.status("/readyz").await), (200, 503));
    assert!(service.value("outbox_failed_runs_total").await >= Some(1.0));
    assert_eq!(service.value(age).await, None);

    db.run(&limit(-1)).await;
    service.becomes_ready().await;
    service.reaches(age, 0).await;

    db.run(&limit(0)).await;
    let disconnect =
        format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{login}'");
    let is_unknown = || async {
        db.run(&disconnect).await;
        service.value(age).await.is_none().then_some(())
    };
    eventually("the age to be unknown", is_unknown).await;
    assert_eq!(service.status("/readyz").await, 200);
}

#[tokio::test]
async fn a_disabled_relay_serves_http_despite_a_stalled_client_and_rejects_unknown_requests() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let mut command = set_up("outbox", &db.url(), &endpoint);
    command.env("OUTBOX_ENABLED", "false");
    let service = Service::start(command).await;
    let _silent = TcpStream::connect(&service.address).await.unwrap();
    let (status, body) = service.request("GET", "/readyz?verbose").await;
    assert!(status == 200 && body.starts_with("disabled"), "{status} {body}");
    assert_eq!(service.request("HEAD", "/metrics").await, (200, String::new()));
    assert_eq!(service.request("POST", "/metrics").await.0, 405);
    assert_eq!(service.status("/").await, 404);

    let mut second = set_up("outbox", &db.url(), &endpoint);
    second.args(["relay", "--listen", &service.address]);
    let ended = Process::start(second).ended().await;
    assert_eq!(ended.code, Some(2));
    assert!(sentence(&ended).contains(&service.address), "{}", ended.output);
    service.process.terminate();
    assert_eq!(service.process.ended().await.code, Some(0));
}
