//! SIGTERM, SIGHUP and the function's deadline.

use std::fs;
use std::path::Path;
use std::time::Duration;

use outbox_tests::endpoint::{Answer, Gate};
use outbox_tests::eventually;
use serde_json::json;

use super::host::Host;
use super::scene::{SENT, Scene, UNTOUCHED};

check!(sigterm_finishes_the_requests_in_flight_and_releases_the_rest);
async fn sigterm_finishes_the_requests_in_flight_and_releases_the_rest(scene: &Scene) {
    let gate = Gate::closed();
    let held = gate.clone();
    scene.endpoint.answer_always(move |_| Answer::Accept.behind(&held));
    let n_messages = scene.enqueue(50).await;
    let mut command = scene.command();
    command.env("OUTBOX_CONCURRENCY", "2");
    let host = scene.start(command).await;
    let stopping = match host {
        Host::Service(_) => "stopping after the requests in flight finish",
        Host::Function(_) => "SIGTERM",
    };
    let stop = async {
        scene.endpoint.calls_reached(2).await;
        host.process().terminate();
        let logged = || async { host.process().output().contains(stopping).then_some(()) };
        eventually("the signal in the log", logged).await;
        gate.open();
    };
    tokio::join!(host.tick(), stop);

    assert_eq!(host.process().ended().await.code, Some(0));
    assert_eq!(scene.endpoint.calls(), 2);
    assert_eq!((scene.count(SENT).await, scene.count(UNTOUCHED).await), (20, n_messages - 20));
}

check!(unanswered_requests_leave_no_lease_at_the_deadline: function_with_one, function_with_many);
async fn unanswered_requests_leave_no_lease_at_the_deadline(scene: &Scene) {
    scene.endpoint.answer_always(|_| Answer::Hang);
    scene.endpoint.answer_next([Answer::Accept]);
    let mut command = scene.command();
    command.env("OUTBOX_CONCURRENCY", "2").env("OUTBOX_DEADLINE_MARGIN_MS", "8000");
    let host = scene.start(command).await;
    host.tick().await; // The cold start must not use up the time.
    scene.enqueue(50).await;

    // `invoke` panics if the answer comes after the deadline. A sweep starts no visit in the three
    // seconds before the margin.
    let time = Duration::from_secs(if scene.has_sources() { 12 } else { 10 });
    // On a busy machine, a run may reach its margin before it sends.
    let sends = async || {
        let answer = host.function().invoke(&json!({}), time).await;
        (scene.endpoint.calls() > 0).then_some(answer)
    };
    let report = eventually("a run that sends", sends).await.unwrap();
    assert_eq!((&report["dispatched"], &report["drained"]), (&json!(10), &json!(false)));
    assert!(scene.endpoint.calls() > 1, "no request was in flight");
    assert_eq!(scene.count(SENT).await, 10);
    let stuck = "dispatched_at IS NULL AND (locked_until IS NOT NULL OR dead_at IS NOT NULL)";
    assert_eq!(scene.count(stuck).await, 0);
    let n_tried = scene.count("attempts > 0 OR first_failed_at IS NOT NULL").await;
    assert!(n_tried <= scene.endpoint.received().len(), "an unsent message counts as tried");
}

check!(after_sighup_the_service_sends_to_the_new_target: service_with_one, service_with_many);
async fn after_sighup_the_service_sends_to_the_new_target(scene: &Scene) {
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(scene.url.username());
    let send_to = |topic| {
        fs::write(&file, json!({ "orders": scene.endpoint.topic_arn(topic) }).to_string()).unwrap();
    };
    send_to("old");
    let mut command = scene.command();
    command.env_remove("OUTBOX_DESTINATIONS").env("OUTBOX_DESTINATIONS_FILE", &file);
    let host = scene.start(command).await;
    host.service().becomes_ready().await;

    send_to("new");
    host.process().hang_up();
    host.service().logs("destinations reloaded").await;
    scene.enqueue(1).await;
    scene.drain(&host).await;
    assert!(scene.endpoint.accepted().iter().all(|message| message.target.ends_with(":new")));
    host.stop_without_failures().await;
    fs::remove_file(file).unwrap();
}
