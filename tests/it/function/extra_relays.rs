//! When the relay function starts extra relays for a backlog, and how many. The settings call them
//! helpers.

use std::time::{Duration, Instant};

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function, LambdaAnswer, ScriptedLambda, eventually};
use serde_json::{Value, json};

use super::{MINUTE, relay};

/// A relay that starts one extra relay per two due messages, up to three.
async fn fanning_out(db: &Database, endpoint: &Endpoint, lambda: &ScriptedLambda) -> Function {
    let role = db.url_as("outbox_relay").await;
    relay(
        &role,
        endpoint,
        &[
            ("OUTBOX_FANOUT_THRESHOLD", "2"),
            ("OUTBOX_MAX_HELPERS", "3"),
            ("OUTBOX_DEADLINE_MARGIN_MS", "1000"),
            ("AWS_ENDPOINT_URL_LAMBDA", lambda.url()),
        ],
    )
    .await
}

async fn dispatched(relay: &Function, event: &Value) -> Value {
    relay.invoke(event, MINUTE).await.unwrap()["dispatched"].clone()
}

#[tokio::test]
async fn a_run_with_a_backlog_starts_extra_relays_by_invoking_its_own_function() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let lambda = ScriptedLambda::start(LambdaAnswer::Accept);
    let relay = fanning_out(&db, &endpoint, &lambda).await;
    db.pending(10).await;
    assert_eq!(dispatched(&relay, &json!({})).await, 10);
    let invoked = lambda.invoked();
    assert_eq!(invoked.len(), 3, "{invoked:?}");
    for one in invoked {
        assert_eq!(one.event, json!({ "outbox": { "helper": true } }));
        assert_eq!(one.kind, "Event");
        assert!(one.path.ends_with("/functions/relay/invocations"), "{}", one.path);
    }
    let logged = async || relay.process.logged("extra relays started");
    let logged = eventually("the log line about extra relays", logged).await;
    assert_eq!(logged["helpers"], 3, "{logged}");

    // The next run of the same instance starts extra relays again.
    db.pending(4).await;
    assert_eq!(dispatched(&relay, &Value::Null).await, 4);
    assert_eq!(lambda.invoked().len(), 4);
}

#[tokio::test]
async fn an_extra_relay_sends_messages_without_starting_more_relays() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let lambda = ScriptedLambda::start(LambdaAnswer::Accept);
    let relay = fanning_out(&db, &endpoint, &lambda).await;
    for event in [json!({ "outbox": { "helper": true } }), json!({ "outbox": { "helper": 1 } })] {
        db.pending(10).await;
        assert_eq!(dispatched(&relay, &event).await, 10);
    }
    assert_eq!(lambda.invoked(), []);
}

#[tokio::test]
async fn only_claimable_messages_count_towards_extra_relays() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let lambda = ScriptedLambda::start(LambdaAnswer::Accept);
    let relay = fanning_out(&db, &endpoint, &lambda).await;
    db.pending(2).await;
    db.insert(10, "'unknown'", "NULL").await;
    for set in [
        "available_at = now() + interval '1 hour'",
        "locked_until = now() + interval '1 hour', claim_token = gen_random_uuid()",
        "dispatched_at = now()",
        "dead_at = now(), dead_reason = 'refused'",
    ] {
        let ids = db.pending(10).await;
        db.run(&format!("UPDATE outbox.message SET {set} WHERE id >= {}", ids[0])).await;
    }
    // Messages behind a scheduled head don't count.
    let ids = db.insert(100, "'orders'", "'waiting'").await;
    db.run(&format!(
        "UPDATE outbox.message SET available_at = now() + interval '1 hour' WHERE id = {}",
        ids[0]
    ))
    .await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(lambda.invoked(), [], "two are due, and no more than the threshold");

    // Neither do scheduled messages behind a due head.
    let ids = db.insert(100, "'orders'", "'later'").await;
    db.run(&format!(
        "UPDATE outbox.message SET available_at = now() + interval '1 hour' WHERE id > {}",
        ids[0]
    ))
    .await;
    db.pending(1).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(lambda.invoked(), [], "two are due");

    // Only one relay at a time can send a group.
    db.insert(100, "'orders'", "'hot'").await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(lambda.invoked(), [], "one group");
    db.insert(30, "'orders'", "(ARRAY['red', 'green', 'blue'])[i % 3 + 1]").await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(lambda.invoked().len(), 2, "three groups");

    db.pending(10).await;
    db.run(
        "INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('*', now(), 'test')",
    )
    .await;
    assert_eq!(dispatched(&relay, &json!({})).await, 0);
    assert_eq!(lambda.invoked().len(), 2, "all is paused");
}

#[tokio::test]
async fn no_extra_relay_is_started_by_default() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let lambda = ScriptedLambda::start(LambdaAnswer::Accept);
    let relay = relay(&db.url(), &endpoint, &[("AWS_ENDPOINT_URL_LAMBDA", lambda.url())]).await;
    db.pending(100).await;
    assert_eq!(dispatched(&relay, &json!({})).await, 100);
    assert_eq!(lambda.invoked(), []);
}

#[tokio::test]
async fn a_run_that_cannot_start_extra_relays_logs_why_and_sends_everything_itself() {
    for (answer, code) in [
        (LambdaAnswer::Refuse(429, "TooManyRequestsException"), "TooManyRequestsException"),
        (LambdaAnswer::Refuse(403, "AccessDeniedException"), "AccessDeniedException"),
        (LambdaAnswer::Hang, "timeout"),
    ] {
        let (db, endpoint) = (Database::fresh().await, Endpoint::start());
        let lambda = ScriptedLambda::start(answer);
        let relay = fanning_out(&db, &endpoint, &lambda).await;
        db.pending(10).await;
        let began = Instant::now();
        assert_eq!(dispatched(&relay, &json!({})).await, 10, "{code}");
        assert!(began.elapsed() < Duration::from_secs(20), "{code}");
        assert_eq!(lambda.invoked().len(), 1, "{code}: it stops after the first failure");
        let logged = async || relay.process.logged("could not start all extra relays");
        let logged = eventually("the warning", logged).await;
        assert_eq!(logged["error.type"], code, "{logged}");
    }
}

/// A run waits for Lambda for at most a quarter of its time. After the usual five seconds, this one
/// could claim nothing.
#[tokio::test]
async fn a_short_run_still_sends_when_starting_an_extra_relay_hangs() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let lambda = ScriptedLambda::start(LambdaAnswer::Hang);
    let relay = fanning_out(&db, &endpoint, &lambda).await;
    db.pending(10).await;
    let report = relay.invoke(&json!({}), Duration::from_secs(6)).await.unwrap();
    assert_eq!(report["dispatched"], 10);
}
