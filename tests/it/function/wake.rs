//! The relay function with a wake queue.
//!
//! A *wake* is a small SQS message that starts a relay run. A *lingering* run keeps waiting for new
//! messages instead of ending.

use std::time::{Duration, UNIX_EPOCH};

use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, Function, Queue, eventually};
use serde_json::{Value, json};

use super::{MINUTE, SESSIONS, relay};
use crate::relay::wake::Sqs;

/// A relay whose wake queue is on `LocalStack`, and whose destination is a scripted topic.
async fn woken_relay(
    db: &Database,
    endpoint: &Endpoint,
    queue_url: &str,
    linger: &str,
) -> Function {
    let destinations = json!({ "orders": endpoint.topic_arn("orders") }).to_string();
    let sqs = Queue::endpoint_url();
    let settings = [
        ("OUTBOX_WAKE_QUEUE_URL", queue_url),
        ("OUTBOX_DESTINATIONS", &destinations),
        ("OUTBOX_LINGER_SECONDS", linger),
        ("AWS_ENDPOINT_URL_SQS", &sqs),
    ];
    relay(&db.url_as("outbox_relay").await, endpoint, &settings).await
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap()
}

fn wake(body: &str, sent_ms: u64) -> Value {
    let attributes = json!({ "SentTimestamp": sent_ms.to_string() });
    json!({ "Records": [{ "eventSource": "aws:sqs", "body": body, "attributes": attributes }] })
}

/// Waits for the next messages of the queue. None may carry a trace header, by which Lambda would
/// see a loop.
pub(super) async fn next_bodies(queue: &Queue) -> Vec<String> {
    let client = aws_sdk_sqs::Client::new(&Queue::sdk_config());
    let receive = client.receive_message().queue_url(queue.url()).wait_time_seconds(20);
    let receive = receive.message_system_attribute_names("AWSTraceHeader".into());
    let messages = receive.visibility_timeout(600).send().await.unwrap().messages.expect("a wake");
    assert!(messages.iter().all(|message| message.attributes.iter().flatten().count() == 0));
    messages.into_iter().map(|message| message.body.unwrap()).collect()
}

/// A wake that isn't skipped starts a run, which doesn't linger.
#[tokio::test]
async fn a_wake_is_skipped_if_an_earlier_run_has_already_served_it() {
    let (db, queue, endpoint) =
        (Database::fresh().await, Queue::standard().await, Endpoint::start());
    let relay = woken_relay(&db, &endpoint, queue.url(), "800").await;
    let (old, new) = (now_ms() - 60_000, now_ms() + 60_000);
    // A backlog of old wakes still starts a run now and then.
    for (sent_ms, n_sent) in [(old, 1), (old, 0), (new, 2), (old, 0), (old, 0), (old, 0), (old, 4)]
    {
        db.pending(1).await;
        let report = relay.invoke(&wake("wake", sent_ms), Duration::from_mins(15)).await.unwrap();
        assert_eq!(report["dispatched"], n_sent);
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.wake").await, 0);
}

#[tokio::test]
async fn a_scheduled_message_a_retry_and_an_expired_lease_go_out_without_the_timer() {
    let (db, queue, endpoint) =
        (Database::fresh().await, Queue::standard().await, Endpoint::start());
    let relay = woken_relay(&db, &endpoint, queue.url(), "0").await;
    db.pending(3).await;
    db.run(
        "UPDATE outbox.message SET available_at = now() + interval '1 second' WHERE id = 2;
         UPDATE outbox.message SET locked_until = now() + interval '3 seconds' WHERE id = 3",
    )
    .await;
    endpoint.answer_next([Answer::fail(["0"], "InternalError")]);
    relay.invoke(&wake("wake", now_ms()), MINUTE).await.unwrap();
    while db.count("dispatched").await < 3 {
        for body in next_bodies(&queue).await {
            relay.invoke(&wake(&body, 0), MINUTE).await.unwrap();
        }
    }
    assert_eq!(endpoint.accepted().len(), 3);
    assert_eq!(endpoint.received().len(), 4, "one message was retried");
}

/// A function *rests* when its own requests keep failing, but the shared breaker is closed.
#[tokio::test]
async fn the_message_of_a_wake_that_meets_a_resting_function_goes_out_without_the_timer() {
    let (db, queue, endpoint) =
        (Database::fresh().await, Queue::standard().await, Endpoint::start());
    let relay = woken_relay(&db, &endpoint, queue.url(), "0").await;
    endpoint.answer_always(|_| Answer::error(403, "AuthorizationError", "not authorised"));
    loop {
        db.pending(1).await;
        if relay.invoke(&wake("wake", now_ms()), MINUTE).await.unwrap()["claimed"] == 0 {
            break;
        }
        // Another relay sends the message, and takes the wake that was planned for its retry.
        db.run("TRUNCATE outbox.message, outbox.destination, outbox.wake").await;
    }
    assert!(relay.process.logged("relay rests, because its own requests keep failing").is_some());

    endpoint.answer_always(|_| Answer::Accept);
    while db.count("dispatched").await == 0 {
        let planned = "SELECT (extract(epoch FROM max(due_at)) * 1000)::bigint FROM outbox.wake";
        let key = db.value::<i64>(planned).await.to_string();
        for body in next_bodies(&queue).await.iter().filter(|body| body.contains(&key)) {
            relay.invoke(&wake(body, 0), MINUTE).await.unwrap();
        }
    }
}

/// `doctor` sends a *test wake* to check that it can write to the wake queue.
#[tokio::test]
async fn a_test_wake_and_a_wake_that_is_not_due_yet_open_no_connection() {
    let (db, queue, endpoint) =
        (Database::fresh().await, Queue::standard().await, Endpoint::start());
    let relay = woken_relay(&db, &endpoint, queue.url(), "0").await;
    let later = json!({ "delayed": { "due_ms": now_ms() + 3_600_000, "key": 7, "n_futile": 0 } });
    for body in [json!({ "probe": {} }), later] {
        relay.invoke(&wake(&body.to_string(), 0), MINUTE).await.unwrap();
    }
    assert_eq!(db.value::<i64>(&format!("SELECT count(*) {SESSIONS}")).await, 0);
    let delayed = aws_sdk_sqs::types::QueueAttributeName::ApproximateNumberOfMessagesDelayed;
    let get = aws_sdk_sqs::Client::new(&Queue::sdk_config()).get_queue_attributes();
    let got = get.queue_url(queue.url()).attribute_names(delayed.clone()).send().await.unwrap();
    assert_eq!(got.attributes.unwrap()[&delayed], "1", "the wake is passed on");
}

#[tokio::test]
async fn a_failed_run_fails_its_invocation_and_the_redelivered_wake_starts_a_run() {
    let (db, queue, endpoint) =
        (Database::fresh().await, Queue::standard().await, Endpoint::start());
    let relay = woken_relay(&db, &endpoint, queue.url(), "0").await;
    db.pending(1).await;
    let event = wake("wake", now_ms() - 60_000);
    db.refuse("true", "P0001").await;
    relay.invoke(&event, MINUTE).await.unwrap_err();
    db.refuse_nothing().await;
    assert_eq!(relay.invoke(&event, MINUTE).await.unwrap()["dispatched"], 1);
}

#[tokio::test]
async fn if_the_wake_queue_is_deleted_forbidden_or_full_a_timer_run_logs_it_and_still_sends() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    for code in ["QueueDoesNotExist", "AccessDenied", "OverLimit"] {
        let sqs = Sqs::answering(Some(code)).await;
        let destinations = json!({ "orders": endpoint.topic_arn("orders") }).to_string();
        let settings = [
            ("OUTBOX_WAKE_QUEUE_URL", &*format!("{}/000000000000/wake", sqs.url)),
            ("OUTBOX_DESTINATIONS", &destinations),
            ("AWS_ENDPOINT_URL_SQS", &sqs.url),
        ];
        let relay = relay(&db.url(), &endpoint, &settings).await;
        db.pending(1).await;
        assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 1);
        let metric = async || relay.process.output().contains("outbox.wake.failed").then_some(());
        eventually("the alarm's metric", metric).await;
        assert_eq!(
            relay.process.logged("could not send to the wake queue").unwrap()["error.type"],
            code
        );
    }
}

/// A relay whose wake queue answers every send with that error, or else accepts it.
async fn relay_with_scripted_queue(
    db: &Database,
    endpoint: &Endpoint,
    error_code: Option<&str>,
) -> (Function, Sqs) {
    let sqs = Sqs::answering(error_code).await;
    let destinations = json!({ "orders": endpoint.topic_arn("orders") }).to_string();
    let settings = [
        ("OUTBOX_WAKE_QUEUE_URL", &*format!("{}/000000000000/wake", sqs.url)),
        ("OUTBOX_DESTINATIONS", &destinations),
        ("AWS_ENDPOINT_URL_SQS", &sqs.url),
    ];
    (relay(&db.url(), endpoint, &settings).await, sqs)
}

/// A delayed wake that is due in an hour.
fn early_wake(key: u64) -> Value {
    let body = json!({ "delayed": { "due_ms": now_ms() + 3_600_000, "key": key, "n_futile": 0 } });
    wake(&body.to_string(), 0)
}

#[tokio::test]
async fn a_wake_is_redelivered_if_sending_the_next_one_fails_transiently() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(1).await;
    db.run("UPDATE outbox.message SET available_at = now() + interval '2 hours'").await;
    for (code, comes_back) in [("ServiceUnavailable", true), ("AccessDenied", false)] {
        let (relay, _sqs) = relay_with_scripted_queue(&db, &endpoint, Some(code)).await;
        let woken = relay.invoke(&wake("wake", now_ms()), MINUTE).await;
        assert_eq!(woken.is_err(), comes_back, "{code}: {woken:?}");
        relay.invoke(&json!({}), MINUTE).await.expect("a timer's run has no wake to redeliver");

        db.run("INSERT INTO outbox.wake (due_at) VALUES (to_timestamp(4e9))").await;
        let passed_on = relay.invoke(&early_wake(4_000_000_000_000), MINUTE).await;
        assert_eq!(passed_on.is_err(), comes_back, "{code}: {passed_on:?}");
        let n_expected: i64 = db.value("SELECT count(*) FROM outbox.wake").await;
        assert_eq!(n_expected, 0, "{code}: no run may rely on a wake that was not sent");
    }
}

#[tokio::test]
async fn a_wake_that_is_not_yet_due_is_requeued_once_however_often_its_batch_fails() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let (relay, sqs) = relay_with_scripted_queue(&db, &endpoint, None).await;
    let early = early_wake(7);
    let commit = wake("wake", now_ms());
    let batch = json!({ "Records": [early["Records"][0], commit["Records"][0]] });
    db.pending(1).await;
    db.refuse("true", "P0001").await;
    for _ in 0..2 {
        relay.invoke(&batch, MINUTE).await.unwrap_err();
    }
    db.refuse_nothing().await;
    assert_eq!(relay.invoke(&batch, MINUTE).await.unwrap()["dispatched"], 1);
    sqs.received(1).await;
}

fn delivered(mut batch: Value, n_deliveries: u32) -> Value {
    batch["Records"][0]["attributes"]["ApproximateReceiveCount"] = n_deliveries.to_string().into();
    batch
}

#[tokio::test]
async fn a_wake_that_is_not_yet_due_is_requeued_before_its_batch_goes_to_the_failure_queue() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let (relay, sqs) = relay_with_scripted_queue(&db, &endpoint, None).await;
    let commit = wake("wake", now_ms());
    let batch = json!({ "Records": [early_wake(7)["Records"][0], commit["Records"][0]] });
    db.pending(1).await;
    db.refuse("true", "P0001").await;
    relay.invoke(&delivered(batch, 15), MINUTE).await.unwrap_err();
    sqs.received(1).await;
}

#[tokio::test]
async fn a_wake_is_no_longer_redelivered_if_sending_the_next_wake_keeps_failing() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(1).await;
    db.run("UPDATE outbox.message SET available_at = now() + interval '2 hours'").await;
    let (relay, _sqs) = relay_with_scripted_queue(&db, &endpoint, Some("ServiceUnavailable")).await;
    relay
        .invoke(&delivered(wake("wake", now_ms()), 3), MINUTE)
        .await
        .expect("the timer takes over");
}
