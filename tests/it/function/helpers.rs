//! Fan-out: when a run of the relay function invokes helpers, how many, and what comes of it.

use std::time::{Duration, Instant};

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function, LambdaAnswer, ScriptedLambda, eventually};
use serde_json::{Value, json};

use super::{MINUTE, relay};

/// A relay that asks for a helper for each two due messages, and for three at most.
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
async fn a_run_that_finds_much_to_do_invokes_helpers_of_its_own_function() {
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
    let logged = eventually("the line of the helpers", logged).await;
    assert_eq!(logged["helpers"], 3, "{logged}");

    // The next run of the same container is one more run, and asks again.
    db.pending(4).await;
    assert_eq!(dispatched(&relay, &Value::Null).await, 4);
    assert_eq!(lambda.invoked().len(), 4);
}

#[tokio::test]
async fn a_helper_works_and_invokes_nobody() {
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
async fn what_no_claim_could_take_asks_for_no_help() {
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
    // Nobody works behind a head that waits.
    let ids = db.insert(100, "'orders'", "'waiting'").await;
    db.run(&format!(
        "UPDATE outbox.message SET available_at = now() + interval '1 hour' WHERE id = {}",
        ids[0]
    ))
    .await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(lambda.invoked(), [], "two are due, and no more than the threshold");

    // Nor at what follows a head that is due, and is for later itself.
    let ids = db.insert(100, "'orders'", "'later'").await;
    db.run(&format!(
        "UPDATE outbox.message SET available_at = now() + interval '1 hour' WHERE id > {}",
        ids[0]
    ))
    .await;
    db.pending(1).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(lambda.invoked(), [], "two are due");

    // A group is the work of one relay at a time.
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
async fn a_run_without_the_setting_never_asks() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let lambda = ScriptedLambda::start(LambdaAnswer::Accept);
    let relay = relay(&db.url(), &endpoint, &[("AWS_ENDPOINT_URL_LAMBDA", lambda.url())]).await;
    db.pending(100).await;
    assert_eq!(dispatched(&relay, &json!({})).await, 100);
    assert_eq!(lambda.invoked(), []);
}

/// Help is a bonus: whatever Lambda answers, the run delivers everything itself, and says why it was alone.
#[tokio::test]
async fn a_run_that_gets_no_help_does_the_work_alone() {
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
        assert_eq!(lambda.invoked().len(), 1, "{code}: nobody else is asked for");
        let logged = async || relay.process.logged("could not start all extra relays");
        let logged = eventually("the warning", logged).await;
        assert_eq!(logged["error.type"], code, "{logged}");
    }
}

/// A short run keeps its time for its messages: a quarter of it is all that is waited for help.
/// After the five seconds that a long run waits, this one could claim nothing.
#[tokio::test]
async fn a_run_with_little_time_waits_for_help_no_longer_than_a_part_of_it() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let lambda = ScriptedLambda::start(LambdaAnswer::Hang);
    let relay = fanning_out(&db, &endpoint, &lambda).await;
    db.pending(10).await;
    let report = relay.invoke(&json!({}), Duration::from_secs(6)).await.unwrap();
    assert_eq!(report["dispatched"], 10);
}
