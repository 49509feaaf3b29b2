//! Database connections: errors come quickly, name their cause and contain no secret. Broken
//! connections are replaced.

use std::time::{Duration, Instant};

use outbox_runtime::{Error, Program, Settings, connect, explain, pool};
use outbox_tests::server::free_port;
use outbox_tests::{Database, eventually};
use tokio::net::TcpListener;
use tokio_postgres::NoTls;
use url::Url;

use outbox_tests::proxy::Proxy;

mod addresses;
mod impostor;
mod like_psql;
mod logged;
mod passwords;
pub(crate) mod server;
mod standby;
mod tls;

/// The password of connections that should fail. It must not appear in any error or log.
const PASSWORD: &str = "kEeP-tHiS-tO-yOuRsElF";

const MODE: &str = "OUTBOX_DATABASE_SSLMODE";
const CA_FILE: &str = "OUTBOX_DATABASE_CA_FILE";

/// The sessions that the code under test has opened.
const SESSIONS: &str = "FROM pg_stat_activity
    WHERE datname = current_database() AND application_name = 'outbox-purge'";

/// Database settings from a URL and extra environment variables.
fn database(url: &str, more: &[(&str, &str)]) -> outbox_runtime::Database {
    let vars = [("OUTBOX_DATABASE_URL", url)].into_iter().chain(more.iter().copied());
    Settings::from_vars(Program::Purge, vars).unwrap().database
}

/// Returns the connection error. Asserts that it comes quickly, is the same with and without a
/// pool, and doesn't reveal the password.
async fn failure(url: &str, more: &[(&str, &str)]) -> Error {
    logged::start();
    let database = database(url, more);
    let pool = pool(&database).unwrap();
    let started = Instant::now();
    let (alone, pooled) = tokio::join!(connect(&database), pool.get());
    assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
    let (alone, pooled) = (alone.unwrap_err(), pooled.unwrap_err());
    // The error of an expired certificate ends with the current second, which may differ between
    // the two.
    let timeless =
        |error: &Error| format!("{error:?}").split("verification time").take(1).collect::<String>();
    assert_eq!(explain(&database, &pooled).as_ref().map(timeless), Some(timeless(&alone)));

    let shown = format!("{alone} {alone:?} {pooled} {pooled:?} {pool:?} {database:?}");
    assert!(!(shown + &logged::text()).contains(PASSWORD), "{alone}");
    alone
}

/// The URL with another password.
fn with_password(url: &str, password: &str) -> String {
    let mut url = Url::parse(url).unwrap();
    url.set_password(Some(password)).unwrap();
    url.into()
}

#[tokio::test]
async fn a_wrong_password_is_reported_with_its_sqlstate_and_advice() {
    let db = Database::empty().await;
    let error = failure(&with_password(&db.url(), PASSWORD), &[]).await;
    assert_eq!(error.code(), "database_sign_in");
    let text = error.to_string();
    assert!(text.contains("28P01") && text.contains("check the user and the password"), "{text}");
}

#[tokio::test]
async fn the_error_for_a_missing_password_names_the_setting() {
    let db = Database::empty().await;
    let mut url = Url::parse(&db.url()).unwrap();
    url.set_password(None).unwrap();
    let error = failure(url.as_str(), &[]).await;
    assert_eq!(error.code(), "database_sign_in");
    assert!(error.to_string().contains("set OUTBOX_DATABASE_PASSWORD"), "{error}");
}

#[tokio::test]
async fn the_error_for_an_unknown_database_names_it() {
    let db = Database::empty().await;
    let mut url = Url::parse(&db.url()).unwrap();
    url.set_path("nowhere");
    let error = failure(url.as_str(), &[]).await;
    assert_eq!(error.code(), "database_sign_in");
    let text = error.to_string();
    assert!(text.contains("\"nowhere\"") && text.contains("3D000"), "{text}");
}

#[tokio::test]
async fn reaching_the_connection_limit_is_a_transient_error() {
    let db = Database::empty().await;
    let url = db.url_as("pg_monitor").await;
    let login = Url::parse(&url).unwrap().username().to_owned();
    db.run(&format!("ALTER ROLE {login} PASSWORD '{PASSWORD}' CONNECTION LIMIT 0")).await;
    let error = failure(&with_password(&url, PASSWORD), &[]).await;
    assert_eq!(error.code(), "database_busy");
    assert!(error.is_transient() && error.to_string().contains("53300"), "{error}");
    db.run(&format!("DROP ROLE {login}")).await;
}

#[tokio::test]
async fn the_error_for_a_closed_port_says_that_nothing_listens_there() {
    let address = format!("127.0.0.1:{}", free_port().await);
    let error = failure(&format!("postgres://u:{PASSWORD}@{address}/shop"), &[]).await;
    assert_eq!(error.code(), "database_unreachable");
    let text = error.to_string();
    assert!(text.contains(&address) && text.contains("nothing listens there"), "{text}");
}

#[tokio::test]
async fn an_address_that_never_answers_fails_within_the_connect_timeout() {
    // The kernel completes the TCP handshake, but nothing responds.
    let one = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let two = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hosts = format!("{},{}", one.local_addr().unwrap(), two.local_addr().unwrap());
    let url = format!("postgres://u:{PASSWORD}@{hosts}/shop");
    let (plain, tls) = ([(MODE, "disable")], [(MODE, "verify-full")]);
    let (plain, tls) = tokio::join!(failure(&url, &plain), failure(&url, &tls));
    for error in [plain, tls] {
        assert_eq!(error.code(), "database_unreachable");
        let text = error.to_string();
        assert!(text.contains(&hosts) && text.contains("no answer within 5 s"), "{text}");
        assert!(text.contains("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS"), "{text}");
    }
}

/// A server may close idle connections while the function is frozen.
#[tokio::test]
async fn a_connection_closed_by_the_server_is_replaced_without_an_error_or_a_warning() {
    logged::start();
    let db = Database::empty().await;
    let pool = pool(&database(&db.url(), &[])).unwrap();
    pool.get().await.unwrap().query_one("SELECT 1", &[]).await.unwrap();
    end_sessions_during_a_freeze(&db);
    pool.get().await.unwrap().query_one("SELECT 1", &[]).await.unwrap();
    assert_eq!(pool.status().size, 1);
    let logged = logged::text();
    assert!(!logged.contains("WARN") && !logged.contains("ERROR"), "{logged}");
}

#[tokio::test]
async fn a_connection_removed_from_the_pool_is_closed_cleanly() {
    let db = Database::empty().await;
    let pool = pool(&database(&db.url(), &[])).unwrap();
    pool.get().await.unwrap().query_one("SELECT 1", &[]).await.unwrap();
    pool.retain(|_, _| false);
    db.sessions_end().await;
    let lost = "SELECT sessions_abandoned FROM pg_stat_database WHERE datname = current_database()";
    assert_eq!(db.value::<i64>(lost).await, 0);
}

/// Ends the pool's sessions from another thread. This thread blocks meanwhile, like a frozen
/// function, so the pool can't notice.
fn end_sessions_during_a_freeze(db: &Database) {
    let server = db.config();
    let ending = async move {
        let (client, connection) = server.connect(NoTls).await.unwrap();
        tokio::spawn(connection);
        let sql = format!("SELECT pg_terminate_backend(pid, 5000) {SESSIONS}");
        assert!(client.query_one(&sql, &[]).await.unwrap().get::<_, bool>(0));
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    std::thread::spawn(move || runtime.block_on(ending)).join().unwrap();
}

/// Simulates a firewall that forgets idle connections and drops their packets.
#[tokio::test]
async fn a_connection_that_went_silent_is_replaced_within_seconds() {
    let db = Database::empty().await;
    let mut url = Url::parse(&db.url()).unwrap();
    let server = format!("{}:{}", url.host().unwrap(), url.port().unwrap_or(5432));
    let proxy = Proxy::to(server).await;
    url.set_host(Some("127.0.0.1")).unwrap();
    url.set_port(Some(proxy.port)).unwrap();

    let pool = pool(&database(url.as_str(), &[])).unwrap();
    pool.get().await.unwrap().query_one("SELECT 1", &[]).await.unwrap();
    proxy.silence();
    let started = Instant::now();
    pool.get().await.unwrap().query_one("SELECT 1", &[]).await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
}

/// Below the level WARN, the driver logs whole statements, which may contain payloads.
#[tokio::test]
async fn the_trace_level_does_not_enable_the_drivers_logs() {
    logged::start();
    let db = Database::empty().await;
    let client = connect(&database(&db.url(), &[])).await.unwrap();
    client.batch_execute("DO $$ BEGIN RAISE NOTICE 'of-a-payload'; END $$").await.unwrap();
    client.execute("SELECT 'of-a-payload'", &[]).await.unwrap();
    db.run(&format!("SELECT pg_terminate_backend(pid) {SESSIONS}")).await;
    let lost = || async { logged::text().contains("database connection lost").then_some(()) };
    eventually("the loss of the connection in the logs", lost).await;
    let logged = logged::text();
    assert!(!logged.contains("of-a-payload") && !logged.contains("tokio_postgres"), "{logged}");
}

#[tokio::test]
async fn a_program_holds_two_connections_at_most() {
    let db = Database::empty().await;
    let database = database(&db.url(), &[]);
    let pool = pool(&database).unwrap();
    let _held = (pool.get().await.unwrap(), pool.get().await.unwrap());
    let error = explain(&database, &pool.get().await.unwrap_err()).unwrap();
    assert_eq!(error.code(), "database_busy");
    assert!(error.to_string().contains("in use"), "{error}");
}

/// Gateways refuse with codes of their own. Postgres does so for a bad startup option.
#[tokio::test]
async fn a_refusal_with_an_unknown_code_shows_the_servers_reason() {
    let db = Database::empty().await;
    let url = format!("{}?options=-c%20work_mem%3D1parsec", db.url());
    let explained = failure(&url, &[]).await.to_string();
    assert!(explained.contains("1parsec") && explained.contains("Valid units"), "{explained}");
    let of_store = db.store_as(&url).is_idle().await.unwrap_err().to_string();
    assert!(of_store.contains("1parsec"), "{of_store}");
}

#[tokio::test]
async fn with_target_session_attrs_read_write_the_error_says_that_the_database_is_read_only() {
    let db = Database::empty().await;
    db.run(&format!("ALTER DATABASE {} SET default_transaction_read_only = on", db.name())).await;
    let url = format!("{}?target_session_attrs=read-write", db.url());
    assert!(failure(&url, &[]).await.to_string().contains("read-only"));
    assert!(db.store_as(&url).is_idle().await.unwrap_err().is_read_only());
}
