//! The note about relays whose settings differ.

use outbox_store::statement::BEGIN_GUARDED;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function, Process, eventually};
use serde_json::json;
use tokio::process::Command;

use super::status;
use crate::cli::command;
use crate::database::statement;
use crate::function::sources::{QUERY, for_sources, tenants};
use crate::function::{MINUTE, set_up};
use crate::operations::console::query;

/// The note's text. It must leave the outbox healthy.
async fn note(db: &Database) -> Option<String> {
    let (status, problems) = status(db).await;
    assert!(problems.is_empty(), "{status}");
    let notes = status["notes"].as_array().unwrap();
    let note = notes.iter().find(|it| it["code"] == "relays_differ")?;
    Some(note["text"].as_str().unwrap().to_owned())
}

/// Records an idle run. An older release records no digest.
async fn record(db: &Database, run_by: &str, digest: Option<&str>) {
    let mut report = json!({"claimed": 0, "dead": 0, "oldest_due_seconds": 0});
    if let Some(digest) = digest {
        report["settings"] = json!(digest);
    }
    db.run(&format!("SELECT outbox.record_run('relay', '{run_by}', 5, NULL, '{report}')")).await;
}

async fn seconds_pass(db: &Database, seconds: u32) {
    db.run(&format!(
        "UPDATE outbox.run SET started_at = started_at - ago, ended_at = ended_at - ago
         FROM make_interval(secs => {seconds}) AS ago"
    ))
    .await;
}

async fn run_function(command: Command) {
    Function::start(command).await.invoke(&json!({}), MINUTE).await.unwrap();
}

/// Starts a service, and waits until it has recorded a run in that schema.
async fn start_service(db: &Database, schema: &str, host: &str, mut command: Command) -> Process {
    command.arg("relay").env("HOSTNAME", host);
    let service = Process::start(command);
    let has_run = format!("SELECT EXISTS (SELECT FROM {schema}.run WHERE run_by LIKE '{host}/%')");
    eventually("its first run", async || db.value::<bool>(&has_run).await.then_some(())).await;
    service
}

#[tokio::test]
async fn a_function_and_a_service_agree_until_a_replica_has_another_queue() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let mut function = set_up("relay", &db.url_as("outbox_relay").await, &endpoint);
    function.env("OUTBOX_PROBE_QUEUE_URL", endpoint.queue_url("probe"));
    run_function(function).await;
    let url = endpoint.queue_url("orders.fifo");
    let account = url.rsplit('/').nth(1).unwrap();
    let to = |queue: &str| {
        let arn = format!("arn:aws:sqs:us-east-1:{account}:{queue}");
        let mut service = set_up("outbox", &db.url(), &endpoint);
        service.env("OUTBOX_DESTINATIONS", json!({ "orders": arn }).to_string());
        service
    };
    let _same = start_service(&db, "outbox", "same", to("orders.fifo")).await;
    assert_eq!(note(&db).await, None);

    let _stale = start_service(&db, "outbox", "stale", to("old.fifo")).await;
    let text = note(&db).await.unwrap();
    let activity = query(&db.store(), json!({"command": "activity"})).await;
    for run in &activity["runs"].as_array().unwrap()[..2] {
        let [run_by, digest] = ["run_by", "settings"].map(|key| run[key].as_str().unwrap());
        assert!(text.contains(&format!("{run_by} has {digest}")), "{text}");
    }
}

#[tokio::test]
async fn a_local_relay_that_only_has_another_endpoint_is_named() {
    let (db, endpoint, emulator) = (Database::fresh().await, Endpoint::start(), Endpoint::start());
    run_function(set_up("relay", &db.url(), &endpoint)).await;
    for (name, url, differs) in [
        ("AWS_ENDPOINT_URL_SQS", endpoint.url(), false),
        ("AWS_ENDPOINT_URL_SNS", emulator.url(), false),
        ("AWS_ENDPOINT_URL_SQS", emulator.url(), true),
        ("AWS_ENDPOINT_URL", emulator.url(), true),
    ] {
        db.run("DELETE FROM outbox.run WHERE run_by LIKE 'laptop/%'").await;
        let mut laptop = set_up("outbox", &db.url(), &endpoint);
        laptop.args(["relay", "--until-drained"]).env("HOSTNAME", "laptop").env(name, url);
        assert_eq!(Process::start(laptop).ended().await.code, Some(0));
        let text = note(&db).await;
        assert_eq!(text.map(|it| it.contains("laptop/")), differs.then_some(true), "{name}={url}");
    }
}

#[tokio::test]
async fn the_note_ends_three_minutes_after_the_old_relays_last_run() {
    let db = Database::fresh().await;
    record(&db, "old/1", Some("aaaaaaaa")).await;
    seconds_pass(&db, 120).await;
    record(&db, "new/1", Some("bbbbbbbb")).await;
    let text = note(&db).await.unwrap();
    assert!(text.ends_with("old/1 has aaaaaaaa, new/1 has bbbbbbbb"), "{text}");
    seconds_pass(&db, 60).await;
    assert_eq!(note(&db).await, None);
}

#[tokio::test]
async fn a_reload_an_older_release_and_a_rollback_cause_no_note() {
    let db = Database::fresh().await;
    for (run_by, digest) in [
        ("pod/1", Some("aaaaaaaa")),
        ("pod/1", Some("bbbbbbbb")),
        ("pod/1", Some("aaaaaaaa")),
        ("older/1", None),
        ("pod/1", None),
        ("other/1", Some("cccccccc")),
    ] {
        record(&db, run_by, digest).await;
        assert_eq!(note(&db).await, None, "{run_by} {digest:?}");
    }
}

#[tokio::test]
async fn the_status_of_all_sources_has_one_line_for_relays_that_differ() {
    let (db, endpoint) = (tenants(&["acme", "globex"]).await, Endpoint::start());
    let lines = async || {
        let mut status = command(&db.url(), &["status"]);
        status.env("OUTBOX_SOURCES", QUERY);
        let ended = Process::start(status).ended().await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
        ended.stdout
    };
    run_function(for_sources("relay", &db.url(), &endpoint, None)).await;
    let mut for_acme = for_sources("outbox", &db.url(), &endpoint, None);
    for_acme.env("OUTBOX_SOURCE", "acme");
    let _for_acme = start_service(&db, "acme", "own", for_acme).await;
    assert!(!lines().await.contains("note"));

    let mut stale = for_sources("relay", &db.url(), &endpoint, None);
    let destinations = json!({ "orders": endpoint.topic_arn("old-{source}.fifo") });
    stale.env("OUTBOX_DESTINATIONS", destinations.to_string());
    stale.env("AWS_LAMBDA_FUNCTION_NAME", "stale-relay");
    stale.env("AWS_LAMBDA_LOG_STREAM_NAME", "stale");
    run_function(stale).await;
    let text = lines().await;
    assert!(
        text.starts_with("note: relays have different settings in 2 sources: acme, globex;"),
        "{text}"
    );
}

#[tokio::test]
async fn the_comparison_reads_no_more_pages_of_ten_times_as_many_runs() {
    let db = Database::fresh().await;
    let session = db.connect().await;
    statement::prepare(&session, "relay_settings").await;
    let counter = "SELECT pg_stat_get_xact_blocks_fetched('outbox.run'::regclass)";
    let n_fetched = async || session.query_one(counter, &[]).await.unwrap().get::<_, i64>(0);

    let mut pages = Vec::new();
    for n_runs in [5_000, 45_000] {
        db.run(&format!(
            r#"INSERT INTO outbox.run (function, run_by, started_at, ended_at, report)
               SELECT 'relay', 'r/' || i, now(), clock_timestamp(), '{{"settings": "aaaaaaaa"}}'
               FROM generate_series(1, {n_runs}) AS i"#
        ))
        .await;
        session.batch_execute(BEGIN_GUARDED).await.unwrap();
        let before = n_fetched().await;
        assert_eq!(statement::execute(&session, "relay_settings", "").await.len(), 1);
        pages.push(n_fetched().await - before);
        session.batch_execute("ROLLBACK").await.unwrap();
    }
    assert!(pages[0] > 0 && pages[1] <= pages[0] + 10, "{pages:?}");
}
