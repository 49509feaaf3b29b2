//! The relay and purge functions with many outboxes.
//!
//! A *wake* is a small SQS message that starts a relay run. A *source* is one of many outboxes that
//! a relay serves. A *sweep* serves all outboxes in turn. A *visit* serves one source. The
//! *catalogue* is the SQL query that lists the sources.

mod slow_servers;

use std::collections::BTreeSet;
use std::time::Duration;

use outbox_store::{Schema, install_sql};
use outbox_tests::endpoint::{Answer, Endpoint, Received};
use outbox_tests::proxy::{Proxy, Way};
use outbox_tests::{Bucket, Database, Function, Queue, eventually};
use serde_json::{Value, json};
use tokio::process::Command;
use url::Url;

use super::metrics::metric_lines;
use super::wake::next_bodies;
use super::{MINUTE, SESSIONS, set_up};

pub(crate) const QUERY: &str = "SELECT * FROM public.tenant";

/// A catalogue with a migrated schema for each of these tenants.
pub(crate) async fn tenants(names: &[&str]) -> Database {
    let db = Database::fresh().await;
    db.run(
        "CREATE TABLE public.tenant (name text, schema text, port int, database text, relay_user text, relay_password text);
         GRANT SELECT ON public.tenant TO PUBLIC",
    )
    .await;
    for name in names {
        add_tenant(&db, name).await;
    }
    db
}

pub(crate) async fn add_tenant(db: &Database, name: &str) {
    db.run(&install_sql(&Schema::new(name).unwrap())).await;
    db.run(&format!("INSERT INTO public.tenant VALUES ('{name}', '{name}')")).await;
}

/// Each payload is the tenant's name. The ids are the same for every tenant.
pub(crate) async fn enqueue(db: &Database, tenant: &str, n: u32) {
    db.run(&format!(
        "INSERT INTO {tenant}.message (destination, message_type, payload, message_id)
         SELECT 'orders', 't', '\"{tenant}\"', md5((i + (SELECT count(*) FROM {tenant}.message))::text)::uuid
         FROM generate_series(1, {n}) AS i"
    ))
    .await;
}

pub(crate) async fn n_unsent(db: &Database, tenant: &str) -> i64 {
    db.value(&format!("SELECT count(*) FROM {tenant}.message WHERE dispatched_at IS NULL")).await
}

pub(crate) async fn n_sessions_reach_zero(db: &Database) {
    let sessions = format!("SELECT count(*) {SESSIONS}");
    eventually("no session", || async { (db.value::<i64>(&sessions).await == 0).then_some(()) })
        .await;
}

/// A program for the catalogue's sources, each with a topic of its own. The wake queue is on
/// `LocalStack`.
pub(crate) fn for_sources(
    name: &str,
    url: &str,
    endpoint: &Endpoint,
    wakes: Option<&Queue>,
) -> Command {
    let mut command = set_up(name, url, endpoint);
    let destinations = json!({ "orders": endpoint.topic_arn("orders-{source}.fifo") });
    command
        .env("OUTBOX_SOURCES", QUERY)
        .env("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "25") // A wake waits a fifth of it.
        .env("OUTBOX_DESTINATIONS", destinations.to_string())
        .env("OUTBOX_WAKE_QUEUE_URL", wakes.map_or("", Queue::url))
        .env("AWS_ENDPOINT_URL_SQS", Queue::endpoint_url());
    command
}

async fn relay(db: &Database, endpoint: &Endpoint, wakes: Option<&Queue>) -> Function {
    Function::start(for_sources("relay", &db.url_as("outbox_relay").await, endpoint, wakes)).await
}

async fn wake(relay: &Function, bodies: &[Value]) -> Value {
    let record = |body: &Value| json!({ "eventSource": "aws:sqs", "body": body.to_string() });
    relay
        .invoke(&json!({ "Records": bodies.iter().map(record).collect::<Vec<_>>() }), MINUTE)
        .await
        .unwrap()
}

/// Waits for the queue's next wakes, and skips those that only test the queue.
async fn next_wakes(queue: &Queue) -> Vec<Value> {
    let wakes = || async {
        let bodies = next_bodies(queue)
            .await
            .into_iter()
            .map(|body| serde_json::from_str::<Value>(&body).unwrap());
        Some(bodies.filter(|body| body.get("probe").is_none()).collect::<Vec<_>>())
            .filter(|it| !it.is_empty())
    };
    eventually("a wake", wakes).await
}

fn source_of(received: &Received) -> &str {
    &received.attributes["outbox_source"].1
}

#[tokio::test]
async fn a_sweep_sends_each_sources_messages_to_its_own_target_and_leaves_no_connection() {
    let (db, other, endpoint) =
        (tenants(&["acme", "globex", "idle"]).await, Database::fresh().await, Endpoint::start());
    let login = Url::parse(&other.url_as("outbox_relay").await).unwrap();
    let (database, user) = (&login.path()[1..], login.username());
    db.run(&format!(
        "INSERT INTO public.tenant VALUES ('far', NULL, NULL, '{database}', '{user}', 'secret')"
    ))
    .await;
    other.run(r#"SELECT outbox.enqueue('orders', 't', '"far"')"#).await;
    enqueue(&db, "acme", 3).await;
    enqueue(&db, "globex", 2).await;

    let relay = relay(&db, &endpoint, None).await;
    let report = relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(
        [&report["dispatched"], &report["sources_visited"], &report["sources_unvisited"]],
        [6, 4, 0]
    );
    let accepted = endpoint.accepted();
    for received in &accepted {
        let source = source_of(received);
        assert_eq!(received.body, format!("\"{source}\""));
        assert!(
            received.target.ends_with(&format!(":orders-{source}.fifo")),
            "{}",
            received.target
        );
    }
    assert_eq!(accepted.iter().map(|it| &it.deduplication_id).collect::<BTreeSet<_>>().len(), 6);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM idle.run").await, 1, "status sees the visit");
    n_sessions_reach_zero(&db).await;
    n_sessions_reach_zero(&other).await;
}

/// The broken ones are down, locked, unmigrated or have an invalid name.
#[tokio::test]
async fn a_healthy_source_is_served_while_others_are_broken_or_paused() {
    let (db, endpoint) = (tenants(&["good", "locked", "paused"]).await, Endpoint::start());
    let url = Url::parse(&db.url()).unwrap();
    let silent = Proxy::to(format!("127.0.0.1:{}", url.port().unwrap())).await;
    silent.way(Way::Silent);
    db.run(&format!(
        "INSERT INTO public.tenant (name, schema, port) VALUES ('down', 'down', {}), ('new', 'new', NULL), ('not a name', 'x', NULL);
         INSERT INTO paused.destination (name, paused_at, paused_by, pause_reason) VALUES ('*', now(), 'test', 'test')",
        silent.port
    ))
    .await;
    for tenant in ["good", "locked", "paused"] {
        enqueue(&db, tenant, 1).await;
    }
    let locker = db.connect().await;
    locker.batch_execute("BEGIN; LOCK locked.message").await.unwrap();

    let mut command = for_sources("relay", &db.url(), &endpoint, None);
    command.env("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "3");
    let relay = Function::start(command).await;
    let report = relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(report["failed_sources"], json!(["down", "locked", "new", "#6"]));
    assert_eq!(endpoint.bodies(), ["\"good\""]);
    let lines = metric_lines(&relay).await;
    assert_eq!(
        lines.iter().filter_map(|line| line.get("outbox.sources.unvisited")).collect::<Vec<_>>(),
        [3]
    );
    assert!(lines.iter().any(|line| line["outbox.sources.invalid"] == 1), "{lines:?}");
    assert_eq!(lines.len(), 3, "one for the run, one for the destination, and none for a source");
    let output = relay.process.output();
    let is_named = |line: &str| {
        line.contains(r#""outbox.source":"new""#) && line.contains("outbox --source new migrate")
    };
    assert!(output.lines().any(is_named), "{output}");
}

/// A wake waits for an unresponsive server for less than the connect timeout.
#[tokio::test]
async fn a_source_that_timed_out_during_a_wake_is_tried_again_by_the_next_sweep() {
    let (db, endpoint) = (tenants(&["slow"]).await, Endpoint::start());
    let port = Url::parse(&db.url()).unwrap().port().unwrap();
    let proxy = Proxy::to(format!("127.0.0.1:{port}")).await;
    proxy.way(Way::Silent);
    db.run(&format!("UPDATE public.tenant SET port = {}", proxy.port)).await;
    enqueue(&db, "slow", 1).await;
    let mut command = for_sources("relay", &db.url(), &endpoint, None);
    command.env("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "10");
    let relay = Function::start(command).await;

    assert_eq!(wake(&relay, &[json!({"source": "slow"})]).await["failed_sources"], json!(["slow"]));
    let logged =
        || async { relay.process.output().contains("within 2s, and a wake").then_some(()) };
    eventually("the reason in the log", logged).await;
    proxy.cut();
    proxy.way(Way::Open);
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 1);
    n_sessions_reach_zero(&db).await;
}

#[tokio::test]
async fn a_wake_visits_only_its_source_and_finds_a_new_one_without_a_restart() {
    let (db, queue, endpoint) =
        (tenants(&["acme", "globex"]).await, Queue::standard().await, Endpoint::start());
    let relay = relay(&db, &endpoint, Some(&queue)).await;
    enqueue(&db, "acme", 1).await;
    enqueue(&db, "globex", 1).await;
    let report =
        wake(&relay, &[json!({"source": "acme"}), json!({"source": "acme", "schema": "globex"})])
            .await;
    assert_eq!(
        (&report["sources_visited"], endpoint.bodies()),
        (&json!(1), vec!["\"acme\"".to_owned()])
    );

    add_tenant(&db, "initech").await;
    enqueue(&db, "initech", 1).await;
    // If the list is less than a second old, the wake comes back later.
    if wake(&relay, &[json!({"source": "initech"})]).await["dispatched"] == 0 {
        wake(&relay, &next_wakes(&queue).await).await;
    }
    assert_eq!((n_unsent(&db, "initech").await, n_unsent(&db, "globex").await), (0, 1));
    n_sessions_reach_zero(&db).await;
}

#[tokio::test]
async fn the_relay_schedules_a_wake_for_a_source_that_failed_or_has_a_scheduled_message() {
    let (db, queue, endpoint) =
        (tenants(&["later", "locked"]).await, Queue::standard().await, Endpoint::start());
    let relay = relay(&db, &endpoint, Some(&queue)).await;
    enqueue(&db, "locked", 1).await;
    let locker = db.connect().await;
    locker.batch_execute("BEGIN; LOCK locked.message").await.unwrap();
    db.run(
        "SELECT later.enqueue('orders', 't', '1', available_at => now() + interval '2 seconds')",
    )
    .await;
    let report = wake(&relay, &[json!({"source": "later"}), json!({"source": "locked"})]).await;
    assert_eq!(report["failed_sources"], json!(["locked"]));
    locker.batch_execute("ROLLBACK").await.unwrap();
    while n_unsent(&db, "later").await + n_unsent(&db, "locked").await > 0 {
        wake(&relay, &next_wakes(&queue).await).await;
    }
    assert_eq!(endpoint.accepted().len(), 2);
}

#[tokio::test]
async fn a_source_with_a_backlog_yields_to_others_and_continues_at_its_next_wake() {
    let (db, queue, endpoint) =
        (tenants(&["busy", "quiet"]).await, Queue::standard().await, Endpoint::start());
    endpoint.answer_always(|_| Answer::Accept.after(Duration::from_millis(100)));
    // One request at a time, so the backlog takes two seconds at least. One source at a time, too.
    let mut command = for_sources("relay", &db.url(), &endpoint, Some(&queue));
    command.env("OUTBOX_CONCURRENCY", "1").env("OUTBOX_SOURCE_CONNECTIONS", "2");
    let relay = Function::start(command).await;
    enqueue(&db, "busy", 200).await;
    enqueue(&db, "quiet", 1).await;
    wake(&relay, &[json!({"source": "busy"}), json!({"source": "quiet"})]).await;
    assert_eq!(n_unsent(&db, "quiet").await, 0);
    assert!(n_unsent(&db, "busy").await > 0);
    while n_unsent(&db, "busy").await > 0 {
        wake(&relay, &next_wakes(&queue).await).await;
    }
    assert_eq!(endpoint.accepted().len(), 201);
    assert_eq!(db.value::<i32>("SELECT max(attempts) FROM busy.message").await, 1);
}

#[tokio::test]
async fn the_timer_passes_unvisited_sources_to_other_invocations_until_the_sweep_expires() {
    let (db, queue, endpoint) =
        (tenants(&["acme", "globex"]).await, Queue::standard().await, Endpoint::start());
    let mut command = for_sources("relay", &db.url(), &endpoint, Some(&queue));
    command.env("OUTBOX_DEADLINE_MARGIN_MS", "30000");
    let relay = Function::start(command).await;
    enqueue(&db, "acme", 1).await;
    enqueue(&db, "globex", 1).await;
    let report = relay.invoke(&json!({}), Duration::from_secs(30)).await.unwrap();
    assert_eq!([&report["sources_visited"], &report["sources_handed_on"]], [0, 2]);

    let slices = next_wakes(&queue).await;
    let mut too_old = slices.clone();
    too_old[0]["sweep"]["until_ms"] = json!(1);
    assert_eq!(wake(&relay, &too_old).await["sources_unvisited"], 2);
    assert_eq!(wake(&relay, &slices).await["dispatched"], 2);
}

#[tokio::test]
async fn an_unreadable_catalogue_fails_the_timers_run_but_the_last_list_is_still_served() {
    let (db, endpoint) = (tenants(&["acme"]).await, Endpoint::start());
    let relay = relay(&db, &endpoint, None).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    db.run("DROP TABLE public.tenant").await;
    enqueue(&db, "acme", 1).await;
    let error = relay.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert!(
        error["errorMessage"].as_str().unwrap().contains("the query of OUTBOX_SOURCES"),
        "{error}"
    );
    assert_eq!(n_unsent(&db, "acme").await, 0);
}

#[tokio::test]
async fn the_query_for_sources_cannot_write() {
    let (db, endpoint) = (tenants(&[]).await, Endpoint::start());
    db.run("CREATE SEQUENCE public.names").await;
    let mut command = for_sources("relay", &db.url(), &endpoint, None);
    command.env("OUTBOX_SOURCES", "SELECT nextval('public.names') AS name");
    let error = Function::start(command).await.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert!(
        error["errorMessage"].as_str().unwrap().contains("the query of OUTBOX_SOURCES"),
        "{error}"
    );
    assert!(!db.value::<bool>("SELECT is_called FROM public.names").await);
}

#[tokio::test]
async fn the_purge_archives_each_source_in_its_own_folder_and_names_the_one_that_failed() {
    let (db, bucket, endpoint) =
        (tenants(&["acme", "globex"]).await, Bucket::create().await, Endpoint::start());
    db.run("INSERT INTO public.tenant VALUES ('new', 'new')").await;
    for tenant in ["acme", "globex"] {
        enqueue(&db, tenant, 2).await;
        db.run(&format!(
            "UPDATE {tenant}.message SET dispatched_at = now() - interval '30 days' WHERE id = 1"
        ))
        .await;
    }
    let mut command = for_sources("purge", &db.url_as("outbox_admin").await, &endpoint, None);
    command
        .env("OUTBOX_ARCHIVE", bucket.archive_url())
        .env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    let error = Function::start(command).await.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert!(error["errorMessage"].as_str().unwrap().contains("The first is new"), "{error}");

    let objects = Vec::from_iter(bucket.objects().await);
    assert_eq!(objects.len(), 2);
    for (tenant, (key, lines)) in ["acme", "globex"].into_iter().zip(objects) {
        assert!(
            key.contains(&format!("{tenant}/")) && lines.len() == 1 && lines[0].contains(tenant),
            "{key}"
        );
        assert_eq!(db.value::<i64>(&format!("SELECT count(*) FROM {tenant}.message")).await, 1);
    }
}

#[tokio::test]
async fn without_a_wake_queue_that_works_the_timer_sends_a_whole_backlog_itself() {
    let (db, queue, endpoint) =
        (tenants(&["busy"]).await, Queue::standard().await, Endpoint::start());
    endpoint.answer_always(|_| Answer::Accept.after(Duration::from_millis(100)));
    let mut command = for_sources("relay", &db.url(), &endpoint, None);
    command
        .env("OUTBOX_CONCURRENCY", "1")
        .env("OUTBOX_WAKE_QUEUE_URL", format!("{}-gone", queue.url()));
    enqueue(&db, "busy", 150).await;
    let report = Function::start(command).await.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(report["dispatched"], 150);
}
