//! What the archive, an erasure and a replay do with each column of a message. All three name their
//! columns by hand, so they would silently pass over a new one.

use std::collections::BTreeSet;

use outbox_tests::{Bucket, Database};
use serde_json::Value;

use super::replay::archive::purge;
use super::replay::reply;

/// Whether the archive has the column, an erasure clears it, and a replay copies it.
const DECISIONS: &str = "
    column                archived  erased  copied
    id                    yes       no      no
    message_id            yes       no      no
    created_at            yes       no      yes
    destination           yes       no      yes
    message_group         yes       yes     yes
    message_type          yes       no      yes
    content_type          yes       no      yes
    correlation_id        yes       yes     yes
    traceparent           yes       yes     yes
    tracestate            yes       yes     yes
    headers               yes       yes     yes
    payload               yes       yes     yes
    available_at          no        no      no
    first_failed_at       no        no      no
    last_error_code       no        no      no
    last_error            no        yes     no
    attempts              yes       no      no
    lost_claims           no        no      no
    locked_until          no        no      no
    claim_token           no        no      no
    claimed_by            no        no      no
    dispatched_at         yes       no      no
    broker_message_id     yes       no      no
    dead_at               no        no      no
    dead_reason           no        no      no
    holds_group           no        no      no
    message_id_generated  no        no      no
    payload_bytes         no        yes     yes
    padding               no        yes     no
    first_due_at          no        no      no
    replay_id             yes       no      no
    sent_as               no        no      no
    erased_at             no        yes     no
    enqueued_as           yes       no      no
    enqueued_by           no        no      no";

/// A sent message in which no column has its default value, except those of [`UNSET`].
const SENT_MESSAGE: &str = r#"
    INSERT INTO outbox.message (message_id, created_at, destination, message_group, message_type, content_type, correlation_id,
                                traceparent, tracestate, headers, payload)
    VALUES (gen_random_uuid(), '2026-01-15Z', 'orders', 'customer-7', 'order.placed.v1', 'text/plain', 'order-42',
            '00-aa-bb-01', 'a=1', '{"tenant": "acme"}', 'the payload');
    UPDATE outbox.message
    SET available_at = created_at, first_failed_at = created_at, last_error_code = 'timeout', last_error = 'too slow', attempts = 3,
        lost_claims = 1, locked_until = created_at, claim_token = gen_random_uuid(), claimed_by = 'relay', dispatched_at = created_at,
        broker_message_id = 'b-1', padding = '{filler}', first_due_at = created_at, sent_as = gen_random_uuid(),
        enqueued_as = 0"#;

/// A sent message with one of these is neither archived nor replayed, or can't exist.
const UNSET: [&str; 5] = ["dead_at", "dead_reason", "erased_at", "holds_group", "replay_id"];

const ROW: &str = "SELECT to_jsonb(m) FROM outbox.message AS m ORDER BY id DESC LIMIT 1";

/// The columns with a yes under that heading.
fn decided(heading: &str) -> BTreeSet<String> {
    let mut rows = DECISIONS.trim().lines().map(|row| row.split_whitespace().collect::<Vec<_>>());
    let place = rows.next().unwrap().iter().position(|it| *it == heading).unwrap();
    rows.filter(|row| row[place] != "no").map(|row| row[0].to_owned()).collect()
}

fn columns_where(row: &Value, holds: impl Fn(&str, &Value) -> bool) -> BTreeSet<String> {
    let columns = row.as_object().unwrap().iter().filter(|(name, value)| holds(name, value));
    columns.map(|(name, _)| name.clone()).collect()
}

/// An outbox with the sent message, and its row.
async fn with_sent_message() -> (Database, Value) {
    let db = Database::fresh().await;
    db.run(SENT_MESSAGE).await;
    let row = db.value(ROW).await;
    (db, row)
}

#[tokio::test]
async fn every_column_has_a_decision_and_a_value_to_check_it_with() {
    let (db, sent) = with_sent_message().await;
    assert_eq!(columns_where(&sent, |_, _| true), decided("column"), "add it to DECISIONS");

    db.insert(1, "'other'", "NULL").await;
    db.run("UPDATE outbox.message SET message_type = 'other'").await;
    let plain: Value = db.value(ROW).await;
    let unset = columns_where(&sent, |name, value| plain[name] == *value);
    assert_eq!(Vec::from_iter(unset), UNSET, "give it a value in SENT_MESSAGE");
}

#[tokio::test]
async fn the_archive_has_the_decided_columns() {
    let ((db, _), bucket) = tokio::join!(with_sent_message(), Bucket::create());
    db.run("UPDATE outbox.message SET replay_id = 3").await;
    purge(&db, &bucket).await;
    let objects = bucket.objects().await;
    let line: Value = serde_json::from_str(&objects.values().next().unwrap()[0]).unwrap();
    assert_eq!(columns_where(&line, |_, value| !value.is_null()), decided("archived"));
}

#[tokio::test]
async fn an_erasure_changes_the_decided_columns() {
    let (db, sent) = with_sent_message().await;
    reply(&db, "erase --group customer-7 --reason request --yes", 0).await;
    let erased: Value = db.value(ROW).await;
    assert_eq!(columns_where(&erased, |name, value| sent[name] != *value), decided("erased"));
}

#[tokio::test]
async fn a_replay_copies_the_decided_columns_from_the_table_and_from_the_archive() {
    for is_archived in [false, true] {
        let ((db, sent), bucket) = tokio::join!(with_sent_message(), Bucket::create());
        let mut replay = "replay --destination orders --ids new --reason bug --yes".to_owned();
        if is_archived {
            purge(&db, &bucket).await;
            replay = format!("{replay} --archive {}", bucket.archive_url());
        }
        reply(&db, &replay, 0).await;

        let copy: Value = db.value(ROW).await;
        let copied =
            columns_where(&copy, |name, value| sent[name] == *value && !UNSET.contains(&name));
        assert_eq!(copied, decided("copied"), "{replay}");
    }
}
