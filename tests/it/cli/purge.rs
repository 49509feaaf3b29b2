//! Which retention and archive a purge uses. This file has the tests of a manual `outbox purge`.
//!
//! A *source* is one of many outboxes that a relay serves.

mod confirmation;
mod large_bodies;
mod replays;
mod unset;

use std::time::Duration;

use outbox_tests::endpoint::Answer;
use outbox_tests::{
    Bucket, Database, Ended, Function, Process, Queue, ScriptedS3, eventually, program,
};
use serde_json::{Value, json};
use tokio::process::Command;

use super::sentence;
use super::service::Service;
use super::sources::expect_exit;
use crate::function::sources::tenants;

const HOURS: &str = "OUTBOX_RETENTION_HOURS";
const ARCHIVE: &str = "OUTBOX_ARCHIVE";

async fn set_up(name: &str, db: &Database, settings: &[(&str, &str)]) -> Command {
    let mut command = program(name);
    command.env("OUTBOX_DATABASE_URL", db.url_as("outbox_admin").await);
    command.env("AWS_ENDPOINT_URL", Queue::endpoint_url()).envs(settings.iter().copied());
    command
}

async fn invoke(db: &Database, settings: &[(&str, &str)], event: Value) -> Result<Value, Value> {
    let purge = Function::start(set_up("purge", db, settings).await).await;
    purge.invoke(&event, Duration::from_mins(2)).await
}

async fn run_deployed_purge(db: &Database, settings: &[(&str, &str)]) {
    invoke(db, settings, json!({})).await.unwrap();
}

/// The message of a deployed purge that must be refused.
async fn refusal(db: &Database, settings: &[(&str, &str)]) -> String {
    let error = invoke(db, settings, json!({})).await.unwrap_err();
    assert_eq!(error["errorType"], "purge_settings", "{error}");
    error["errorMessage"].as_str().unwrap().to_owned()
}

/// A service whose relay is off.
async fn start_service(db: &Database, settings: &[(&str, &str)]) -> Service {
    let orders = r#"{"orders": "arn:aws:sqs:us-east-1:000000000000:o"}"#;
    let mut service = set_up("outbox", db, &[("OUTBOX_DESTINATIONS", orders)]).await;
    service.env("OUTBOX_PURGE_DATABASE_URL", db.url_as("outbox_admin").await);
    service.env("OUTBOX_ENABLED", "false").envs(settings.iter().copied());
    Service::start(service).await
}

async fn run_cli(db: &Database, args: &str, settings: &[(&str, &str)], code: i32) -> Ended {
    let mut command = set_up("outbox", db, settings).await;
    command.args(args.split(' '));
    expect_exit(command, code).await
}

/// Adds messages that were sent 100, 30 and 2 days ago.
async fn fill(db: &Database, schema: &str) {
    db.run(&format!(
        "INSERT INTO {schema}.message (destination, message_type, payload, dispatched_at)
         SELECT 'orders', 't', days::text, now() - days * interval '1 day' FROM unnest(ARRAY[100, 30, 2]) AS days"
    ))
    .await;
}

async fn left(db: &Database, schema: &str) -> String {
    db.value(&format!("SELECT string_agg(payload, ' ' ORDER BY id) FROM {schema}.message")).await
}

#[tokio::test]
async fn a_manual_purge_uses_the_deployed_purges_settings_and_never_overwrites_them() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    run_deployed_purge(&db, &[(HOURS, "2160"), (ARCHIVE, &bucket.archive_url())]).await;
    // The recorded settings survive both the deletion of the runs and a manual purge with other
    // settings.
    db.run("DELETE FROM outbox.run").await;
    run_cli(&db, "purge", &[(HOURS, "0"), (ARCHIVE, "off")], 0).await;
    fill(&db, "outbox").await;

    for args in ["purge --dry-run", "purge"] {
        let text = run_cli(&db, args, &[], 0).await.stdout;
        assert!(text.contains(" 1 message dispatched over 2160 h"), "{text}");
        assert!(text.contains(&bucket.archive_url()), "{text}");
    }
    assert_eq!(left(&db, "outbox").await, "30 2");
    run_cli(&db, "purge", &[(HOURS, "168")], 0).await;
    assert_eq!((left(&db, "outbox").await.as_str(), bucket.objects().await.len()), ("2", 2));
}

#[tokio::test]
async fn a_manual_purge_is_refused_while_the_deployed_settings_are_unknown() {
    let db = Database::fresh().await;
    fill(&db, "outbox").await;
    for args in ["purge --dry-run", "purge"] {
        assert!(sentence(&run_cli(&db, args, &[], 2).await).contains(HOURS));
    }
    // The stack is rolled back to a release that records no settings.
    run_deployed_purge(&db, &[(HOURS, "9000")]).await;
    db.run(r#"SELECT outbox.record_run('purge', 'old', 1, NULL, '{"archived": 5}')"#).await;
    assert!(sentence(&run_cli(&db, "purge", &[(HOURS, "0")], 2).await).contains(ARCHIVE));
    assert_eq!(left(&db, "outbox").await, "100 30 2");

    run_deployed_purge(&db, &[(HOURS, "168")]).await;
    assert_eq!(left(&db, "outbox").await, "2");
    assert!(run_cli(&db, "purge", &[], 0).await.stdout.contains("168 h"));
}

/// The SDK gives up after three tries.
#[tokio::test]
async fn a_manual_purge_shows_each_retry() {
    let (db, s3) = (Database::fresh().await, ScriptedS3::start());
    fill(&db, "outbox").await;
    s3.answer_next((0..6).map(|_| Answer::error(503, "SlowDown", "")));
    let settings =
        [(HOURS, "2160"), (ARCHIVE, "s3://archive/outbox"), ("AWS_ENDPOINT_URL_S3", s3.url())];
    let text = run_cli(&db, "purge", &settings, 0).await.output;
    let is_retry =
        |line: &&str| line.starts_with("outbox: retrying: ") && line.contains("SlowDown");
    assert_eq!(text.lines().filter(is_retry).count(), 2, "{text}");
    assert_eq!(left(&db, "outbox").await, "30 2");
}

/// After a source is renamed, a replay reads both its old and its new archive folder.
#[tokio::test]
async fn a_manual_purge_uses_the_recorded_settings_of_each_source() {
    let (db, bucket) = (tenants(&["acme", "globex"]).await, Bucket::create().await);
    let archive = bucket.archive_url();
    let before = ("OUTBOX_SOURCES", r#"[{"name": "acme", "schema": "acme"}]"#);
    fill(&db, "acme").await;
    run_deployed_purge(&db, &[before, (HOURS, "2160"), (ARCHIVE, &archive)]).await;

    let after = r#"[{"name": "apex", "schema": "acme"}, {"name": "globex", "schema": "globex"}]"#;
    let after = [("OUTBOX_SOURCES", after)];
    let replay = format!("--source apex replay --dry-run --type t --archive {archive}");
    assert!(run_cli(&db, &replay, &after, 0).await.stdout.contains("would replay 3 "));
    fill(&db, "acme").await;
    fill(&db, "globex").await;
    let text = run_cli(&db, "purge", &after, 1).await.output;
    assert!(text.contains("globex") && text.contains(HOURS), "{text}");
    run_cli(&db, "--source apex purge", &[after[0], (HOURS, "1000")], 0).await;
    assert_eq!([left(&db, "acme").await, left(&db, "globex").await], ["30 2 30 2", "100 30 2"]);
    assert!(bucket.objects().await.keys().any(|key| key.contains("/apex/dispatched/")));
    assert!(run_cli(&db, &replay, &after, 0).await.stdout.contains("would replay 6 "));
}

#[tokio::test]
async fn a_manual_purge_uses_the_same_folder_as_a_service_for_one_source() {
    let (db, bucket, queue) = tokio::join!(tenants(&["acme"]), Bucket::create(), Queue::standard());
    let sources = ("OUTBOX_SOURCES", r#"[{"name": "acme", "schema": "acme"}]"#);
    let mut service = set_up("outbox", &db, &[sources, (ARCHIVE, &bucket.archive_url())]).await;
    service.args(["relay", "--source", "acme"]).env("OUTBOX_DATABASE_URL", db.url());
    service.env("OUTBOX_PURGE_DATABASE_URL", db.url());
    service.env("OUTBOX_DESTINATIONS", json!({"orders": queue.url()}).to_string());
    let _service = Process::start(service);
    let has_purged = "SELECT EXISTS (SELECT FROM acme.run WHERE function = 'purge')";
    eventually("the first purge", async || db.value::<bool>(has_purged).await.then_some(())).await;

    fill(&db, "acme").await;
    run_cli(&db, "--source acme purge", &[sources], 0).await;
    let keys: Vec<_> = bucket.objects().await.into_keys().collect();
    let is_in_folder = |key: &String| key.starts_with("outbox/acme/dispatched/");
    assert!(keys.len() == 2 && keys.iter().all(is_in_folder), "{keys:?}");
}
