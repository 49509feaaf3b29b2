//! `outbox relay`

use std::time::SystemTime;

use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::{Database, Process, Queue, eventually};
use serde_json::{Value, json};
use tokio::process::Command;
use url::Url;

use super::sentence;
use crate::function::set_up;

/// `outbox relay` with these arguments.
fn relay(database_url: &str, endpoint: &Endpoint, args: &[&str]) -> Command {
    let mut command = set_up("outbox", database_url, endpoint);
    command.arg("relay").args(args);
    command
}

/// Runs `outbox relay --until-drained`, and returns its JSON summary and exit code.
async fn drain(db: &Database, endpoint: &Endpoint) -> (Value, Option<i32>) {
    let command = relay(&db.url(), endpoint, &["--until-drained", "--output", "json"]);
    let ended = Process::start(command).ended().await;
    let summary = serde_json::from_str(&ended.stdout);
    (summary.unwrap_or_else(|_| panic!("{}", ended.output)), ended.code)
}

/// A lagging replica can look empty while the primary has a backlog.
#[tokio::test]
async fn until_drained_fails_on_a_read_only_database_even_if_it_is_empty() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.run(&format!("ALTER DATABASE {} SET default_transaction_read_only = on", db.name())).await;
    let ended = Process::start(relay(&db.url(), &endpoint, &["--until-drained"])).ended().await;
    assert_eq!(ended.code, Some(3), "{}", ended.output);
    assert!(sentence(&ended).contains("connect to the primary"), "{}", ended.output);
}

#[tokio::test]
async fn until_drained_waits_for_retries_but_not_for_scheduled_messages() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_next([
        Answer::fail(["2", "5"], "InternalError"),
        Answer::error(503, "ServiceUnavailable", ""),
    ]);
    db.pending(31).await;
    db.run("UPDATE outbox.message SET available_at = now() + interval '1 week' WHERE id = 31")
        .await;
    let (summary, code) = drain(&db, &endpoint).await;
    let expected = (&json!(30), &json!(0), &json!(true), Some(0));
    assert_eq!(
        (&summary["dispatched"], &summary["retrying"], &summary["drained"], code),
        expected,
        "{summary}"
    );
    assert!(summary["retried"].as_u64() >= Some(2), "{summary}");

    let (summary, code) = drain(&db, &endpoint).await;
    assert_eq!((&summary["claimed"], code), (&json!(0), Some(0)), "{summary}");
    assert_eq!(db.count("dispatched").await, 30);

    db.insert(2, "'invoices'", "NULL").await;
    let (summary, code) = drain(&db, &endpoint).await;
    assert_eq!(
        (&summary["unknown_destinations"], code),
        (&json!(["invoices"]), Some(1)),
        "{summary}"
    );
}

/// Inserts four messages, applies the SQL `change` and runs `outbox relay --until-drained`. Returns
/// its standard output and exit code.
async fn drain_after(change: &str) -> (String, Option<i32>) {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert(4, "'orders'", "CASE WHEN i > 1 THEN 'customer-7' END").await;
    db.run(change).await;
    let ended = Process::start(relay(&db.url(), &endpoint, &["--until-drained"])).ended().await;
    (ended.stdout, ended.code)
}

/// The relay doesn't wait for blocked messages. It prints their count, their destination, and the
/// cause or the command to run.
#[tokio::test]
async fn until_drained_reports_blocked_messages_and_exits_with_1() {
    for (change, n_left, named) in [
        (
            "INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('orders', now(), 'me')",
            "4 messages for orders",
            "ask the pause's owner",
        ),
        (
            "INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('*', now(), 'me')",
            "4 messages for orders",
            "ask the pause's owner",
        ),
        (
            "INSERT INTO outbox.destination (name, breaker_opened_at, probe_at, last_error_code)
             VALUES ('orders', now(), now() + interval '1 hour', 'QueueDoesNotExist')",
            "4 messages for orders",
            "QueueDoesNotExist",
        ),
        (
            "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id = 2",
            "2 messages for orders",
            "outbox redrive 2 --reason",
        ),
        (
            "UPDATE outbox.message SET available_at = now() + interval '1 week' WHERE id = 2",
            "2 messages for orders",
            "outbox show 2",
        ),
        (
            "UPDATE outbox.message SET available_at = now() + interval '1 hour', first_failed_at = now(),
                                       last_error_code = 'InternalError' WHERE id = 1",
            "1 message for orders",
            "InternalError",
        ),
        (
            "UPDATE outbox.message SET destination = 'invoices', available_at = now() + interval '1 week' WHERE id = 3",
            "1 message for invoices",
            "OUTBOX_DESTINATIONS",
        ),
    ] {
        let (output, code) = drain_after(change).await;
        assert_eq!(code, Some(1), "{output}");
        assert!(output.contains(n_left) && output.contains(named), "{output}");
        assert!(!output.contains("left to send"), "{output}");
    }
}

#[tokio::test]
async fn until_drained_exits_0_when_only_dead_messages_and_scheduled_ones_are_left() {
    let later =
        "UPDATE outbox.message SET available_at = now() + interval '1 week' WHERE id IN (1, 4)";
    let (output, code) = drain_after(later).await;
    assert_eq!(code, Some(0), "{output}");
    assert!(
        output.contains("2 messages for orders") && output.contains("nothing else is left"),
        "{output}"
    );

    let (output, code) = drain_after("UPDATE outbox.message SET payload = '' WHERE id = 1").await;
    assert_eq!(code, Some(0), "{output}");
    for part in ["dispatched 3 messages", "dead: 1 message;", "nothing is left to send"] {
        assert!(output.contains(part), "{output}");
    }
}

/// As after `kill -9` of a relay.
#[tokio::test]
async fn until_drained_waits_for_the_leases_of_a_killed_relay_and_says_for_how_long() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert(3, "'orders'", "CASE WHEN i > 1 THEN 'customer-7' END").await;
    db.run(
        "UPDATE outbox.message SET locked_until = now() + interval '1 hour', claim_token = gen_random_uuid()
         WHERE id < 3",
    )
    .await;
    let args = ["--until-drained", "--output", "json"];
    let relay = Process::start(relay(&db.url(), &endpoint, &args));
    let waits =
        || async { relay.output().contains("waiting: 3 messages for orders").then_some(()) };
    eventually("the relay to wait", waits).await;
    assert!(relay.output().contains("59 min"), "{}", relay.output());
    let waiting_since: SystemTime = db.value("SELECT now()").await;
    db.expire_leases().await;
    let ended = relay.ended().await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    let summary: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!((&summary["dispatched"], &summary["left"]), (&json!(3), &json!([])), "{summary}");
    // The reported duration includes the wait.
    let sent_at: SystemTime = db.value("SELECT max(dispatched_at) FROM outbox.message").await;
    let least = sent_at.duration_since(waiting_since).unwrap().as_millis() / 2;
    assert!(u128::from(summary["duration_ms"].as_u64().unwrap()) >= least, "{summary}");
}

/// Thousands of messages may fail alike, so the default log level shows only one per error.
#[tokio::test]
async fn a_relay_logs_its_destinations_and_one_failing_message_per_error() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(|_| Answer::error(403, "AccessDenied", "not yours"));
    db.pending(60).await;
    let relay = Process::start(relay(&db.url(), &endpoint, &[]));
    let opened = || async { relay.logged("breaker opened") };
    let opened = eventually("the breaker to open", opened).await;
    assert_eq!(opened["error.type"], "AccessDenied", "{opened}");
    relay.terminate();
    let ended = relay.ended().await;
    let lines = ended.output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let lines: Vec<Value> = lines.collect();
    let to = lines[0]["destinations"].as_str().unwrap();
    assert_eq!(to, format!("orders -> {}", endpoint.queue_url("orders.fifo")));
    assert_eq!((&lines[0]["level"], &lines[0]["poll_ms"]), (&json!("INFO"), &json!(200)));
    let failed: Vec<&Value> =
        lines.iter().filter(|line| line["outbox.message.id"].is_i64()).collect();
    let [failed] = failed[..] else { panic!("{}", ended.output) };
    assert_eq!(failed["error.type"], "AccessDenied", "{failed}");
}

#[tokio::test]
async fn a_relay_retries_while_the_database_refuses_connections() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let url = db.url_as("outbox_relay").await;
    let login = Url::parse(&url).unwrap().username().to_owned();
    db.run(&format!("ALTER ROLE {login} CONNECTION LIMIT 0")).await;
    db.pending(3).await;
    let relay = Process::start(relay(&url, &endpoint, &[]));
    let tried = || async { relay.logged("run failed, retrying") };
    let line = eventually("a failed run", tried).await;
    assert!(line["error"].as_str().unwrap().contains("53300"), "{line}");

    db.run(&format!("ALTER ROLE {login} CONNECTION LIMIT -1")).await;
    eventually("the messages", || async { (db.count("dispatched").await == 3).then_some(()) })
        .await;
    relay.terminate();
    assert_eq!(relay.ended().await.code, Some(0));
}

#[tokio::test]
async fn a_relay_exits_with_3_if_authentication_fails() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let mut url = Url::parse(&db.url()).unwrap();
    url.set_password(Some(super::PASSWORD)).unwrap();
    let ended = Process::start(relay(url.as_str(), &endpoint, &[])).ended().await;
    assert_eq!(ended.code, Some(3), "{}", ended.output);
    // The error follows the run's report.
    let text = ended.output.lines().last().unwrap();
    assert!(text.starts_with("outbox: ") && text.contains("28P01"), "{}", ended.output);
}

#[tokio::test]
async fn a_second_signal_stops_a_relay_at_once() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    db.pending(1).await;
    let relay = Process::start(relay(&db.url(), &endpoint, &[]));
    endpoint.calls_reached(1).await;
    relay.terminate();
    let stopping = || async { relay.logged("stopping after the requests in flight finish") };
    eventually("the first signal to be handled", stopping).await;
    relay.terminate();
    assert_eq!(relay.ended().await.code, Some(1));
    assert_eq!(db.count("claimed").await, 1);
}

#[tokio::test]
async fn a_disabled_relay_sends_nothing_and_stops_at_sigterm() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(1).await;
    let mut off = relay(&db.url(), &endpoint, &["--until-drained"]);
    off.env("OUTBOX_ENABLED", "false");
    let ended = Process::start(off).ended().await;
    assert_eq!(ended.code, Some(1));
    assert!(sentence(&ended).contains("OUTBOX_ENABLED"), "{}", ended.output);

    let mut off = relay(&db.url(), &endpoint, &[]);
    off.env("OUTBOX_ENABLED", "false");
    let relay = Process::start(off);
    let warned = || async { relay.logged("nothing is sent, because OUTBOX_ENABLED is false") };
    eventually("the warning", warned).await;
    relay.terminate();
    assert_eq!(relay.ended().await.code, Some(0));
    assert_eq!((endpoint.calls(), db.count("pending").await), (0, 1));
}

#[tokio::test]
async fn a_dead_message_is_logged_as_an_error_with_its_type() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(1).await;
    db.run("UPDATE outbox.message SET payload = '', message_type = 'order.lost'").await;
    let relay = Process::start(relay(&db.url(), &endpoint, &[]));
    let line = eventually("the log line", || async { relay.logged("message is dead") }).await;
    assert_eq!(line["outbox.message.type"], "order.lost", "{line}");
    assert_eq!(line["level"], "ERROR");
}

#[tokio::test]
async fn deleting_a_queue_under_a_running_relay_leaves_the_messages_pending() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    let mut command = super::command(&db.url(), &["relay"]);
    command
        .env("OUTBOX_DESTINATIONS", json!({ "orders": queue.url() }).to_string())
        .env("OUTBOX_MAX_ATTEMPTS", "1")
        .env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    let relay = Process::start(command);
    db.pending(1).await;
    queue.received(1).await;
    drop(queue);
    db.pending(60).await;
    eventually("the breaker to open", || async { relay.logged("breaker opened") }).await;
    relay.terminate();
    assert_eq!(relay.ended().await.code, Some(0));
    assert_eq!((db.count("pending").await, db.count("dead").await), (60, 0));
}

#[tokio::test]
async fn a_failed_run_still_shows_how_many_messages_died() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let run_until_it_fails = async |args: &[&str]| {
        db.pending(2).await;
        db.run("UPDATE outbox.message SET payload = '' WHERE id % 2 = 1").await;
        db.refuse("NEW.dispatched_at IS NOT NULL", "42501").await;
        let mut command = relay(&db.url(), &endpoint, args);
        command.env("OUTBOX_BATCH_SIZE", "1");
        let process = Process::start(command);
        let ended = process.ended().await;
        assert_ne!(ended.code, Some(0), "{}", ended.output);
        db.refuse_nothing().await;
        process
    };
    let drain = run_until_it_fails(&["--until-drained"]).await;
    assert!(drain.output().contains("before that: 0 dispatched, 1 dead"), "{}", drain.output());
    let service = run_until_it_fails(&[]).await;
    assert_eq!(service.logged("run finished").unwrap()["dead"], 1);
}
