//! The deadline that an inbox gives to Postgres.

use std::time::{Duration, Instant};

use outbox_consumer::DEADLINE_MARGIN;
use outbox_tests::proxy::Proxy;
use outbox_tests::{Database, Limit, with_enough_time};

use super::{batch, counts, effects, event, execute, handler, in_a_minute, inbox, set_up};

/// The first message sets the session's timeouts. The second fails unless its lower one is kept,
/// and the higher one and the missing one are lowered to the minute that is left.
const MESSAGES: [&str; 2] = [
    "SET statement_timeout = '20s'; SET lock_timeout = '1d'",
    "DO $$ BEGIN
        ASSERT current_setting('statement_timeout') = '20s';
        ASSERT current_setting('lock_timeout')::interval BETWEEN '1 ms' AND '30 s';
        ASSERT current_setting('idle_in_transaction_session_timeout')::interval BETWEEN '1 ms' AND '60 s';
     END $$",
];

#[tokio::test]
async fn the_deadline_only_lowers_timeouts() {
    for prepare in ["", "REVOKE EXECUTE ON FUNCTION set_config FROM PUBLIC"] {
        let db = Database::fresh().await;
        db.run(prepare).await;
        let inbox = inbox(&db.url_as("outbox_consumer").await).keeping(Duration::from_micros(1));
        let response = inbox.consume(event(&batch(MESSAGES)), in_a_minute(), execute).await;
        assert_eq!(response.counts, counts(2, 0, 0, 0), "{prepare}");
        // The purge after the first message has worked too.
        assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.inbox").await, 1, "{prepare}");
    }
}

#[tokio::test]
async fn the_deadline_takes_no_statement_of_its_own() {
    let db = Database::fresh().await;
    let (proxy, url) = Proxy::to_database(&db.url_as("outbox_consumer").await).await;
    let inbox = inbox(&url);
    proxy.record();
    let response = inbox.consume(event(&batch(["SELECT"])), in_a_minute(), execute).await;
    assert_eq!(response.counts, counts(1, 0, 0, 0));
    assert_eq!(proxy.steps(), ["connect", "receive_for", "commit"]);
}

/// The statement that sets the limits is the one that waits.
#[tokio::test]
async fn a_duplicate_that_waits_for_a_frozen_delivery_leaves_time_for_the_next_message() {
    with_enough_time(Duration::from_secs(2), async |time| {
        let (db, inbox) = set_up().await;
        let records = batch(["frozen", "next"]);
        let id = records[0]["messageAttributes"]["message_id"]["stringValue"].as_str().unwrap();
        db.run(&format!("BEGIN; SELECT outbox.receive('test', '{id}')")).await;
        let deadline = Instant::now() + DEADLINE_MARGIN + time;
        let response = inbox.consume(event(&records), deadline, handler).await;
        db.run("ROLLBACK").await;
        if response.counts.handled == 0 {
            return Limit::TooShort;
        }
        assert_eq!(response.counts, counts(1, 0, 1, 0));
        assert_eq!(effects(&db).await, ["next"]);
        Limit::LongEnough
    })
    .await;
}
