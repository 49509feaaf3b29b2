//! The metric lines of the functions, read from their standard output as Lambda reads them.
//!
//! A *wake* is a small SQS message that starts a relay run.

use std::time::{Duration, UNIX_EPOCH};

use outbox::NewMessage;
use outbox_runtime::METRICS;
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, Function, Queue, program};
use serde_json::{Map, Value, json};

use super::unreachable_port::UnreachablePort;
use super::{LATE_RETRIES, MINUTE, relay};

/// Stops the function and returns its metric lines. Asserts that every line is a JSON object, and
/// that metric lines follow the embedded metric format of `CloudWatch`.
pub(super) async fn metric_lines(function: &Function) -> Vec<Value> {
    function.process.terminate();
    let stdout = function.process.ended().await.stdout;
    let objects = stdout.lines().map(|line| {
        let object: Result<Map<String, Value>, _> = serde_json::from_str(line);
        object.unwrap_or_else(|error| panic!("{error} in the line {line:?}"))
    });
    let lines: Vec<_> = objects.filter(|line| line.contains_key("_aws")).collect();
    lines.iter().for_each(assert_valid_metric_line);
    lines.into_iter().map(Value::Object).collect()
}

fn assert_valid_metric_line(line: &Map<String, Value>) {
    let now_ms = u64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    let timestamp_ms = line["_aws"]["Timestamp"].as_u64().unwrap();
    assert!((now_ms - 120_000..=now_ms).contains(&timestamp_ms), "{timestamp_ms} at {now_ms}");
    let [directive] = line["_aws"]["CloudWatchMetrics"].as_array().unwrap().as_slice() else {
        panic!("not one directive: {line:?}");
    };
    let [dimensions] = directive["Dimensions"].as_array().unwrap().as_slice() else {
        panic!("not one set of dimensions: {line:?}");
    };
    let dimensions = dimensions.as_array().unwrap();
    let metrics = directive["Metrics"].as_array().unwrap();
    assert!(metrics.len() <= 100 && dimensions.len() <= 30, "{line:?}");

    for dimension in dimensions {
        let value = line[dimension.as_str().unwrap()].as_str().unwrap();
        assert!(!value.trim().is_empty() && value.is_ascii() && value.len() <= 1_024, "{line:?}");
        assert!(!value.contains(|c: char| c.is_ascii_control()), "{line:?}");
    }
    for metric in metrics {
        let name = metric["Name"].as_str().unwrap();
        let known = METRICS.iter().find(|known| known.name == name);
        let known = known.unwrap_or_else(|| panic!("{name} is not in METRICS"));
        assert_eq!(metric["Unit"], known.unit.name(), "{name}");
        assert!(line[name].as_f64().is_some_and(f64::is_finite), "{name}: {}", line[name]);
    }
    assert_eq!(line.len(), 1 + dimensions.len() + metrics.len(), "{line:?}");
}

/// The values of these metrics, null for one that is absent.
fn values<const N: usize>(line: &Value, names: [&str; N]) -> [Value; N] {
    names.map(|name| line[name].clone())
}

const COUNTS: [&str; 5] = [
    "outbox.run.failed",
    "outbox.claimed.messages",
    "outbox.published.messages",
    "outbox.retried.messages",
    "outbox.dead.messages",
];

/// Four runs: the outbox is empty, nothing is due, all sends fail, and the retries succeed.
#[tokio::test]
async fn every_relay_run_writes_metrics_even_when_idle() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = relay(&db.url(), &endpoint, &LATE_RETRIES).await;
    let run = async || relay.invoke(&json!({}), MINUTE).await.unwrap();
    run().await;
    db.pending(3).await;
    db.run("UPDATE outbox.message SET available_at = now() + interval '1 hour'").await;
    run().await;
    db.everything_is_due().await;
    endpoint.answer_next([Answer::fail(["0", "1", "2"], "InternalError")]);
    run().await;
    db.everything_is_due().await;
    db.insert_raw([NewMessage::new("orders", "t", "")]).await;
    run().await;

    let lines = metric_lines(&relay).await;
    let (lines, of_destinations): (Vec<_>, Vec<_>) =
        lines.into_iter().partition(|line| line["destination"].is_null());
    let expected = [[0, 0, 0, 0, 0], [0, 0, 0, 0, 0], [0, 3, 0, 3, 0], [0, 4, 3, 0, 1]];
    let found: Vec<_> = lines.iter().map(|line| values(line, COUNTS)).collect();
    assert_eq!(found, expected.map(|run| run.map(Value::from)));
    for line in &lines {
        assert_eq!((&line["service"], &line["outbox.run.count"]), (&json!("relay"), &json!(1)));
        let none_held_and_none_open = (&json!(0), &json!(0));
        assert_eq!(
            (&line["outbox.held.groups"], &line["outbox.breaker.open"]),
            none_held_and_none_open
        );
        assert!(line["outbox.run.duration"].as_f64().unwrap() < 60.0, "{line}");
    }
    // A message that waits for its retry counts as backlog.
    let expected = [false, false, true, false];
    assert_eq!(is_something_due(&lines), expected);
    assert_eq!(is_something_due(&of_destinations), expected);
    assert!(of_destinations.iter().all(|line| line["destination"] == "orders"));
}

#[tokio::test]
async fn an_overtaken_message_is_logged_and_its_metric_appears_only_in_that_run() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let orders = json!({ "target": endpoint.queue_url("orders.fifo"), "batch_groups": true });
    let destinations = json!({ "orders": orders }).to_string();
    let settings = [("OUTBOX_DESTINATIONS", &*destinations), LATE_RETRIES[0], LATE_RETRIES[1]];
    let relay = relay(&db.url(), &endpoint, &settings).await;
    let message = |_| NewMessage::new("orders", "t", "s3cret payload").in_group("g");
    let ids = db.enqueue((0..3).map(message)).await;
    endpoint.answer_next([Answer::fail(["1"], "InternalError")]);
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["overtaken"], 1);
    db.everything_is_due().await;
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["overtaken"], 0);

    let mut lines = metric_lines(&relay).await;
    lines.retain(|line| line["destination"].is_null());
    let counts: Vec<_> = lines.iter().map(|line| line.get("outbox.overtaken.messages")).collect();
    assert_eq!(counts, [Some(&json!(1)), None]);
    let logged = relay.process.logged("message was overtaken by a later one of its group").unwrap();
    let fields = ["outbox.message.id", "outbox.overtaken_by", "error.type"];
    assert_eq!(values(&logged, fields), [json!(ids[1]), json!(ids[2]), json!("InternalError")]);
    assert!(!relay.process.output().contains("s3cret"));
}

#[tokio::test]
async fn a_backlog_of_expired_messages_is_counted_as_dead_and_logged_in_few_lines() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let destinations = json!({"orders": {"target": endpoint.queue_url("orders"), "max_age": "1h"}});
    let destinations = destinations.to_string();
    let relay = relay(&db.url(), &endpoint, &[("OUTBOX_DESTINATIONS", &destinations)]).await;
    db.fill(4_500, "destination, created_at", "'orders', now() - interval '2 hours'").await;
    db.pending(1).await;
    let report = relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(values(&report, ["expired", "dead", "claimed", "dispatched"]), [4_500, 4_500, 1, 1]);

    let lines = metric_lines(&relay).await;
    let line = lines.iter().find(|line| line["destination"].is_null()).unwrap();
    assert_eq!(values(line, ["outbox.expired.messages", "outbox.dead.messages"]), [4_500; 2]);
    let output = relay.process.output();
    let logged = output.lines().filter_map(|line| line.parse::<Value>().ok());
    let errors: Vec<_> = logged.filter(|line| line["level"] == "ERROR").collect();
    assert!(errors.len() <= 3, "{errors:?}");
    assert_eq!(
        errors.iter().filter_map(|line| line["outbox.expired"].as_u64()).sum::<u64>(),
        4_500
    );
}

#[tokio::test]
async fn a_paused_destination_is_left_out_of_the_unpaused_age_and_breaker_metrics() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = relay(&db.url(), &endpoint, &[]).await;
    db.fill(1, "destination, created_at", "'orders', now() - interval '2 hours'").await;
    db.run(
        "INSERT INTO outbox.destination (name, failed_requests, breaker_opened_at, probe_at)
         VALUES ('orders', 9, now(), now() + interval '1 hour')",
    )
    .await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    db.run(
        "UPDATE outbox.destination SET paused_at = now(), paused_by = 'me' WHERE name = 'orders'",
    )
    .await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();

    let mut lines = metric_lines(&relay).await;
    lines.retain(|line| line["destination"].is_null());
    for (name, before, after) in [
        ("outbox.backlog.age", Some(true), Some(true)),
        ("outbox.breaker.open", Some(true), Some(true)),
        ("outbox.unpaused.age", Some(true), Some(false)),
        ("outbox.unpaused.breakers", Some(true), None),
        ("outbox.paused.age", None, Some(true)),
    ] {
        let is_positive = |line: &Value| line[name].as_f64().map(|value| value > 0.0);
        assert_eq!(lines.iter().map(is_positive).collect::<Vec<_>>(), [before, after], "{name}");
    }
}

/// For each line, whether its backlog age is above zero.
fn is_something_due(lines: &[Value]) -> Vec<bool> {
    lines.iter().map(|line| line["outbox.backlog.age"].as_f64().unwrap() > 0.0).collect()
}

/// One message becomes dead in this run, and the others stay pending.
#[tokio::test]
async fn a_run_with_rejected_aws_credentials_counts_as_failed_and_writes_its_other_metrics() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(|_| Answer::error(403, "ExpiredToken", "it has expired"));
    db.pending(3).await;
    db.insert_raw([NewMessage::new("orders", "t", "")]).await;
    let relay = relay(&db.url(), &endpoint, &[]).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap_err();
    let lines = metric_lines(&relay).await;
    assert_eq!(values(&lines[0], COUNTS), [1, 4, 0, 0, 1].map(Value::from));
    assert!(is_something_due(&lines)[0], "{lines:?}");
}

/// The alarm for dead messages reads only this metric.
#[tokio::test]
async fn a_run_that_fails_on_a_database_error_still_reports_its_dead_messages() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert_raw([NewMessage::new("orders", "t", "")]).await;
    db.pending(1).await;
    db.refuse("NEW.dispatched_at IS NOT NULL", "P0001").await;
    let relay = relay(&db.url(), &endpoint, &[("OUTBOX_BATCH_SIZE", "1")]).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap_err();
    let lines = metric_lines(&relay).await;
    assert_eq!(json!(values(&lines[0], COUNTS)), json!([1, 2, 0, 0, 1]));
    let recorded = "SELECT format('%s|%s', error_code, report -> 'dead') FROM outbox.run";
    assert_eq!(db.value::<String>(recorded).await, "P0001|1");
}

/// A zero would wrongly say that all is well.
#[tokio::test]
async fn a_run_that_did_not_query_the_backlog_age_omits_that_metric() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let port = UnreachablePort::refuses();
    let url = port.url(&db.url());
    let lost = relay(&url, &endpoint, &[]).await;
    lost.invoke(&json!({}), MINUTE).await.unwrap_err();
    let switched_off = relay(&db.url(), &endpoint, &[("OUTBOX_ENABLED", "false")]).await;
    switched_off.invoke(&json!({}), MINUTE).await.unwrap();

    let names = ["outbox.run.count", "outbox.run.failed", "outbox.claimed.messages"];
    for (function, expected) in [(&lost, json!([1, 1, 0])), (&switched_off, json!([1, 0, 0]))] {
        let lines = metric_lines(function).await;
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert_eq!(Value::from(values(&lines[0], names).to_vec()), expected);
        assert!(lines[0].get("outbox.backlog.age").is_none(), "{}", lines[0]);
        assert!(lines[0].get("outbox.unpaused.age").is_none(), "{}", lines[0]);
    }
}

/// The destinations are not configured, and their names are invalid as dimensions.
#[tokio::test]
async fn metric_lines_stay_valid_with_many_oddly_named_destinations() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = relay(&db.url(), &endpoint, &[("OUTBOX_BATCH_SIZE", "10")]).await;
    db.insert(80, "E'a \"b\\n\u{e4}\u{1f980}\\t' || i", "NULL").await;
    db.insert(1, "' '", "NULL").await;
    db.insert(1, "repeat('x', 128)", "NULL").await;
    db.run("INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('*', now(), 'me')")
        .await;
    db.run("UPDATE outbox.message SET created_at = now() - interval '1 hour'").await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();

    let lines = metric_lines(&relay).await;
    let (of_destinations, of_runs): (Vec<_>, Vec<_>) =
        lines.iter().partition(|line| line.get("destination").is_some());
    assert_eq!(of_runs.len(), 1, "{of_runs:?}");
    assert!(of_runs[0]["outbox.backlog.age"].as_f64().unwrap() >= 3_600.0, "{}", of_runs[0]);
    assert!(of_destinations.len() <= 50, "{} lines", of_destinations.len());
}

#[tokio::test]
async fn a_purge_that_is_behind_still_counts_what_it_purged() {
    let db = Database::fresh().await;
    db.pending(9).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days'").await;
    let mut command = program("purge");
    command.env("OUTBOX_DATABASE_URL", db.url());
    // A run that starts within its margin has time for one batch.
    command.envs([("OUTBOX_DEADLINE_MARGIN_MS", "20000"), ("OUTBOX_PURGE_BATCH_SIZE", "1")]);
    let purge = Function::start(command).await;
    for _ in 0..3 {
        _ = purge.invoke(&json!({}), Duration::from_secs(19)).await;
    }

    let names = ["outbox.run.failed", "outbox.purged.messages"];
    let lines = metric_lines(&purge).await;
    let found: Vec<_> = lines.iter().map(|line| values(line, names)).collect();
    assert_eq!(found, [[0, 1], [0, 1], [1, 1]].map(|run| run.map(Value::from)));
}

#[tokio::test]
async fn each_purge_and_each_admin_command_writes_its_metrics() {
    let db = Database::fresh().await;
    db.pending(3).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days'").await;
    let mut command = program("purge");
    command.env("OUTBOX_DATABASE_URL", db.url());
    let purge = Function::start(command).await;
    for _ in 0..2 {
        purge.invoke(&json!({}), MINUTE).await.unwrap();
    }
    let names = ["outbox.run.failed", "outbox.purged.messages"];
    let lines = metric_lines(&purge).await;
    let found: Vec<_> = lines.iter().map(|line| values(line, names)).collect();
    assert_eq!(found, [[0, 3], [0, 0]].map(|run| run.map(Value::from)));

    let mut command = program("admin");
    command.env("OUTBOX_DATABASE_URL", db.url());
    let admin = Function::start(command).await;
    admin.invoke(&json!({ "command": "status" }), MINUTE).await.unwrap();
    admin.invoke(&json!({ "command": "drop" }), MINUTE).await.unwrap_err();
    let lines = metric_lines(&admin).await;
    let found: Vec<_> = lines.iter().map(|line| line["outbox.run.failed"].clone()).collect();
    assert_eq!(found, [0, 1]);
    assert!(lines.iter().all(|line| line["service"] == "admin"), "{lines:?}");
}

#[tokio::test]
async fn a_purge_that_times_out_counts_as_a_failed_run() {
    let db = Database::fresh().await;
    let mut command = program("purge");
    command.env("OUTBOX_DATABASE_URL", db.url());
    // The purge reserves three of the invocation's five seconds for its reply.
    command.env("OUTBOX_DEADLINE_MARGIN_MS", "12000");
    let purge = Function::start(command).await;
    let mut other = db.connect().await;
    let lock = other.transaction().await.unwrap();
    lock.batch_execute("LOCK TABLE outbox.message").await.unwrap();
    purge.invoke(&json!({}), Duration::from_secs(5)).await.unwrap_err();
    let lines = metric_lines(&purge).await;
    let names = ["outbox.run.count", "outbox.run.failed", "outbox.purged.messages"];
    let found: Vec<_> = lines.iter().map(|line| values(line, names)).collect();
    assert_eq!(found, [[json!(1), json!(1), Value::Null]]);
}

#[tokio::test]
async fn the_metrics_namespace_is_configurable_and_off_disables_metrics() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    for (namespace, expected) in [("Shop/Outbox", Some("Shop/Outbox")), ("off", None)] {
        let relay = relay(&db.url(), &endpoint, &[("OUTBOX_METRICS_NAMESPACE", namespace)]).await;
        relay.invoke(&json!({}), MINUTE).await.unwrap();
        let lines = metric_lines(&relay).await;
        let found = lines.first().map(|line| &line["_aws"]["CloudWatchMetrics"][0]["Namespace"]);
        assert_eq!(found.and_then(Value::as_str), expected);
    }
}

#[tokio::test]
async fn with_wake_ups_an_idle_run_writes_only_four_metrics() {
    let (db, orders, wakes) = tokio::join!(Database::fresh(), Queue::standard(), Queue::standard());
    let mut command = program("relay");
    command
        .env("OUTBOX_DATABASE_URL", db.url())
        .env("OUTBOX_DESTINATIONS", json!({ "orders": orders.url() }).to_string())
        .env("OUTBOX_WAKE_QUEUE_URL", wakes.url())
        .env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    let relay = Function::start(command).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    db.insert_raw([NewMessage::new("orders", "t", "")]).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();

    let lines = metric_lines(&relay).await;
    let [idle, busy] = lines.as_slice() else { panic!("{lines:?}") };
    let names = METRICS.iter().map(|metric| metric.name);
    let written: Vec<_> = names.filter(|name| idle.get(name).is_some()).collect();
    assert_eq!(
        written,
        ["outbox.run.count", "outbox.run.duration", "outbox.backlog.age", "outbox.unpaused.age"]
    );
    assert_eq!(json!(values(busy, COUNTS)), json!([null, 1, null, null, 1]));
}
