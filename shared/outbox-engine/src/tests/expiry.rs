//! Messages that are older than their destination's `max_age`.
//!
//! A *suspect* is a message whose relay crashed, so it may be a poison message.

use outbox::Destinations;

use super::memory_store::{Fault, RowStatus, StoreQuery};
use super::rig::{GOOD, HANGS, Rig, SLOW};
use super::*;

/// A rig whose destination `a` has that `max_age`.
fn rig_with(max_age: &str) -> Rig {
    let text = format!(r#"{{"a": {{"target": "arn:aws:sqs:r:1:q", "max_age": "{max_age}"}}}}"#);
    let mut rig = Rig::default();
    rig.destinations = Some(Destinations::from_json(&text).unwrap());
    rig
}

/// The queue is the relay's own queue of claimed messages, not an SQS queue.
#[tokio::test(start_paused = true)]
async fn a_message_that_expires_in_the_queue_is_not_sent_and_a_younger_one_is() {
    let mut rig = rig_with("10s");
    rig.policy.concurrency = 1;
    rig.enqueue_many(30, SLOW);
    tokio::time::sleep(7 * SECOND).await;
    let younger = rig.enqueue("a", GOOD);
    let report = rig.run().await.report;
    assert_eq!((report.counts.dispatched, report.counts.dead, report.expired), (21, 10, 10));
    assert!(
        (21..=30).all(|id| rig.sent_at(id).is_empty() && rig.store.status(id) == RowStatus::Dead)
    );
    assert_eq!(rig.store.status(younger), RowStatus::Dispatched);
}

#[tokio::test(start_paused = true)]
async fn a_retrys_backoff_ends_when_the_message_expires() {
    let mut rig = rig_with("30s");
    rig.policy.backoff.base = Duration::from_hours(1_000);
    rig.policy.backoff.max = rig.policy.backoff.base;
    rig.policy.linger = 35 * SECOND;
    let id = rig.enqueue("a", HANGS);
    let deadline = Instant::now() + 30 * SECOND;
    assert_eq!(rig.run().await.report.expired, 1);
    assert!(rig.sent_at(id).iter().all(|&at| at < deadline));
    assert_eq!(rig.store.status(id), RowStatus::Dead);
}

#[tokio::test(start_paused = true)]
async fn an_expired_suspect_is_not_sent() {
    let rig = rig_with("10s");
    let id = rig.enqueue_after_crashes("a", GOOD, 5);
    tokio::time::sleep(10 * SECOND).await;
    assert_eq!(rig.run().await.report.expired, 1);
    assert!(rig.sent_at(id).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_claim_is_released_if_its_expired_messages_can_not_be_marked() {
    let rig = rig_with("10s");
    let id = rig.enqueue("a", GOOD);
    tokio::time::sleep(10 * SECOND).await;
    rig.store.fail_always(StoreQuery::Expire, Fault::Refused);
    assert!(rig.run().await.error.is_some());
    assert_eq!((rig.store.status(id), rig.sent_at(id).len()), (RowStatus::Pending, 0));
}
