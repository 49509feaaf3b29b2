//! The programs behind a transaction pooler, where other clients use a session between any two
//! transactions.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future;
use outbox::RunPolicy;
use outbox_engine::Relay;
use outbox_publish::AwsPublisher;
use outbox_runtime::{Asked, Credentials, Login, Program, Settings, explain, pool, pool_with};
use outbox_store::statement::BEGIN_GUARDED;
use outbox_store::{Schema, Store};
use outbox_tests::endpoint::{Answer, Endpoint, Received};
use outbox_tests::{Database, destinations, program, queue_at};
use tokio::process::Command;
use tokio_postgres::NoTls;
use tokio_util::sync::CancellationToken;
use url::Url;

pub(crate) use pgbouncer::PgBouncer;

mod pgbouncer;
mod prepared;

/// A relay with the same connection pool as the programs.
fn relay(url: &str, endpoint: &Endpoint) -> Relay<AwsPublisher> {
    let settings = Settings::from_vars(Program::Purge, [("OUTBOX_DATABASE_URL", url)]).unwrap();
    let store = Store::new(pool(&settings.database).unwrap(), Schema::default());
    let publisher = AwsPublisher::new(&endpoint.sdk_config());
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    // The entry that fails may be the same message each time.
    let policy = RunPolicy { batch_size: 20, max_attempts: 100, ..RunPolicy::default() };
    Relay::new(store, publisher, to, policy, "test".to_owned())
}

/// Simulates a relay whose machine dies before it sends COMMIT.
#[tokio::test]
async fn a_relay_that_vanishes_before_its_commit_frees_its_rows() {
    let db = Database::fresh().await;
    db.pending(1).await;
    let url = db.url_as("outbox_relay").await;
    let pgbouncer = PgBouncer::start(&[&url]).await;
    let limit = "idle_in_transaction_session_timeout = '20s'";
    assert!(BEGIN_GUARDED.contains(limit));
    let (vanished, connection) =
        tokio_postgres::connect(&pgbouncer.url(&url), NoTls).await.unwrap();
    tokio::spawn(connection);
    let begin = BEGIN_GUARDED.replace(limit, "idle_in_transaction_session_timeout = '200ms'");
    let lock = "SELECT FROM outbox.message WHERE id = 1 FOR UPDATE";
    vanished.batch_execute(&format!("{begin}; {lock}")).await.unwrap();
    db.run(&format!("SET lock_timeout = '15s'; {lock}")).await;
}

/// Four relays with two connections each share two server connections for 52 runs. Any leftover
/// session state, such as a prepared statement's name, would collide.
#[tokio::test]
async fn relays_share_a_transaction_pooler_and_publish_everything_once() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    let pgbouncer = PgBouncer::start(&[&url]).await;
    four_relays_publish_everything_once(&db, &pgbouncer.url(&url)).await;
}

/// The pooler has room for so few statements that it keeps closing them.
#[tokio::test]
async fn relays_share_a_pooler_that_tracks_statements_and_publish_everything_once() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    let pgbouncer = PgBouncer::start_tracking(&[&url], "max_prepared_statements = 3").await;
    four_relays_publish_everything_once(&db, &pgbouncer.url(&url)).await;
}

async fn four_relays_publish_everything_once(db: &Database, url: &str) {
    let endpoint = Endpoint::start();
    let relays: Vec<_> = (0..4).map(|_| relay(url, &endpoint)).collect();
    let stop = CancellationToken::new();
    let mut n_dispatched = 0;
    for n in 1..=13 {
        // Add failures, so that retries go through the pooler too. The last pass sends what is
        // left.
        if n < 13 {
            endpoint.answer_next([Answer::fail(["0"], "InternalError")]);
            let group = format!("CASE WHEN i % 3 = 0 THEN 'g' || i % {n} END");
            db.insert(100, "'orders'", &group).await;
        }
        let runs = relays.iter().map(|relay| relay.run(None, &stop));
        for report in future::join_all(runs).await {
            n_dispatched += report.unwrap().dispatched;
        }
        db.everything_is_due().await;
    }
    assert_eq!(n_dispatched, 1_200);
    assert_eq!(db.count("dispatched").await, 1_200);
    let accepted = endpoint.accepted();
    let distinct: BTreeSet<_> = accepted.iter().map(Received::message_id).collect();
    assert_eq!((accepted.len(), distinct.len()), (1_200, 1_200));
    let sessions = "SELECT count(*) FROM pg_stat_activity
                    WHERE datname = current_database() AND application_name = 'outbox-purge'";
    assert!((1..=2).contains(&db.value::<i64>(sessions).await));
}

/// A rotated secret: the cached password is outdated, and a renewal returns the valid one.
struct Rotated(String);

impl Credentials for Rotated {
    fn login(&self) -> Asked<'_, Login> {
        Box::pin(async { Ok(Login::new(&self.0, "as it was")) })
    }

    fn renewed<'a>(&'a self, _: &'a Login) -> Asked<'a, Option<Login>> {
        Box::pin(async { Ok(Some(Login::new(&self.0, "secret"))) })
    }
}

/// A pooler rejects a login with a different error than Postgres does.
#[tokio::test]
async fn a_login_rejected_by_a_pooler_is_handled_like_one_rejected_by_postgres() {
    let db = Database::empty().await;
    let url = db.url_as("pg_monitor").await;
    let pgbouncer = PgBouncer::start(&[&url]).await;
    let mut url = Url::parse(&pgbouncer.url(&url)).unwrap();
    url.set_password(Some("as it was")).unwrap();
    let settings = Settings::from_vars(Program::Purge, [("OUTBOX_DATABASE_URL", url.as_str())]);
    let database = settings.unwrap().database;
    let error = explain(&database, &pool(&database).unwrap().get().await.unwrap_err()).unwrap();
    assert_eq!(error.code(), "database_sign_in", "{error}");

    let rotated = Arc::new(Rotated(url.username().to_owned()));
    let pool = pool_with(&database, rotated).unwrap();
    pool.get().await.unwrap().query_typed("SELECT", &[]).await.unwrap();
}

/// Runs the CLI on this database URL.
async fn outbox(url: &str, arguments: &[&str]) -> std::process::Output {
    let mut command: Command = program("outbox");
    command.env("OUTBOX_DATABASE_URL", url).env("OUTBOX_RETENTION_HOURS", "168").args(arguments);
    command.output().await.unwrap()
}

/// Each command runs twice, so that it meets any session state that an earlier one left.
#[tokio::test]
async fn cli_commands_work_through_a_transaction_pooler() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let pgbouncer = PgBouncer::start(&[&url]).await;
    let url = pgbouncer.url(&url);
    for _ in 0..2 {
        let ids = db.pending(2).await;
        let dead =
            "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', attempts = 1";
        db.run(&format!("{dead} WHERE id = {}", ids[0])).await;
        for (arguments, code) in [
            (&["status"][..], 1), // The dead message makes it unhealthy.
            (&["pause", "orders", "--reason", "test"], 0),
            (&["redrive", "--destination", "orders", "--reason", "test", "--yes"], 0),
            (&["resume", "orders", "--reason", "test"], 0),
            (&["purge"], 0),
            (&["status", "--output", "json"], 0),
        ] {
            let output = outbox(&url, arguments).await;
            assert_eq!(output.status.code(), Some(code), "{arguments:?}: {output:?}");
        }
        assert_eq!(db.count("dead").await, 0);
    }
}

/// A migration holds a session lock, which the pooler would hand to another client.
#[tokio::test]
async fn a_migration_and_a_bench_refuse_to_go_through_a_transaction_pooler() {
    let db = Database::empty().await;
    let pgbouncer = PgBouncer::start(&[&db.url()]).await;
    for arguments in [&["migrate"][..], &["migrate", "--check"], &["bench", "--yes"]] {
        let output = outbox(&pgbouncer.url(&db.url()), arguments).await;
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(
            stderr.contains("transaction pooler") && stderr.contains("server's own address"),
            "{stderr}"
        );
    }
    assert!(!db.value::<bool>("SELECT to_regnamespace('outbox') IS NOT NULL").await);
    assert!(outbox(&db.url(), &["migrate"]).await.status.success());
}

#[tokio::test]
async fn a_migration_goes_through_a_pooler_on_request_but_only_in_session_mode() {
    let db = Database::empty().await;
    for (mode, code) in [("pool_mode = transaction", 2), ("pool_mode = session", 0)] {
        let pgbouncer = PgBouncer::start_with(&[&db.url()], mode).await;
        let url = pgbouncer.url(&db.url());
        let unasked = String::from_utf8(outbox(&url, &["migrate"]).await.stderr).unwrap();
        assert!(unasked.contains("OUTBOX_MIGRATION_SESSION_POOLER=true"), "{unasked}");

        for setting in ["OUTBOX_SESSION_POOLER", "OUTBOX_MIGRATION_SESSION_POOLER"] {
            let mut command = program("outbox");
            command.env("OUTBOX_DATABASE_URL", &url).env(setting, "true");
            let output = command.arg("migrate").output().await.unwrap();
            assert_eq!(output.status.code(), Some(code), "{mode}, {setting}: {output:?}");
        }
        let is_installed: bool = db.value("SELECT to_regnamespace('outbox') IS NOT NULL").await;
        assert_eq!(is_installed, code == 0);
    }
}
