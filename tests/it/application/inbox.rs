//! `Inbox::consume` with hand-made batches: duplicates, failures and deadlines.
//!
//! A *source* is one of many outboxes that a relay serves.
//! A message is *reported* if the response lists it as a batch item failure, for redelivery.

mod expiry;
mod failures;
mod guard;
mod shared_batches;
mod timeouts;

use std::io::{self, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use outbox_consumer::{
    BatchResponse, BusEvents, Counts, DEADLINE_MARGIN, HandlerError, Inbox, Message, Reason,
    SqsEvent, Transaction,
};
use outbox_runtime::settings::{LogFormat, Logs};
use outbox_runtime::{Program, Settings, logs};
use outbox_tests::{Database, Limit, with_enough_time};
use serde_json::{Value, json};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::util::SubscriberInitExt;
use uuid::Uuid;

/// A database with a table of effects, and an inbox under the role that a consumer needs.
async fn set_up() -> (Database, Inbox) {
    let db = Database::fresh().await;
    // The superuser is named `outbox`, so by default its tables would go into that schema.
    db.run("SET search_path TO public").await;
    db.run("CREATE TABLE effect (body text); GRANT INSERT ON effect TO outbox_consumer").await;
    let inbox = inbox(&db.url_as("outbox_consumer").await);
    (db, inbox)
}

fn inbox(url: &str) -> Inbox {
    let settings = Settings::from_vars(Program::Consumer, [("OUTBOX_DATABASE_URL", url)]).unwrap();
    Inbox::new(outbox_runtime::pool(&settings.database).unwrap(), "test")
}

/// A batch of these bodies, each with a new message id.
fn batch<'a>(bodies: impl IntoIterator<Item = &'a str>) -> Vec<Value> {
    let record = |(n, body): (usize, &str)| {
        json!({
            "messageId": n.to_string(), "body": body, "eventSourceARN": "arn:aws:sqs:r:0:orders",
            "messageAttributes": {
                "message_id": { "stringValue": Uuid::new_v4(), "dataType": "String" },
            },
        })
    };
    bodies.into_iter().enumerate().map(record).collect()
}

fn event(records: &[Value]) -> SqsEvent {
    serde_json::from_value(json!({ "Records": records })).unwrap()
}

fn in_a_minute() -> Instant {
    Instant::now() + Duration::from_mins(1)
}

fn reported(response: &BatchResponse) -> Vec<&str> {
    response.batch_item_failures.iter().map(|failure| &*failure.item_identifier).collect()
}

fn counts(handled: usize, copies: usize, failed: usize, not_tried: usize) -> Counts {
    Counts { handled, copies, failed, not_tried }
}

/// Inserts the body as a row. Certain bodies then trigger a fault.
async fn handler(transaction: &mut Transaction<'_>, message: &Message) -> Result<(), HandlerError> {
    transaction.execute("INSERT INTO effect VALUES ($1)", &[&message.body]).await?;
    match &*message.body {
        "fail" => Err(Reason("it was told to fail").into()),
        "panic" => panic!("it was told to panic"),
        "pass over" => {
            drop(transaction.batch_execute("SELECT 1 / 0").await);
            Ok(())
        }
        "undo" => {
            let savepoint = transaction.transaction().await?;
            drop(savepoint.batch_execute("INSERT INTO effect VALUES (1 / 0)").await);
            Ok(savepoint.rollback().await?)
        }
        "fail over" => {
            let sql = "SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY";
            Ok(transaction.batch_execute(sql).await?)
        }
        "lose" => {
            let sql = "SELECT pg_terminate_backend(pg_backend_pid())";
            transaction.batch_execute(sql).await?;
            Ok(())
        }
        "end" => Ok(transaction.batch_execute("ROLLBACK").await?),
        "hang" => Ok(transaction.batch_execute("SELECT pg_sleep(60)").await?),
        _ => Ok(()),
    }
}

async fn effects(db: &Database) -> Vec<String> {
    let rows = db.client.query("SELECT body FROM effect ORDER BY body", &[]).await.unwrap();
    rows.iter().map(|row| row.get(0)).collect()
}

#[tokio::test]
async fn duplicates_have_no_second_effect_in_the_same_or_a_later_batch() {
    let (db, inbox) = set_up().await;
    let mut records = batch(["a", "b"]);
    records.push(records[0].clone());
    let first = inbox.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!((reported(&first), first.counts), (vec![], counts(2, 1, 0, 0)));
    let again = inbox.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!((reported(&again), again.counts), (vec![], counts(0, 3, 0, 0)));
    assert_eq!(effects(&db).await, ["a", "b"]);
}

/// A Custom Event Bus's batch of these bodies. The same position has the same id in every batch.
fn bus_events(bodies: &[&str]) -> BusEvents {
    let event = |(id, body)| {
        let metadata = json!({ "message_id": Uuid::from_u128(id) });
        json!({ "detail-type": "t", "detail": { "metadata": metadata, "data": body } })
    };
    serde_json::from_value((1..).zip(bodies).map(event).collect()).unwrap()
}

#[tokio::test]
async fn a_bus_batch_stops_at_its_first_failure_and_resumes_there_on_redelivery() {
    let (db, inbox) = set_up().await;
    for fault in ["fail", "panic", "pass over", "end", "lose"] {
        let events = bus_events(&["a", fault, "c"]);
        let error = inbox.consume_events(events, in_a_minute(), handler).await.unwrap_err();
        assert_eq!((error.counts.failed, error.counts.not_tried), (1, 1), "{fault}");
        assert_eq!(effects(&db).await, ["a"], "{fault}");
    }
    let again = inbox.consume_events(bus_events(&["a", "b", "c"]), in_a_minute(), handler).await;
    assert_eq!(again, Ok(counts(2, 1, 0, 0)));
    assert_eq!(effects(&db).await, ["a", "b", "c"]);
}

#[tokio::test]
async fn a_bus_batch_fails_if_an_event_is_unreadable_or_was_not_tried() {
    let (_db, inbox) = set_up().await;
    let late = inbox.consume_events(bus_events(&["a"]), Instant::now(), handler).await;
    assert_eq!(late.unwrap_err().counts, counts(0, 0, 0, 1));
    let no_id = serde_json::from_value(json!({ "detail-type": "t", "detail": {} })).unwrap();
    let unreadable = inbox.consume_events(no_id, in_a_minute(), handler).await;
    assert_eq!(unreadable.unwrap_err().counts, counts(0, 0, 1, 0));
}

/// The cases in `clients/cases.json` all have the same `message_id`. The only duplicate is the
/// source `default`, which counts as no source.
#[tokio::test]
async fn equal_ids_of_two_sources_are_not_duplicates_and_plain_sql_derives_the_same_inbox_id() {
    let (db, inbox) = set_up().await;
    let cases: Value = serde_json::from_str(include_str!("../../../clients/cases.json")).unwrap();
    let cases = cases["inbox_ids"].as_array().unwrap();
    let mut records = batch(cases.iter().map(|_| "a"));
    for (record, case) in records.iter_mut().zip(cases) {
        record["messageAttributes"] = json!({
            "message_id": { "stringValue": case["message_id"] },
            "outbox_source": { "stringValue": case["source"] },
        });
    }
    for (record, case) in event(&records).records.iter().zip(cases) {
        assert_eq!(json!(Message::read(record).unwrap().inbox_id()), case["inbox_id"]);
    }
    let first = inbox.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!(first.counts, counts(cases.len() - 1, 1, 0, 0));
    let again = inbox.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!(again.counts, counts(0, cases.len(), 0, 0));

    let (_, from_statement) = include_str!("../../../docs/many-outboxes/applications.md")
        .split_once("\nSELECT outbox.receive($1,")
        .unwrap();
    let sql = format!("SELECT outbox.receive($1,{}", from_statement.split_once(';').unwrap().0);
    let client = crate::database::roles::connect_as(&db, "outbox_consumer").await;
    for case in cases {
        let (source, id) = (case["source"].as_str(), case["message_id"].as_str());
        let row = client.query_one(&sql, &[&"test", &source, &id]).await.unwrap();
        assert!(!row.get::<_, bool>(0), "{case}");
    }
}

/// One container is frozen before its commit, while another receives a duplicate.
#[tokio::test]
async fn a_duplicate_waits_for_the_first_delivery_and_is_handled_if_that_rolls_back() {
    let (db, inbox) = set_up().await;
    let records = batch(["a"]);
    let message_id = records[0]["messageAttributes"]["message_id"]["stringValue"].clone();
    let mut other = db.connect().await;
    let first = other.transaction().await.unwrap();
    let message_id: Uuid = message_id.as_str().unwrap().parse().unwrap();
    assert!(outbox_producer::receive(&first, "test", message_id).await.unwrap());
    let (response, ()) =
        tokio::join!(inbox.consume(event(&records), in_a_minute(), handler), async {
            db.lock_waits(1).await;
            first.rollback().await.unwrap();
        });
    assert_eq!(response.counts, counts(1, 0, 0, 0));
}

#[tokio::test]
async fn a_failed_message_is_reported_has_no_effect_and_is_handled_on_redelivery() {
    let (db, inbox) = set_up().await;
    let records = batch(["a", "fail", "panic", "pass over", "b"]);
    let response = inbox.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!((reported(&response), response.counts), (vec!["1", "2", "3"], counts(2, 0, 3, 0)));
    assert_eq!(effects(&db).await, ["a", "b"]);

    let calls = AtomicUsize::new(0);
    let fixed_handler = async |_: &mut Transaction<'_>, _: &Message| -> Result<(), HandlerError> {
        calls.fetch_add(1, Ordering::SeqCst);
        Ok(())
    };
    let again = inbox.consume(event(&records), in_a_minute(), fixed_handler).await;
    assert_eq!((again.counts, calls.into_inner()), (counts(3, 2, 0, 0), 3));
}

#[tokio::test]
async fn an_error_that_a_handler_rolls_back_to_a_savepoint_does_not_fail_its_message() {
    let (db, inbox) = set_up().await;
    let response = inbox.consume(event(&batch(["undo"])), in_a_minute(), handler).await;
    assert_eq!(response.counts, counts(1, 0, 0, 0));
    assert_eq!(effects(&db).await, ["undo"]);
}

/// Runs each body as a statement.
async fn execute(transaction: &mut Transaction<'_>, message: &Message) -> anyhow::Result<()> {
    Ok(transaction.batch_execute(&message.body).await?)
}

#[tokio::test]
async fn a_failure_is_logged_with_its_code_and_object_names_but_never_with_values() {
    let (_db, inbox) = set_up().await;
    let buffer = LogBuffer::default();
    let (everything, writer) =
        (Logs { level: LevelFilter::TRACE, format: LogFormat::Json }, buffer.clone());
    let _guard = logs::subscriber(&everything, move || writer.clone()).set_default();
    let failures = [
        ("SELECT * FROM nowhere", "42P01", "relation \"nowhere\" does not exist"),
        ("SELECT nothing FROM effect", "42703", "column \"nothing\" does not exist"),
        ("SELECT nothing(1)", "42883", "function nothing(integer) does not exist"),
        ("SELECT * FROM outbox.audit", "42501", "permission denied for table audit"),
        ("SELECT 's3cret'::text::regclass", "42P01", "refused"),
        ("SELECT 's3cret'::regclass", "42P01", "refused"),
        ("SELECT nextval('s3cret')", "42P01", "refused"),
        ("DO $$BEGIN EXECUTE 'SELECT FROM s3cret'; END$$", "42P01", "refused"),
        ("DO $$BEGIN RAISE 's3cret' USING ERRCODE = '42501'; END$$", "42501", "refused"),
        ("SELECT s3cret s3cret s3cret", "42601", "refused"),
        ("SELECT 's3cret'::integer", "22P02", "refused"),
        ("COMMIT", "42704", "must not commit"),
        ("ROLLBACK", "34000", "ended the inbox's transaction"),
        ("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", "25001", "before any query"),
    ];
    let records = batch(failures.map(|(sql, ..)| sql));
    let response = inbox.consume(event(&records), in_a_minute(), execute).await;
    assert_eq!(response.counts, counts(0, 0, failures.len(), 0));
    let text = buffer.text();
    assert!(!text.contains("s3cret"), "{text}");
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let logged: Vec<Value> = lines.filter(|line| line["message"] == "message failed").collect();
    for ((sql, code, error), logged) in failures.into_iter().zip(&logged) {
        assert_eq!(logged["error.type"], code, "{sql}");
        assert!(logged["error"].as_str().unwrap().contains(error), "{sql}: {logged}");
    }
    assert_eq!(logged.len(), failures.len());
}

#[tokio::test]
async fn a_failure_to_connect_is_logged_with_its_cause() {
    let db = Database::fresh().await;
    let inbox = inbox(&db.url().replace(db.name(), "misspelt"));
    let buffer = LogBuffer::default();
    let (errors, writer) =
        (Logs { level: LevelFilter::ERROR, format: LogFormat::Json }, buffer.clone());
    let _guard = logs::subscriber(&errors, move || writer.clone()).set_default();

    inbox.consume(event(&batch(["a"])), in_a_minute(), handler).await.into_result().unwrap_err();
    let text = buffer.text();
    assert!(text.contains("3D000") && text.contains("misspelt"), "{text}");
}

#[derive(Clone, Default)]
struct LogBuffer(Arc<Mutex<Vec<u8>>>);

impl LogBuffer {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

impl Write for LogBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn an_unreadable_message_is_reported_and_the_rest_are_handled() {
    let (db, inbox) = set_up().await;
    let mut records = batch(["nameless", "a"]);
    records[0]["messageAttributes"] = json!({});
    let response = inbox.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!((reported(&response), response.counts), (vec!["0"], counts(1, 0, 1, 0)));
    assert_eq!(effects(&db).await, ["a"]);
}

/// Two messages, the first of which has a body of five bytes in S3.
fn batch_with_one_in_s3() -> Vec<Value> {
    let mut records = batch(["", "a"]);
    let place = json!({ "s3BucketName": "my-bucket", "s3Key": "outbox/1" });
    let class = "software.amazon.payloadoffloading.PayloadS3Pointer";
    records[0]["body"] = json!(json!([class, place]).to_string());
    records[0]["messageAttributes"]["ExtendedPayloadSize"] =
        json!({ "stringValue": "5", "dataType": "Number" });
    records
}

#[tokio::test]
async fn a_panic_while_a_body_is_fetched_fails_only_its_message() {
    let (db, inbox) = set_up().await;
    let inbox = inbox.fetching_by(|pointer| async move {
        assert_eq!(pointer.bytes, 0, "it was told to panic");
        Ok(String::new())
    });
    let records = batch_with_one_in_s3();
    let response = inbox.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!((reported(&response), response.counts), (vec!["0"], counts(1, 0, 1, 0)));
    assert_eq!(effects(&db).await, ["a"]);
}

#[tokio::test]
async fn a_body_in_s3_is_fetched_and_a_missing_fetcher_or_truncated_body_fails_only_its_message() {
    let (db, inbox) = set_up().await;
    let records = batch_with_one_in_s3();
    let response = inbox.clone().consume(event(&records), in_a_minute(), handler).await;
    assert_eq!((reported(&response), response.counts), (vec!["0"], counts(1, 0, 1, 0)));

    let fetching = |body: &'static str| {
        inbox.clone().fetching_by(move |pointer| async move {
            assert_eq!((&*pointer.bucket, &*pointer.key), ("my-bucket", "outbox/1"));
            Ok(body.to_owned())
        })
    };
    let cut_off = fetching("larg").consume(event(&records), in_a_minute(), handler).await;
    assert_eq!(cut_off.counts, counts(0, 1, 1, 0));
    let whole = fetching("large").consume(event(&records), in_a_minute(), handler).await;
    assert_eq!(whole.counts, counts(1, 1, 0, 0));
    assert_eq!(effects(&db).await, ["a", "large"]);
}

#[tokio::test]
async fn on_a_fifo_queue_a_failure_skips_the_rest_of_its_group_but_not_other_groups() {
    let (db, inbox) = set_up().await;
    let mut records = batch(["a1", "fail", "a3", "b1", "a4", "nameless", "c2", "b2"]);
    let groups = ["a", "a", "a", "b", "a", "c", "c", "b"];
    for (record, group) in records.iter_mut().zip(groups) {
        record["eventSourceARN"] = json!("arn:aws:sqs:us-east-1:000000000000:orders.fifo");
        record["attributes"] = json!({ "MessageGroupId": group });
    }
    records[5]["messageAttributes"] = json!({});
    let response = inbox.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!(reported(&response), ["1", "2", "4", "5", "6"]);
    assert_eq!(response.counts, counts(3, 0, 2, 3));
    assert_eq!(effects(&db).await, ["a1", "b1", "b2"]);
}

#[tokio::test]
async fn a_lost_connection_leaves_the_rest_to_the_next_delivery() {
    let (db, inbox) = set_up().await;
    let records = batch(["a", "lose", "b", "c"]);
    let response = inbox.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!((reported(&response), response.counts), (vec!["1", "2", "3"], counts(1, 0, 1, 2)));
    let again = inbox.consume(event(&records[2..]), in_a_minute(), handler).await;
    assert_eq!(again.counts, counts(2, 0, 0, 0), "with a new connection");
    assert_eq!(effects(&db).await, ["a", "b", "c"]);
}

/// A connection to a replica passes every ping, but would fail each message until the message
/// reaches the dead-letter queue.
#[tokio::test]
async fn after_a_failover_the_connection_to_the_replica_is_replaced() {
    let (db, inbox) = set_up().await;
    let first = inbox.consume(event(&batch(["fail over"])), in_a_minute(), handler).await;
    assert_eq!(first.counts, counts(1, 0, 0, 0));
    let records = batch(["a", "b"]);
    let response = inbox.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!((reported(&response), response.counts), (vec!["0", "1"], counts(0, 0, 1, 1)));
    let again = inbox.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!(again.counts, counts(2, 0, 0, 0), "with a connection to the primary");
    assert_eq!(effects(&db).await, ["a", "b", "fail over"]);
}

#[tokio::test]
async fn without_a_database_the_whole_batch_is_reported() {
    let inbox = inbox("postgres://nobody@127.0.0.1:1/nowhere");
    let response = inbox.consume(event(&batch(["a", "b"])), in_a_minute(), handler).await;
    assert_eq!((reported(&response), response.counts), (vec!["0", "1"], counts(0, 0, 0, 2)));
}

#[tokio::test]
async fn at_the_deadline_the_current_message_is_rolled_back_and_reported_with_the_rest() {
    with_enough_time(Duration::from_secs(1), async |time| {
        let (db, inbox) = set_up().await;
        let records = batch(["a", "hang", "b"]);
        let deadline = Instant::now() + DEADLINE_MARGIN + time;
        let response = inbox.consume(event(&records), deadline, handler).await;
        assert!(Instant::now() < deadline, "there is time to answer");
        if response.counts.not_tried > 1 {
            return Limit::TooShort;
        }
        assert_eq!((reported(&response), response.counts), (vec!["1", "2"], counts(1, 0, 1, 1)));
        assert_eq!(effects(&db).await, ["a"]);
        let fixed_handler =
            async |_: &mut Transaction<'_>, _: &Message| -> Result<(), HandlerError> { Ok(()) };
        let again = inbox.consume(event(&records[1..]), in_a_minute(), fixed_handler).await;
        assert_eq!(again.counts, counts(2, 0, 0, 0), "no statement still locks the message");
        Limit::LongEnough
    })
    .await;
}

#[tokio::test]
async fn a_handler_that_ends_the_transaction_fails_its_message() {
    let (db, inbox) = set_up().await;
    let response = inbox.consume(event(&batch(["end", "a"])), in_a_minute(), handler).await;
    assert_eq!((reported(&response), response.counts), (vec!["0"], counts(1, 0, 1, 0)));
    assert_eq!(effects(&db).await, ["a"]);
}

/// One message waits for its body from S3, and one for another container's transaction.
#[tokio::test]
async fn a_message_that_hangs_before_its_handler_leaves_time_for_the_rest_of_the_batch() {
    with_enough_time(Duration::from_secs(4), async |time| {
        let (db, inbox) = set_up().await;
        let mut records = batch(["", "held", "a"]);
        let place = json!({ "s3BucketName": "my-bucket", "s3Key": "outbox/1" });
        records[0]["body"] = json!(json!(["pointer", place]).to_string());
        records[0]["messageAttributes"]["ExtendedPayloadSize"] =
            json!({ "stringValue": "5", "dataType": "Number" });
        let id = records[1]["messageAttributes"]["message_id"]["stringValue"].as_str().unwrap();
        let mut other = db.connect().await;
        let first = other.transaction().await.unwrap();
        assert!(outbox_producer::receive(&first, "test", id.parse().unwrap()).await.unwrap());

        let inbox = inbox.fetching_by(|_| std::future::pending());
        let deadline = Instant::now() + DEADLINE_MARGIN + time;
        let response = inbox.consume(event(&records), deadline, handler).await;
        if reported(&response).len() == records.len() {
            return Limit::TooShort;
        }
        assert_eq!((reported(&response), response.counts), (vec!["0", "1"], counts(1, 0, 2, 0)));
        assert_eq!(effects(&db).await, ["a"]);
        Limit::LongEnough
    })
    .await;
}

#[tokio::test]
async fn no_message_is_started_after_the_deadline() {
    let (db, inbox) = set_up().await;
    let response = inbox.consume(event(&batch(["a"])), Instant::now(), handler).await;
    assert_eq!((reported(&response), response.counts), (vec!["0"], counts(0, 0, 0, 1)));
    assert_eq!(effects(&db).await, [""; 0]);
}

#[tokio::test]
async fn each_consumer_handles_a_message_once() {
    let (db, inbox) = set_up().await;
    let records = batch(["a"]);
    inbox.consume(event(&records), in_a_minute(), handler).await.into_result().unwrap();
    let url = db.url_as("outbox_consumer").await;
    let settings =
        Settings::from_vars(Program::Consumer, [("OUTBOX_DATABASE_URL", &*url)]).unwrap();
    let other = Inbox::new(outbox_runtime::pool(&settings.database).unwrap(), "other");
    let response = other.consume(event(&records), in_a_minute(), handler).await;
    assert_eq!(response.counts, counts(1, 0, 0, 0));
    assert_eq!(effects(&db).await, ["a", "a"]);
}
