//! Sending, waiting and the limit on requests.
//!
//! A *wake* is a small SQS message that starts a relay run. A *sweep* serves all outboxes in turn.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use outbox_tests::endpoint::Answer;
use outbox_tests::{Queue, eventually};
use serde_json::json;

use super::scene::{SENT, Scene, UNTOUCHED};
use crate::cli::outbox;

check!(each_message_reaches_its_own_target_once);
async fn each_message_reaches_its_own_target_once(scene: &Scene) {
    scene.enqueue(25).await;
    let host = scene.start(scene.command()).await;
    scene.drain(&host).await;
    scene.enqueue(1).await;
    scene.drain(&host).await;
    host.stop_without_failures().await;

    for message in scene.endpoint.accepted() {
        let schema = message.body.trim_matches('"');
        assert_eq!(message.target, scene.endpoint.topic_arn(&format!("orders-{schema}")));
        let source = message.attributes.get("outbox_source").map(|(_, name)| name.as_str());
        assert_eq!(source, scene.has_sources().then_some(schema));
    }
    assert_eq!(scene.count("attempts <> 1").await, 0);
}

check!(retries_and_scheduled_messages_are_sent_without_waiting_for_the_next_sweep);
async fn retries_and_scheduled_messages_are_sent_without_waiting_for_the_next_sweep(scene: &Scene) {
    let wakes = Queue::standard().await;
    scene.endpoint.answer_next([Answer::fail(["0"], "InternalError")]);
    scene.enqueue(1).await;
    let schedule = "SELECT $schema.enqueue('orders', 't', '1', available_at => clock_timestamp() + interval '1.5 s')";
    scene.run_in_each(schedule).await;
    let host = scene.start(scene.command_with_wakes(&wakes)).await;
    host.tick().await;
    let all_sent = || async {
        host.deliver(&wakes).await;
        scene.is_all_sent().await.then_some(())
    };
    eventually("all messages to be sent", all_sent).await;

    let n_sent = scene.count(SENT).await;
    assert_eq!(scene.endpoint.accepted().len(), n_sent);
    assert_eq!(scene.endpoint.received().len(), n_sent + 1);
    assert_eq!(scene.count("id = 2 AND dispatched_at < available_at").await, 0);
}

check!(a_message_of_an_unordered_group_gets_its_own_wake: service_with_many, function_with_one);
async fn a_message_of_an_unordered_group_gets_its_own_wake(scene: &Scene) {
    let wakes = Queue::standard().await;
    let schedule = "SELECT $schema.enqueue('orders', 't', '1', 'tenant', available_at => clock_timestamp() + delay)
                    FROM unnest('{1 day, 1.5 s}'::interval[]) AS delay;
                    UPDATE $schema.message SET first_failed_at = now() WHERE id = 1";
    scene.run_in_each(schedule).await;
    let target = scene.endpoint.topic_arn("orders");
    let orders = json!({ "orders": { "target": target, "fair": true, "ordered_groups": false } });
    let mut command = scene.command_with_wakes(&wakes);
    command.env("OUTBOX_DESTINATIONS", orders.to_string());
    let host = scene.start(command).await;
    host.tick().await;
    let second_is_sent = || async {
        host.deliver(&wakes).await;
        (scene.count("id = 2 AND dispatched_at IS NULL").await == 0).then_some(())
    };
    eventually("each second message to be sent", second_is_sent).await;
    assert_eq!(scene.count("dispatched_at < available_at").await, 0);
}

check!(the_limit_on_requests_holds_for_the_whole_process);
async fn the_limit_on_requests_holds_for_the_whole_process(scene: &Scene) {
    const ANSWER_AFTER: Duration = Duration::from_millis(150);
    let (arrived, arrivals) = mpsc::channel();
    scene.endpoint.answer_always(move |_| {
        _ = arrived.send(Instant::now());
        Answer::Accept.after(ANSWER_AFTER)
    });
    scene.enqueue(40).await;
    let mut command = scene.command();
    command.env("OUTBOX_CONCURRENCY", "2");
    scene.drain(&scene.start(command).await).await;

    // The third request must wait for an answer. A slow machine only widens that gap.
    let arrivals: Vec<_> = arrivals.try_iter().collect();
    let shortest = arrivals.windows(3).map(|three| three[2] - three[0]).min().unwrap();
    assert!(shortest >= ANSWER_AFTER, "three requests within {shortest:?}");
}

check!(runs_succeed_during_a_pause_and_send_the_messages_that_are_not_paused);
async fn runs_succeed_during_a_pause_and_send_the_messages_that_are_not_paused(scene: &Scene) {
    let operate = async |verb: &str| {
        let ended =
            outbox(&scene.db.url(), &[verb, "orders", "--reason", "new target", "--yes"]).await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
    };
    operate("pause").await;
    let n_unpaused = scene.enqueue(1).await;
    scene.db.run("SELECT outbox.enqueue('audit', 't', '1')").await;
    let host = scene.start(scene.command()).await;
    host.run_until("the other messages", async || scene.count(SENT).await >= n_unpaused).await;
    assert_eq!(scene.count(&format!(r#"payload = '"outbox"' AND {UNTOUCHED}"#)).await, 1);

    operate("resume").await;
    scene.drain(&host).await;
    host.stop_without_failures().await;
}
