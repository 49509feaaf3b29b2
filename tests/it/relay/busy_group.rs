//! When several messages of a group share a request, and how a failure in that request affects
//! their order.

use std::time::Duration;

use outbox::{Destinations, RunPolicy};
use outbox_engine::FullReport;
use outbox_tests::endpoint::{Answer, Endpoint, Request};
use outbox_tests::{Database, Queue, late_retries, relay};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

const BUS: &str = "arn:aws:events:us-east-1:000000000000:event-bus/shop";

fn orders(options: &Value) -> Destinations {
    Destinations::from_json(&json!({ "orders": options }).to_string()).unwrap()
}

fn batched_fifo(endpoint: &Endpoint) -> Value {
    json!({ "target": endpoint.queue_url("orders.fifo"), "batch_groups": true })
}

/// One run, in which no failed message is retried.
async fn run(db: &Database, endpoint: &Endpoint, options: &Value) -> FullReport {
    let relay = relay(db, &endpoint.sdk_config(), orders(options), late_retries());
    relay.run_for(Duration::ZERO, None, &CancellationToken::new()).await.unwrap()
}

/// The bodies that `Database::insert` gives the messages with these numbers.
fn bodies(numbers: impl IntoIterator<Item = u32>) -> Vec<String> {
    numbers.into_iter().map(|n| format!("{{\"n\": {n}}}")).collect()
}

fn sizes(requests: &[Request]) -> Vec<usize> {
    requests.iter().map(|request| request.entries.len()).collect()
}

#[tokio::test]
async fn messages_of_a_group_are_batched_unless_the_destination_needs_strict_order() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let (queue, topic) = (endpoint.queue_url("orders"), endpoint.topic_arn("orders"));
    let (full, single) = (&[10, 2][..], &[1; 12][..]);
    for (options, expected) in [
        (json!({ "target": queue, "ordered_groups": true }), full),
        (json!({ "target": queue, "ordered_groups": true, "fair": true }), full),
        (json!({ "target": topic, "ordered_groups": true }), full),
        (json!({ "target": BUS, "ordered_groups": true }), full),
        (batched_fifo(&endpoint), full),
        (json!({ "target": format!("{topic}.fifo"), "batch_groups": true }), full),
        (json!(format!("{queue}.fifo")), single),
        (json!(format!("{topic}.fifo")), single),
        (json!({ "target": queue, "on_dead": "hold" }), single),
        (json!({ "target": BUS, "on_dead": "hold" }), single),
    ] {
        let n_before = endpoint.requests().len();
        db.insert(12, "'orders'", "'g'").await;
        assert_eq!(run(&db, &endpoint, &options).await.counts.dispatched, 12, "{options}");
        let requests = &endpoint.requests()[n_before..];
        assert_eq!(sizes(requests), expected, "{options}");
        let entries = requests.iter().flat_map(|request| &request.entries);
        for (entry, payload) in entries.zip(bodies(1..=12)) {
            assert!(entry.body.contains(&payload), "{options}: {} is not {payload}", entry.body);
        }
    }
}

#[tokio::test]
async fn a_backlog_of_one_group_goes_out_in_order_and_in_full_requests_across_claims() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert(1_200, "'orders'", "'g'").await;
    let report = run(&db, &endpoint, &batched_fifo(&endpoint)).await;
    assert_eq!((report.counts.claimed, report.overtaken), (1_200, 0));
    assert_eq!(sizes(&endpoint.requests()), [10; 120]);
    assert_eq!(endpoint.bodies(), bodies(1..=1_200));
}

#[tokio::test]
async fn a_failed_message_is_overtaken_only_by_the_rest_of_its_request() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert(25, "'orders'", "'g'").await;
    endpoint.answer_next([Answer::fail(["2", "9"], "InternalError")]);
    let report = run(&db, &endpoint, &batched_fifo(&endpoint)).await;
    let counts = &report.counts;
    let counts = (counts.dispatched, counts.retried, counts.released);
    assert_eq!(counts, (8, 2, 15), "the rest of the group waits");
    assert_eq!(report.overtaken, 1, "the request's last message was not overtaken");

    db.everything_is_due().await;
    assert_eq!(run(&db, &endpoint, &batched_fifo(&endpoint)).await.overtaken, 0);
    let expected = [1, 2].into_iter().chain(4..=9).chain([3]).chain(10..=25);
    assert_eq!(endpoint.bodies(), bodies(expected));
}

#[tokio::test]
async fn a_request_that_fails_as_a_whole_keeps_its_group_in_order() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert(15, "'orders'", "'g'").await;
    endpoint.answer_next([Answer::error(403, "AccessDenied", "not yet")]);
    let report = run(&db, &endpoint, &batched_fifo(&endpoint)).await;
    assert_eq!((report.counts.retried, report.overtaken), (10, 0));

    db.everything_is_due().await;
    run(&db, &endpoint, &batched_fifo(&endpoint)).await;
    assert_eq!(endpoint.bodies(), bodies(1..=15));
}

#[tokio::test]
async fn if_one_message_gets_a_request_refused_it_is_dead_and_the_rest_are_sent_in_order() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let ids = db.insert(12, "'orders'", "'g'").await;
    endpoint.answer_always(|request| {
        if request.entries.iter().any(|entry| entry.body == r#"{"n": 4}"#) {
            return Answer::error(400, "InvalidMessageContents", "a character");
        }
        Answer::Accept
    });
    run(&db, &endpoint, &batched_fifo(&endpoint)).await;
    assert_eq!(db.status(ids[3]).await, "dead");
    assert_eq!(endpoint.bodies(), bodies((1..=3).chain(5..=12)));
}

#[tokio::test]
async fn a_fifo_queue_delivers_a_batched_group_in_order() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::fifo());
    db.insert(25, "'orders'", "'g'").await;
    let to = orders(&json!({ "target": queue.url(), "batch_groups": true }));
    let relay = relay(&db, &Queue::sdk_config(), to, RunPolicy::default());
    relay.run(None, &CancellationToken::new()).await.unwrap();
    let received: Vec<_> = queue.received(25).await.into_iter().map(|it| it.body).collect();
    assert_eq!(received, bodies(1..=25));
}
