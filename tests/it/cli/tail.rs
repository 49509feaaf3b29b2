//! `outbox tail`

use outbox_tests::{Database, Process, eventually};
use serde_json::Value;

use super::command;

fn tail(db: &Database, args: &[&str]) -> Process {
    Process::start(command(&db.url(), &[&["tail", "--output", "ndjson"], args].concat()))
}

/// The message ids and events that `tail` has printed so far.
fn printed_events(tail: &Process) -> Vec<(i64, String)> {
    let output = tail.output();
    let events = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    events.map(|e| (e["id"].as_i64().unwrap(), e["event"].as_str().unwrap().to_owned())).collect()
}

pub(super) async fn assert_events(tail: &Process, expected: &[(i64, &str)]) {
    let expected: Vec<_> = expected.iter().map(|(id, event)| (*id, (*event).to_owned())).collect();
    let all =
        || async { (printed_events(tail).len() >= expected.len()).then(|| printed_events(tail)) };
    assert_eq!(eventually("the events", all).await, expected);
}

/// Waits until `tail` sleeps between two polls. Its start commits several times without a pause,
/// and doesn't print what is enqueued meanwhile.
async fn wait_for_first_poll(db: &Database) {
    let polled = "SELECT (bool_or(query = 'COMMIT') AND bool_and(state = 'idle' AND state_change < now() - interval '0.75 s')) IS TRUE
                  FROM pg_stat_activity
                  WHERE datname = current_database() AND pid <> pg_backend_pid() AND application_name LIKE 'outbox%'";
    let has_polled = || async { db.value::<bool>(polled).await.then_some(()) };
    eventually("the tail's first poll", has_polled).await;
}

#[tokio::test]
async fn tail_prints_every_event_even_if_a_lower_id_commits_later() {
    let db = Database::fresh().await;
    db.pending(1).await;
    let tail = tail(&db, &[]);
    wait_for_first_poll(&db).await;
    // Id 2 goes to a transaction that is still open when 3 commits. Message 1 is older than the
    // tail, and is followed too.
    let open = db.connect().await;
    let insert = "INSERT INTO outbox.message (destination, message_type, payload) VALUES ('orders', 't', 'p')";
    open.batch_execute(&format!("BEGIN; {insert}")).await.unwrap();
    db.run(insert).await;
    assert_events(&tail, &[(3, "enqueued")]).await;
    open.batch_execute("COMMIT").await.unwrap();
    assert_events(&tail, &[(3, "enqueued"), (2, "enqueued")]).await;

    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id = 3").await;
    assert_events(&tail, &[(3, "enqueued"), (2, "enqueued"), (3, "dispatched")]).await;
    db.run(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', last_error_code = 'InvalidParameterValue'
         WHERE id = 1",
    )
    .await;
    let so_far = [(3, "enqueued"), (2, "enqueued"), (3, "dispatched"), (1, "dead")];
    assert_events(&tail, &so_far).await;
    db.run("UPDATE outbox.message SET dead_at = NULL, dead_reason = NULL WHERE id = 1").await;
    assert_events(&tail, &[&so_far[..], &[(1, "redriven")]].concat()).await;

    tail.interrupt();
    assert_eq!(tail.ended().await.code, Some(0));
}

#[tokio::test]
async fn tail_prints_only_events_that_match_its_filters() {
    let db = Database::fresh().await;
    let tail = tail(&db, &["--destination", "events", "--status", "dead"]);
    wait_for_first_poll(&db).await;
    db.insert(4, "CASE WHEN i > 2 THEN 'events' ELSE 'orders' END", "NULL").await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id IN (1, 4)")
        .await;
    assert_events(&tail, &[(4, "dead")]).await;
    tail.interrupt();
    assert_eq!(tail.ended().await.code, Some(0));
}
