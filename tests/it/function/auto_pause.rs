//! A database that pauses when idle: no function keeps it awake, and the first run after a pause
//! waits for it.

use outbox_runtime::{Program, Settings, connect, pool};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, eventually};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::Client;

use super::unreachable_port::UnreachablePort;
use super::{MINUTE, PASSWORD, SESSIONS, relay, with_password};
use crate::database::pooler::PgBouncer;

const IDLE: (&str, &str) = ("OUTBOX_DATABASE_IDLE_SECONDS", "2");
const DEBUG: (&str, &str) = ("OUTBOX_LOG_LEVEL", "debug");
const WAITING: &str = "waiting for the database to resume";

fn pausing(url: &str) -> outbox_runtime::Database {
    let vars = [("OUTBOX_DATABASE_URL", url), (IDLE.0, "600")];
    Settings::from_vars(Program::Admin, vars).unwrap().database
}

async fn show(client: &Client, setting: &str) -> String {
    client.query_typed(&format!("SHOW {setting}"), &[]).await.unwrap()[0].get(0)
}

/// Accepts the next connection and reads its startup message.
async fn accept(port: &UnreachablePort) -> TcpStream {
    let UnreachablePort::Silent(listener) = port else { panic!("nothing listens") };
    let accepted = tokio::time::timeout(MINUTE, listener.accept()).await;
    let (mut stream, _) = accepted.expect("another attempt to connect").unwrap();
    let mut startup = vec![0; stream.read_u32().await.unwrap() as usize - 4];
    stream.read_exact(&mut startup).await.unwrap();
    stream
}

#[tokio::test]
async fn a_frozen_function_loses_its_connections_and_its_next_run_succeeds() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let relay = relay(&db.url_as("outbox_relay").await, &endpoint, &[IDLE]).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    relay.process.freeze();
    let are_gone = format!("SELECT count(*) = 0 {SESSIONS}");
    eventually("no sessions", async || db.value::<bool>(&are_gone).await.then_some(())).await;

    db.pending(3).await;
    relay.process.thaw();
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 3);
    let output = relay.process.output();
    assert!(!output.contains("WARN") && !output.contains("ERROR"), "{output}");
}

/// A connection outside a pool must not time out, because nothing would reopen it. `outbox enqueue`
/// uses one while it waits for input.
#[tokio::test]
async fn the_idle_timeout_keeps_the_urls_options_and_applies_only_to_pools() {
    let db = Database::fresh().await;
    let database = pausing(&format!("{}?options=-c%20work_mem%3D7MB", db.url()));
    let pooled = pool(&database).unwrap().get().await.unwrap();
    assert_eq!(show(&pooled, "idle_session_timeout").await, "10min");
    assert_eq!(show(&pooled, "work_mem").await, "7MB");
    assert_eq!(show(&connect(&database).await.unwrap(), "idle_session_timeout").await, "0");
}

#[tokio::test]
async fn a_pooler_still_works_and_its_sessions_get_no_idle_timeout() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    let pgbouncer = PgBouncer::start(&[&url]).await;
    let pool = pool(&pausing(&pgbouncer.url(&url))).unwrap();
    for client in [pool.get().await.unwrap(), pool.get().await.unwrap()] {
        assert_eq!(show(&client, "idle_session_timeout").await, "0");
    }
}

#[tokio::test]
async fn a_run_retries_refused_and_dropped_connections_until_the_database_has_resumed() {
    let (db, endpoint, port) =
        (Database::fresh().await, Endpoint::start(), UnreachablePort::refuses());
    let relay = relay(&port.url(&db.url()), &endpoint, &[IDLE, DEBUG]).await;
    db.pending(3).await;
    let resume = async {
        eventually("a refused attempt", async || relay.process.logged(WAITING)).await;
        let UnreachablePort::Refuses(socket) = port else { panic!("it listens already") };
        let port = UnreachablePort::Silent(socket.listen(16).unwrap());
        drop(accept(&port).await);
        let starting = b"E\0\0\0\x20SFATAL\0C57P03\0Mstarting up\0\0";
        accept(&port).await.write_all(starting).await.unwrap();
        port.opens_to(&db.url());
    };
    let event = json!({});
    let (report, ()) = tokio::join!(relay.invoke(&event, MINUTE), resume);
    assert_eq!(report.unwrap()["dispatched"], 3);
}

#[tokio::test]
async fn a_database_that_never_resumes_fails_the_run_at_the_connect_timeout() {
    let (endpoint, port) = (Endpoint::start(), UnreachablePort::refuses());
    let limit = ("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "1");
    let relay = relay(&port.url("postgres://relay@db/shop"), &endpoint, &[IDLE, limit]).await;
    let error = relay.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert_eq!(error["errorType"], "database_unreachable");
}

#[tokio::test]
async fn a_wrong_password_is_not_retried() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let relay = relay(&with_password(&db.url(), PASSWORD), &endpoint, &[IDLE, DEBUG]).await;
    let error = relay.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert_eq!(error["errorType"], "database_sign_in");
    assert_eq!(relay.process.logged(WAITING), None);
}
