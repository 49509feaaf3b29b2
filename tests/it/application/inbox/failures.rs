//! What an inbox records about its failures, and how a message is given up.

use std::time::{Duration, Instant};

use outbox_consumer::{Counts, DEADLINE_MARGIN, HandlerError, Inbox, Message, Transaction};
use outbox_runtime::logs;
use outbox_runtime::settings::{LogFormat, Logs};
use outbox_tests::{Database, Limit, with_enough_time};
use serde_json::{Value, json};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::util::SubscriberInitExt;
use uuid::Uuid;

use super::{LogBuffer, counts, effects, event, handler, in_a_minute, set_up};

/// A record of a FIFO queue with one group.
fn record(body: &str, receive_count: u32) -> Value {
    json!({
        "messageId": Uuid::new_v4(), "body": body, "eventSourceARN": "arn:aws:sqs:r:0:orders.fifo",
        "attributes": { "ApproximateReceiveCount": receive_count.to_string(), "MessageGroupId": "g" },
        "messageAttributes": {
            "message_id": { "stringValue": Uuid::new_v4() },
            "message_type": { "stringValue": "order.placed.v1" },
        },
    })
}

fn with(mut record: Value, attribute: &str, value: Option<&str>) -> Value {
    record["messageAttributes"][attribute] = json!({ "stringValue": value });
    record
}

fn id_of(record: &Value) -> &str {
    record["messageAttributes"]["message_id"]["stringValue"].as_str().unwrap()
}

async fn deliver(inbox: &Inbox, records: &[&Value]) -> Counts {
    let records: Vec<Value> = records.iter().copied().cloned().collect();
    inbox.consume(event(&records), in_a_minute(), handler).await.counts
}

async fn failing(db: &Database, columns: &str) -> Vec<String> {
    let sql = format!("SELECT concat_ws(' ', {columns}) FROM outbox.failing ORDER BY 1");
    db.client.query(&sql, &[]).await.unwrap().iter().map(|row| row.get(0)).collect()
}

async fn give_all_up(db: &Database) {
    db.run("SELECT outbox.give_up(consumer, ARRAY[inbox_id], 'test', '{}', 'poison') FROM outbox.failing").await;
}

#[tokio::test]
async fn a_failure_is_listed_until_the_message_of_its_own_source_is_handled() {
    let (db, inbox) = set_up().await;
    let mut plain = record("fail", 2);
    let acme = with(plain.clone(), "outbox_source", Some("acme"));
    let mut acme = with(acme, "message_type", Some("a\0b"));
    let follower = record("not tried", 5);
    plain["body"] = json!("a");

    assert_eq!(deliver(&inbox, &[&plain, &acme, &follower]).await, counts(1, 0, 1, 1));
    assert_eq!(
        failing(&db, "consumer, message_id, source, message_type, error_type, n_deliveries").await,
        [format!("test {} acme a?b handler 2", id_of(&acme))]
    );

    acme["body"] = json!("fixed");
    assert_eq!(deliver(&inbox, &[&acme, &follower]).await, counts(2, 0, 0, 0));
    assert_eq!(failing(&db, "message_id").await, [""; 0]);
}

#[tokio::test]
async fn a_record_under_the_id_from_sqs_ends_once_the_message_id_arrives() {
    let (db, inbox) = set_up().await;
    let (fixed, other) = (record("a", 3), record("b", 3));
    for whole in [&fixed, &other] {
        deliver(&inbox, &[&with(whole.clone(), "message_id", None)]).await;
    }
    assert_eq!(failing(&db, "error_type").await, ["no_message_id"; 2]);

    assert_eq!(deliver(&inbox, &[&fixed]).await, counts(1, 0, 0, 0));
    assert_eq!(failing(&db, "message_id").await, [other["messageId"].as_str().unwrap()]);
}

#[tokio::test]
async fn a_handler_that_loses_its_connection_is_recorded_on_another() {
    let (db, inbox) = set_up().await;
    assert_eq!(deliver(&inbox, &[&record("lose", 1)]).await, counts(0, 0, 1, 0));
    assert_eq!(failing(&db, "n_failures").await, ["1"]);
}

#[tokio::test]
async fn a_crash_is_recorded_from_the_third_delivery_on() {
    let (db, inbox) = set_up().await;
    for receive_count in [2, 3] {
        let started = tokio::sync::Notify::new();
        let hang = async |_: &mut Transaction<'_>, _: &Message| -> Result<(), HandlerError> {
            started.notify_one();
            std::future::pending().await
        };
        tokio::select! {
            _ = inbox.consume(event(&[record("a", receive_count)]), in_a_minute(), hang) => panic!("it ended"),
            () = started.notified() => {}
        }
    }
    assert_eq!(failing(&db, "error_type, n_deliveries").await, ["3"]);
}

#[tokio::test]
async fn a_handler_that_outlasts_the_deadline_is_recorded() {
    with_enough_time(Duration::from_millis(500), async |time| {
        let (db, inbox) = set_up().await;
        let hang = async |_: &mut Transaction<'_>, _: &Message| -> Result<(), HandlerError> {
            std::future::pending().await
        };
        let deadline = Instant::now() + DEADLINE_MARGIN + time;
        let response = inbox.consume(event(&[record("a", 1)]), deadline, hang).await;
        let recorded = failing(&db, "error_type, n_failures").await;
        if recorded.is_empty() {
            return Limit::TooShort;
        }
        assert_eq!(response.counts, counts(0, 0, 1, 0));
        assert_eq!(recorded, ["out_of_time 1"]);
        Limit::LongEnough
    })
    .await;
}

#[tokio::test]
async fn a_poison_message_holds_its_group_until_it_is_given_up() {
    let (db, inbox) = set_up().await;
    let place = json!({ "s3BucketName": "my-bucket", "s3Key": "gone" });
    let pointer = json!(["software.amazon.payloadoffloading.PayloadS3Pointer", place]).to_string();
    for receive_count in [1, 3] {
        let new = |body| with(record(body, receive_count), "outbox_source", Some("acme"));
        for (code, poison) in [
            ("panic", new("panic")),
            ("no_message_id", with(new("a"), "message_id", None)),
            ("message_id_not_uuid", with(new("a"), "message_id", Some("42"))),
            ("malformed_pointer", with(new("a"), "ExtendedPayloadSize", Some("5"))),
            ("body_in_s3", with(new(&pointer), "ExtendedPayloadSize", Some("5"))),
        ] {
            let follower = record("follower", 1);
            let has_id = !code.contains("message_id");
            let id = if has_id { id_of(&poison) } else { poison["messageId"].as_str().unwrap() };

            assert_eq!(deliver(&inbox, &[&poison, &follower]).await, counts(0, 0, 1, 1), "{code}");
            let recorded = failing(&db, "message_id, error_type, n_failures").await;
            assert_eq!(recorded, [format!("{id} {code} 1")]);

            give_all_up(&db).await;
            assert_eq!(deliver(&inbox, &[&poison, &follower]).await, counts(1, 1, 0, 0), "{code}");
            assert_eq!(failing(&db, "message_id").await, [""; 0]);
        }
    }
    assert_eq!(effects(&db).await, ["follower"; 10]);
}

#[tokio::test]
async fn a_copy_that_waits_in_vain_for_a_slow_delivery_is_no_failure() {
    let (db, inbox) = set_up().await;
    let copy = record("a", 2);
    db.run(&format!("ALTER DATABASE {} SET lock_timeout = '10ms'", db.name())).await;
    db.run(&format!("BEGIN; SELECT outbox.receive('test', '{}')", id_of(&copy))).await;
    assert_eq!(deliver(&inbox, &[&copy]).await, counts(0, 0, 1, 0));
    db.run("ROLLBACK").await;
    assert_eq!(failing(&db, "message_id").await, [""; 0]);
}

#[tokio::test]
async fn a_note_that_the_database_refuses_keeps_its_connection() {
    let (db, inbox) = set_up().await;
    db.run("DROP FUNCTION outbox.note_failure").await;
    db.run("ALTER TABLE effect ADD pid integer DEFAULT pg_backend_pid()").await;

    for (body, receive_count) in [("a", 1), ("fail", 1), ("b", 3)] {
        deliver(&inbox, &[&record(body, receive_count)]).await;
    }
    assert_eq!(effects(&db).await, ["a", "b"]);
    assert_eq!(db.value::<i64>("SELECT count(DISTINCT pid) FROM effect").await, 1);
}

#[tokio::test]
async fn a_note_that_finds_a_replica_leaves_its_message_a_new_connection() {
    let (_db, inbox) = set_up().await;
    let records = [&record("fail over", 1), &record("a", 3)];
    assert_eq!(deliver(&inbox, &records).await, counts(2, 0, 0, 0));
}

#[tokio::test]
async fn a_failure_is_logged_with_the_fields_of_every_language_even_if_it_cannot_be_recorded() {
    let (db, inbox) = set_up().await;
    db.run("DROP FUNCTION outbox.note_failure").await;
    let buffer = LogBuffer::default();
    let (warnings, writer) =
        (Logs { level: LevelFilter::WARN, format: LogFormat::Json }, buffer.clone());
    let _guard = logs::subscriber(&warnings, move || writer.clone()).set_default();

    let mut failed = record("fail", 2);
    failed["attributes"]["MessageGroupId"] = json!("another");
    let records = [&record("first", 1), &failed, &record("third", 3)];
    assert_eq!(deliver(&inbox, &records).await, counts(2, 0, 1, 0));
    assert_eq!(effects(&db).await, ["first", "third"]);

    let text = buffer.text();
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let messages: Vec<&Value> = lines.iter().map(|line| &line["message"]).collect();
    let warning = "could not record a failure";
    assert_eq!(messages, ["message failed", warning, warning], "{text}");
    for (field, value) in [
        ("consumer", "test"),
        ("messaging.message.id", failed["messageId"].as_str().unwrap()),
        ("outbox.message.id", id_of(&failed)),
        ("message_type", "order.placed.v1"),
        ("receive_count", "2"),
        ("error.type", "handler"),
    ] {
        assert_eq!(lines[0][field], value, "{field}");
    }
}
