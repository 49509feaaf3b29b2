//! The relay function responds before its deadline, even if the database or the target is slow.
//! `Function::invoke` panics otherwise.

use std::time::Duration;

use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, Function, Limit, eventually, with_enough_time};
use serde_json::{Value, json};

use crate::function::{MINUTE, set_up};

/// A relay function that has run once, so that its cold start doesn't affect the test.
async fn warm_relay(db: &Database, endpoint: &Endpoint, margin: Duration) -> Function {
    let mut command = set_up("relay", &db.url(), endpoint);
    command.env("OUTBOX_DEADLINE_MARGIN_MS", margin.as_millis().to_string());
    command.env("OUTBOX_CONCURRENCY", "1");
    let relay = Function::start(command).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    relay
}

/// Only four of the ten requests fit in before the deadline margin.
#[tokio::test]
async fn a_run_near_its_deadline_marks_sent_messages_and_releases_the_rest_in_time() {
    with_enough_time(Duration::from_secs(2), a_run_reaches_its_margin_after).await;
}

async fn a_run_reaches_its_margin_after(time: Duration) -> Limit {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(move |_| Answer::Accept.after(time / 4));
    let margin = Duration::from_secs(30);
    let relay = warm_relay(&db, &endpoint, margin).await;
    db.pending(100).await;

    let report = relay.invoke(&json!({}), time + margin).await.unwrap();
    if endpoint.calls() == 0 {
        return Limit::TooShort;
    }
    let count = |name: &str| report[name].as_u64().unwrap();
    let (dispatched, released) = (count("dispatched"), count("released"));
    assert!(dispatched > 0 && released > 0 && dispatched + released == 100, "{report}");
    assert_eq!(report["drained"], false);
    assert_eq!(endpoint.accepted().len() as u64, dispatched);
    assert_eq!(db.count("dispatched").await.unsigned_abs(), dispatched);
    let untouched = "SELECT count(*) FROM outbox.message
                     WHERE dispatched_at IS NULL AND attempts = 0 AND locked_until IS NULL";
    assert_eq!(db.value::<i64>(untouched).await.unsigned_abs(), released);
    Limit::LongEnough
}

/// Runs a relay on ten messages while updates that match `condition` hang, and returns its error.
/// The relay has two seconds for its reply.
async fn run_with_hanging_updates(
    db: &Database,
    endpoint: &Endpoint,
    condition: &str,
) -> (Function, Value) {
    let margin = Duration::from_secs(8);
    let relay = warm_relay(db, endpoint, margin).await;
    db.pending(10).await;
    db.hold_updates(condition).await;
    // On a busy machine, a run may reach its margin before it gets that far.
    let fails = async || relay.invoke(&json!({}), margin + Duration::from_secs(1)).await.err();
    let error = eventually("a run that fails", fails).await;
    (relay, error)
}

#[tokio::test]
async fn a_function_meets_its_deadline_when_a_mark_hangs() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let (_relay, _) =
        run_with_hanging_updates(&db, &endpoint, "NEW.dispatched_at IS NOT NULL").await;
    db.let_writes_go().await;
    // The server now completes the mark, so nothing needs to be resent.
    let marked = async || (db.count("dispatched").await == 10).then_some(());
    eventually("the mark that was sent in time", marked).await;
    assert_eq!(endpoint.calls(), 1);
}

#[tokio::test]
async fn a_function_meets_its_deadline_when_a_claim_hangs() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let (_relay, error) = run_with_hanging_updates(&db, &endpoint, "true").await;
    assert_eq!(error["errorType"], "timeout", "{error}");
    assert_eq!(endpoint.calls(), 0);
}
