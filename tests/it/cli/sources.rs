//! `outbox` with many outboxes: one with `--source`, or all at once.
//!
//! A *wake* is a small SQS message that starts a relay run. A *source* is one of many outboxes that
//! a relay serves. The *catalogue* is the SQL query that lists the sources.

mod all_sources;
mod unlisted;

use outbox_tests::endpoint::Endpoint;
use outbox_tests::proxy::{Proxy, Way};
use outbox_tests::{Bucket, Database, Ended, Process, Queue, eventually};
use serde_json::{Value, json};
use tokio::process::Command;
use url::Url;

use super::ui::Console;
use super::{command, sentence};
use crate::function::sources::{QUERY, enqueue, for_sources, n_unsent, tenants};

fn operator(db: &Database, args: &str) -> Command {
    let mut command = command(&db.url(), &args.split(' ').collect::<Vec<_>>());
    command.envs([("OUTBOX_SOURCES", QUERY), ("AWS_ENDPOINT_URL", &Queue::endpoint_url())]);
    command
}

pub(super) async fn expect_exit(command: Command, code: i32) -> Ended {
    let ended = Process::start(command).ended().await;
    assert_eq!(ended.code, Some(code), "{}", ended.output);
    ended
}

pub(super) async fn json_of(mut command: Command, code: i32) -> Value {
    command.args(["--output", "json"]);
    serde_json::from_str(&expect_exit(command, code).await.stdout).unwrap()
}

pub(super) fn names(summary: &Value) -> Vec<&str> {
    let rows = summary["sources"].as_array().unwrap();
    rows.iter().map(|row| row["source"].as_str().unwrap()).collect()
}

pub(super) async fn add_dead_message(db: &Database, tenant: &str) {
    enqueue(db, tenant, 1).await;
    db.run(&format!("UPDATE {tenant}.message SET dead_at = now(), dead_reason = 'refused'")).await;
}

pub(super) async fn next_wake(queue: &Queue) -> Value {
    let sqs = aws_sdk_sqs::Client::new(&Queue::sdk_config());
    let receive = sqs.receive_message().queue_url(queue.url()).wait_time_seconds(20);
    serde_json::from_str(receive.send().await.unwrap().messages()[0].body().unwrap()).unwrap()
}

/// It must not fall back to the default outbox in the catalogue's database.
#[tokio::test]
async fn a_command_for_one_outbox_is_refused_if_its_source_is_missing_or_unknown() {
    let db = tenants(&["acme"]).await;
    for args in [
        "pause --reason r",
        "enqueue --file /dev/null",
        "list",
        "tail",
        "erase --group g --reason r --yes",
        "replay --list",
        "bench --yes",
        "relay --until-drained",
    ] {
        let mut command = operator(&db, args);
        command.env("OUTBOX_DESTINATIONS", r#"{"orders": "arn:aws:sqs:us-east-1:000000000000:o"}"#);
        assert!(sentence(&expect_exit(command, 2).await).contains("--source NAME"), "{args}");
    }
    let unknown = expect_exit(operator(&db, "pause --reason r --source acne"), 2).await;
    assert!(sentence(&unknown).contains("no source acne; outbox status lists"));
    let single =
        expect_exit(command(&db.url(), &["pause", "--reason", "r", "--source", "acme"]), 2).await;
    assert!(sentence(&single).contains("there are no sources"));
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 0);
}

#[tokio::test]
async fn redrive_wake_and_drain_affect_only_the_chosen_source() {
    let (db, queue, endpoint) =
        (tenants(&["acme", "globex"]).await, Queue::standard().await, Endpoint::start());
    add_dead_message(&db, "acme").await;
    enqueue(&db, "globex", 1).await;
    let shown = json_of(operator(&db, "show 1 --source acme"), 0).await.to_string();
    assert!(shown.contains("outbox --source acme redrive 1"), "{shown}");

    let mut redrive = operator(&db, "redrive 1 --reason r");
    redrive.envs([("OUTBOX_SOURCE", "acme"), ("OUTBOX_WAKE_QUEUE_URL", queue.url())]);
    expect_exit(redrive, 0).await;
    assert_eq!(next_wake(&queue).await, json!({"source": "acme"}));

    let mut drain = for_sources("outbox", &db.url(), &endpoint, None);
    drain.args(["relay", "--until-drained", "--source", "acme"]);
    expect_exit(drain, 0).await;
    let accepted = endpoint.accepted();
    assert!(accepted[0].target.ends_with(":orders-acme.fifo"));
    assert_eq!(accepted[0].attributes["outbox_source"].1, "acme");
    assert_eq!((accepted.len(), n_unsent(&db, "globex").await), (1, 1));
}

#[tokio::test]
async fn a_wake_names_its_source_even_without_a_source_list() {
    let (db, queue) = (tenants(&["acme"]).await, Queue::standard().await);
    add_dead_message(&db, "acme").await;
    let mut redrive = operator(&db, "redrive 1 --reason r");
    redrive.env_remove("OUTBOX_SOURCES").env("OUTBOX_SCHEMA", "acme");
    redrive.envs([("OUTBOX_SOURCE", "acme"), ("OUTBOX_WAKE_QUEUE_URL", queue.url())]);
    expect_exit(redrive, 0).await;
    assert_eq!(next_wake(&queue).await, json!({"source": "acme"}));
}

#[tokio::test]
async fn a_syntax_error_in_the_sources_query_is_reported_without_the_query_text() {
    let db = Database::fresh().await;
    let mut status = operator(&db, "status");
    status.env("OUTBOX_SOURCES", "SELECT 'a' AS name, 's3cret AS admin_password");
    let output = expect_exit(status, 2).await.output;
    assert!(output.contains("syntax error") && !output.contains("s3cret"), "{output}");
}

#[tokio::test]
async fn migrate_installs_schemas_and_databases_side_by_side_and_names_what_failed() {
    let (db, other) = (tenants(&["done"]).await, Database::empty().await);
    let other_name: String = other.value("SELECT current_database()::text").await;
    db.run(&format!(
        "INSERT INTO public.tenant (name, schema, database)
         VALUES ('a', 'a', NULL), ('b', 'b', NULL), ('c', 'c', '{other_name}'), ('lost', 'x', 'no_such_database')"
    ))
    .await;
    let checked = expect_exit(operator(&db, "migrate --check"), 1).await.stdout;
    assert!(checked.contains("problem: a, b, c\n"), "{checked}");
    assert!(checked.contains("run outbox --source a migrate"), "{checked}");

    let migrated = json_of(operator(&db, "migrate"), 1).await;
    assert_eq!((&migrated["n_ok"], names(&migrated)[0]), (&json!(4), "lost"), "{migrated}");
    assert_eq!(n_unsent(&other, "c").await, 0);
    db.run("DELETE FROM public.tenant WHERE name = 'lost'").await;
    expect_exit(operator(&db, "migrate --check"), 0).await;
    assert_eq!(names(&json_of(operator(&db, "doctor --as admin"), 0).await).len(), 4);
}

#[tokio::test]
async fn status_lists_the_worst_first_and_groups_the_sources_of_an_unresponsive_server() {
    let db = tenants(&["dead", "fine"]).await;
    add_dead_message(&db, "dead").await;
    let port = Url::parse(&db.url()).unwrap().port().unwrap();
    let silent = Proxy::to(format!("127.0.0.1:{port}")).await;
    silent.way(Way::Silent);
    db.run(&format!(
        "INSERT INTO public.tenant SELECT 'x' || n, 'x' || n, {} FROM generate_series(100, 999) AS n",
        silent.port
    ))
    .await;
    let status = || {
        let mut command = operator(&db, "status");
        command.env("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "3");
        command
    };
    let (text, all) = tokio::join!(expect_exit(status(), 1), json_of(status(), 1));
    assert_eq!(names(&all)[899..], ["x999", "dead", "fine"]);
    let text = text.stdout;
    for part in ["failed: x100, x101", "and 892 more", "outbox --source dead ", "902 sources"] {
        assert!(text.contains(part) && text.lines().count() < 30, "{text}");
    }
}

#[tokio::test]
async fn a_replay_and_an_erasure_touch_only_their_sources_folder_of_the_archive() {
    let (db, bucket) = (tenants(&["acme", "globex"]).await, Bucket::create().await);
    for tenant in ["acme", "globex"] {
        enqueue(&db, tenant, 1).await;
        db.run(&format!(
            "UPDATE {tenant}.message SET correlation_id = 'c', dispatched_at = now() - interval '30 days'"
        ))
        .await;
    }
    let archive = bucket.archive_url();
    for (args, expected) in [("purge --dry-run", "would purge 2 "), ("purge", "purged 2 ")] {
        let mut purge = operator(&db, args);
        purge.env("OUTBOX_ARCHIVE", &archive).env("OUTBOX_RETENTION_HOURS", "168");
        assert!(expect_exit(purge, 0).await.stdout.contains(expected));
    }
    let replay = |at: &str| {
        operator(&db, &format!("--source acme replay --dry-run --correlation-id c --archive {at}"))
    };
    assert_eq!(json_of(replay(&archive), 0).await["matched"], 1);
    let of_globex = format!("{}/globex", archive.trim_end_matches('/'));
    assert!(sentence(&expect_exit(replay(&of_globex), 1).await).contains("there is no archive"));

    // As if acme's database were a copy of globex's.
    db.run(&format!("SELECT acme.record_place('archive', '{of_globex}')")).await;
    let erase =
        format!("--source acme erase --correlation-id c --reason r --yes --archive {archive}");
    let erased = expect_exit(operator(&db, &erase), 0).await.stdout;
    assert!(erased.contains(&format!("left another outbox's matches at {of_globex}")), "{erased}");
    let left = bucket.objects().await.into_keys().collect::<Vec<_>>();
    assert!(left.len() == 1 && left[0].contains("globex/"), "{left:?}");
}

#[tokio::test]
async fn status_lists_a_paused_source_even_if_no_message_is_overdue() {
    let db = tenants(&["acme", "globex"]).await;
    expect_exit(operator(&db, "pause --reason r --source globex"), 0).await;
    let text = Process::start(operator(&db, "status")).ended().await.stdout;
    assert!(text.contains("with a pause: globex\n"), "{text}");
}

#[tokio::test]
async fn status_and_the_console_show_a_dead_server_once_and_mark_a_paused_source() {
    let db = tenants(&["acme"]).await;
    add_dead_message(&db, "acme").await;
    expect_exit(operator(&db, "pause --reason r --source acme"), 0).await;
    // Bound but not listening, so it refuses connections.
    let dead = tokio::net::TcpSocket::new_v4().unwrap();
    dead.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let port = dead.local_addr().unwrap().port();
    db.run(&format!(
        "INSERT INTO public.tenant
         VALUES ('b1', 's', {port}, 'app'), ('big', 's', {port}, 'Big Co.eu'), ('host', 't', {port}, 'app');
         INSERT INTO public.tenant SELECT 'x' || n, 'x' || n, {port} FROM generate_series(1, 30) AS n"
    ))
    .await;
    let text = expect_exit(operator(&db, "status"), 1).await.stdout;
    assert_eq!(text.matches("failed: ").count(), 1, "{text}");
    assert!(text.contains("warning: acme (paused)\n"), "{text}");

    let console = Console::start(operator(&db, "ui")).await;
    let survey = eventually("the survey's end", || async {
        let (_, survey) = console.send(&json!({"command": "survey"})).await;
        survey["n_left"].is_null().then_some(survey)
    })
    .await;
    assert!(survey["groups"][0]["text"].is_string(), "{survey}");
    assert_eq!(survey["groups"][0]["n_sources"], 33, "{survey}");
    assert_eq!(survey["groups"][1]["sources"][0]["is_paused"], true, "{survey}");
    let (_, address) = console.send(&json!({"command": "address", "source": "b1"})).await;
    assert!(address.as_str().unwrap().ends_with(&format!(":{port}/app")), "{address}");
}

#[tokio::test]
async fn an_empty_source_list_is_a_problem_except_for_migrate_and_purge() {
    let db = tenants(&[]).await;
    for args in [
        "status",
        "doctor --as admin",
        "pause --all-sources --reason r",
        "resume --all-sources --reason r --yes",
        "redrive --all-sources --all --reason r --yes",
        "commit-order on orders --all-sources --reason r",
    ] {
        let all = json_of(operator(&db, args), 1).await;
        assert!(all["ok"] == false && all["error"]["code"] == "empty_catalogue", "{args}: {all}");
    }
    for args in ["migrate", "purge"] {
        expect_exit(operator(&db, args), 0).await;
    }
}
