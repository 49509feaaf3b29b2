//! What an upgrade must keep: the wakes that are still in the queue, and the cost of a single
//! outbox.
//!
//! The bodies are written as commit a6628771 sends them. Don't update them when the format changes.
//!
//! A *wake* is a small SQS message that starts a relay run. A *sweep* serves all outboxes in turn.

use std::time::{Duration, Instant, UNIX_EPOCH};

use outbox_tests::{Queue, eventually};

use super::host::Host;
use super::scene::{SENT, Scene};

const WAKES_OF_ONE: &[&str] =
    &["wake", r#"{"delayed":{"due_ms":1700000000000,"key":7,"n_futile":1}}"#];

const WAKES_OF_ACME: &[&str] = &[
    r#"{"source":"acme"}"#,
    r#"{"source":"acme","delayed":{"due_ms":1700000000000,"key":7,"n_futile":1}}"#,
    r#"{"source":"acme","n_failures":2}"#,
];

fn in_two_minutes_ms() -> u128 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() + 120_000
}

check!(each_kind_of_wake_serves_its_outbox: service_with_many, function_with_one, function_with_many);
async fn each_kind_of_wake_serves_its_outbox(scene: &Scene) {
    let wakes = Queue::standard().await;
    let host = scene.start(scene.command_with_wakes(&wakes)).await;
    if let Host::Service(_) = &host {
        let is_swept = "SELECT EXISTS (SELECT FROM outbox.run AS a, acme.run AS b)";
        host.run_until("the first sweep", async || scene.db.value::<bool>(is_swept).await).await;
    }
    let bodies = if scene.has_sources() { WAKES_OF_ACME } else { WAKES_OF_ONE };
    for (body, n_sent) in bodies.iter().zip(1..) {
        if scene.has_sources() {
            scene.db.sessions_end().await; // An earlier visit must not find the message.
        }
        scene.enqueue(1).await;
        wakes.send_foreign(body).await;
        let sent = || async {
            host.deliver(&wakes).await;
            (scene.count(SENT).await == n_sent).then_some(())
        };
        eventually(body, sent).await;
    }
    let woken = format!("\"{}\"", scene.schemas.last().unwrap());
    assert_eq!(scene.endpoint.bodies(), vec![woken; bodies.len()]);
}

check!(a_test_wake_and_an_early_wake_open_no_connection: function_with_one, function_with_many);
async fn a_test_wake_and_an_early_wake_open_no_connection(scene: &Scene) {
    let wakes = Queue::standard().await;
    scene.proxy.record();
    let host = scene.start(scene.command_with_wakes(&wakes)).await;
    let source = if scene.has_sources() { r#""source":"acme","# } else { "" };
    let due_ms = in_two_minutes_ms();
    let early = format!(r#"{{{source}"delayed":{{"due_ms":{due_ms},"key":7,"n_futile":0}}}}"#);
    host.wake(&[r#"{"probe":{}}"#, early.as_str()]).await;
    assert_eq!(scene.proxy.steps(), [""; 0]);
    assert_eq!(wakes.n_delayed().await, 1, "the early wake is sent again");
}

check!(a_wake_for_part_of_a_sweep_is_served_unless_it_has_expired: function_with_many);
async fn a_wake_for_part_of_a_sweep_is_served_unless_it_has_expired(scene: &Scene) {
    let wakes = Queue::standard().await;
    let host = scene.start(scene.command_with_wakes(&wakes)).await;
    scene.enqueue(1).await;
    let slice = |until_ms| format!(r#"{{"sweep":{{"sources":["acme"],"until_ms":{until_ms}}}}}"#);
    let report = host.wake(&[slice(1)]).await;
    assert_eq!([&report["dispatched"], &report["sources_unvisited"]], [0, 1]);
    host.wake(&[slice(in_two_minutes_ms())]).await;
    assert_eq!(scene.endpoint.bodies(), ["\"acme\""]);
}

check!(an_idle_single_outbox_stays_within_its_query_and_connection_budget: service_with_one, function_with_one);
async fn an_idle_single_outbox_stays_within_its_query_and_connection_budget(scene: &Scene) {
    let count = |name: &str| scene.proxy.steps().iter().filter(|step| *step == name).count();
    // Only the first use of an outbox records its identity.
    scene.db.store().adopt().await.unwrap();
    scene.proxy.record();
    let mut command = scene.command();
    command.env("OUTBOX_DOORBELL", "false"); // It has a connection and statements of its own.
    let host = scene.start(command).await;
    let started = Instant::now();
    // Both hosts make two idle runs. The service polls during its second one.
    let (n_scans, n_polls) = match &host {
        Host::Service(service) => {
            service.becomes_ready().await;
            host.run_until("a poll", async || count("unfinished") > 0).await;
            (3, usize::MAX) // A run that is stopped scans once more, for its report.
        }
        Host::Function(_) => {
            host.tick().await;
            host.tick().await;
            (2, 0)
        }
    };
    host.stop_without_failures().await;

    // On a slow machine, a run records the targets on a second connection.
    let is_slow = started.elapsed() >= Duration::from_secs(2);
    let n_connections = 1 + usize::from(is_slow);
    let steps = scene.proxy.steps();
    assert_eq!(count("record_run"), 2, "{steps:?}");
    for step in &steps {
        let most = match step.as_str() {
            "begin" | "commit" => continue,
            "connect" | "backend" => n_connections,
            "check_version" | "record_targets" => 1,
            "end_holds" => count("record_targets"), // It shares that round trip.
            "unfinished" => n_polls,
            "due" | "bookmark_state" => n_scans,
            "record_run" | "dead_waiting" => 2,
            // These share that count's round trip.
            "short_lock_timeout" | "short_statement_timeout" => count("dead_waiting"),
            _ => 0,
        };
        assert!(count(step) <= most, "more than {most} of {step}: {steps:?}");
    }
}

check!(an_idle_timer_run_with_wakes_needs_one_connection: function_with_one);
async fn an_idle_timer_run_with_wakes_needs_one_connection(scene: &Scene) {
    let wakes = Queue::standard().await;
    let host = scene.start(scene.command_with_wakes(&wakes)).await;
    host.tick().await;
    scene.proxy.record();
    host.tick().await;
    let mut steps = scene.proxy.steps();
    steps.retain(|it| ["connect", "due", "unfinished", "record_run"].contains(&&**it));
    assert_eq!(steps, ["due", "record_run", "unfinished"]);
}
