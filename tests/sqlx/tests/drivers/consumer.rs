use std::io::Read;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outbox_consumer::sqlx::{Inbox, Schema};
use outbox_consumer::{BatchResponse, Counts, Message, SqsEvent, Transaction};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Executor, PgTransaction};
use tracing::instrument::WithSubscriber;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;

use crate::cases;
use crate::database::Database;

const FIRST: &str = "INSERT INTO effect VALUES ('first')";
const LAST: &str = "INSERT INTO effect VALUES ('last')";
const FAILING: &str =
    "SELECT concat_ws(' ', error_type, message_type, source, n_deliveries) FROM outbox.failing";

async fn set_up(schema: &str) -> Database {
    let db = Database::with_schema(schema).await;
    db.execute("CREATE TABLE public.effect (name text UNIQUE INITIALLY DEFERRED)").await;
    db
}

/// Both handlers run the body as SQL.
async fn on_sqlx(tx: &mut PgTransaction<'_>, message: &Message) -> anyhow::Result<()> {
    end_as_asked(message, tx.execute(AssertSqlSafe(&*message.body)).await.err().map(Into::into))
}

async fn on_tokio(tx: &mut Transaction<'_>, message: &Message) -> anyhow::Result<()> {
    end_as_asked(message, tx.batch_execute(&message.body).await.err().map(Into::into))
}

fn end_as_asked(message: &Message, error: Option<anyhow::Error>) -> anyhow::Result<()> {
    assert!(!message.body.ends_with("-- panic"));
    anyhow::ensure!(!message.body.ends_with("-- fail"), "s3cret");
    error.filter(|_| !message.body.ends_with("-- ignore")).map_or(Ok(()), Err)
}

/// Equal bodies are duplicates.
fn record(body: &str) -> Value {
    let id = outbox_producer::message_id_for("t", body);
    json!({"messageId": id, "body": body, "messageAttributes": {"message_id": {"stringValue": id}}})
}

fn event(records: &[Value]) -> SqsEvent {
    serde_json::from_value(json!({ "Records": records })).unwrap()
}

fn in_a_minute() -> Instant {
    Instant::now() + Duration::from_mins(1)
}

fn counts(handled: usize, copies: usize, failed: usize, not_tried: usize) -> Counts {
    Counts { handled, copies, failed, not_tried }
}

#[derive(Debug, PartialEq)]
struct Outcome {
    response: BatchResponse,
    log: String,
    effects: Vec<String>,
    inbox: Vec<String>,
    failing: Vec<String>,
}

/// Runs a batch, and empties the tables again. Lambda's runtime may need the future to be `Send`.
async fn outcome(db: &Database, batch: impl Future<Output = BatchResponse> + Send) -> Outcome {
    let (mut reader, writer) = std::io::pipe().unwrap();
    let subscriber =
        tracing_subscriber::fmt().without_time().with_writer(Arc::new(writer)).finish();
    let ours = Targets::new().with_target("outbox_consumer", tracing::Level::INFO);
    let response = batch.with_subscriber(subscriber.with(ours)).await;
    let mut log = vec![0; 1 << 16];
    let length = reader.read(&mut log).unwrap();
    let log = String::from_utf8_lossy(&log[..length]).into_owned();
    let effects = db.texts("SELECT name FROM effect ORDER BY 1").await;
    let inbox = db.texts("SELECT message_id::text FROM outbox.inbox ORDER BY 1").await;
    let failing = db.texts(FAILING).await;
    db.execute("DELETE FROM effect; DELETE FROM outbox.inbox; DELETE FROM outbox.inbox_failure")
        .await;
    Outcome { response, log, effects, inbox, failing }
}

async fn with_both_drivers(db: &Database, records: &[Value]) -> Outcome {
    let ours = Inbox::new(db.sqlx.clone(), "mail");
    let theirs = outbox_consumer::Inbox::new(db.tokio.clone(), "mail");
    let ours = outcome(db, ours.consume(event(records), in_a_minute(), on_sqlx)).await;
    assert_eq!(ours, outcome(db, theirs.consume(event(records), in_a_minute(), on_tokio)).await);
    ours
}

#[tokio::test]
async fn a_failure_undoes_only_its_message_and_is_logged_without_values() {
    let db = set_up("outbox").await;
    for (end, code) in [
        ("-- fail", "handler"),
        ("-- panic", "panic"),
        ("SELECT 1 / 0 -- ignore", "25P02"),
        ("ROLLBACK", "34000"),
        ("SELECT 's3cret'::int", "22P02"),
        ("SELECT 's3cret'::regclass", "42P01"),
        ("TABLE missing", "42P01"),
        ("INSERT INTO effect VALUES ('s3cret') -- The commit fails.", "23505"),
    ] {
        let failing = format!("INSERT INTO effect VALUES ('s3cret'); {end}");
        let found = with_both_drivers(&db, &[FIRST, &failing, FIRST, LAST].map(record)).await;
        assert_eq!((found.response.counts, found.inbox.len()), (counts(2, 1, 1, 0), 2), "{end}");
        assert_eq!(found.effects, ["first", "last"]);
        assert_eq!(found.failing, [code]);
        assert!(found.log.contains(code) && !found.log.contains("s3cret"), "{}", found.log);
    }
}

/// The next batch gets a working connection.
#[tokio::test]
async fn a_lost_or_read_only_connection_ends_the_batch() {
    let db = set_up("outbox").await;
    let lost = [FIRST, "SELECT pg_terminate_backend(pg_backend_pid())", LAST].map(record);
    let replica = ["SET default_transaction_read_only = on", FIRST, LAST].map(record);
    for records in [lost, replica] {
        assert_eq!(with_both_drivers(&db, &records).await.response.counts, counts(1, 0, 1, 1));
        assert_eq!(with_both_drivers(&db, &[record(LAST)]).await.effects, ["last"]);
    }
}

#[tokio::test]
async fn both_drivers_derive_the_expected_inbox_id_from_message_id_and_source() {
    let db = set_up("outbox").await;
    for case in cases::list("inbox_ids") {
        let mut record = record(FIRST);
        record["messageAttributes"] = json!({
            "message_id": {"stringValue": case["message_id"]},
            "outbox_source": {"stringValue": case["source"]},
        });
        assert_eq!(with_both_drivers(&db, &[record]).await.inbox, [case["inbox_id"].clone()]);
    }
}

#[tokio::test]
async fn a_handler_that_outlasts_the_deadline_is_rolled_back() {
    let db = set_up("outbox").await;
    let inbox = Inbox::new(db.sqlx.clone(), "mail");
    let hanging = async |tx: &mut PgTransaction<'_>, message: &Message| {
        on_sqlx(tx, message).await?;
        std::future::pending::<anyhow::Result<()>>().await
    };
    let batch = event(&[FIRST, LAST].map(record));
    let hasty = inbox.clone().with_margin(Duration::from_secs(57));
    assert_eq!(
        hasty.consume(batch.clone(), in_a_minute(), hanging).await.counts,
        counts(0, 0, 1, 1)
    );
    assert_eq!(db.texts(FAILING).await, ["out_of_time"]);
    assert_eq!(inbox.consume(batch, in_a_minute(), on_sqlx).await.counts, counts(2, 0, 0, 0));
    assert_eq!(db.texts(FAILING).await, [""; 0]);
}

#[tokio::test]
async fn an_unreadable_message_is_recorded_and_can_be_given_up() {
    let db = set_up("outbox").await;
    let inbox = Inbox::new(db.sqlx.clone(), "mail");
    let mut unreadable = record(FIRST);
    unreadable["attributes"] = json!({"ApproximateReceiveCount": "3"});
    for (name, value) in
        [("ExtendedPayloadSize", "5"), ("message_type", "t"), ("outbox_source", "acme")]
    {
        unreadable["messageAttributes"][name] = json!({"stringValue": value});
    }
    let records = [unreadable];
    let consume = || inbox.consume(event(&records), in_a_minute(), on_sqlx);

    assert_eq!(consume().await.counts, counts(0, 0, 1, 0));
    assert_eq!(db.texts(FAILING).await, ["malformed_pointer t acme 3"]);
    db.execute("SELECT outbox.give_up('mail', ARRAY(SELECT inbox_id FROM outbox.failing), 'test', '{}', 'poison')").await;
    assert_eq!(consume().await.counts, counts(0, 1, 0, 0));
}

#[tokio::test]
async fn an_inbox_in_another_schema_handles_messages_until_its_pool_is_closed() {
    let db = set_up("other").await;
    let inbox = Inbox::new(db.sqlx.clone(), "mail").in_schema(&Schema::new("other").unwrap());
    let consume = || inbox.consume(event(&[FIRST, FIRST].map(record)), in_a_minute(), on_sqlx);
    assert_eq!(consume().await.counts, counts(1, 1, 0, 0));
    db.sqlx.close().await;
    assert_eq!(consume().await.counts, counts(0, 0, 0, 2));
}

#[tokio::test]
async fn an_inbox_purges_expired_rows_in_its_schema_and_survives_a_failed_purge() {
    let db = set_up("billing").await;
    let moment = Duration::from_micros(1);
    let consume = async |name: &str| {
        let records = ["SELECT 1", "COMMIT", "SELECT 2", "SELECT 2"].map(record);
        let inbox = Inbox::new(db.sqlx.clone(), name).keeping(moment);
        let inbox = inbox.in_schema(&Schema::new("billing").unwrap());
        inbox.consume(event(&records), in_a_minute(), on_sqlx).await.counts
    };
    let rows = "SELECT consumer FROM billing.inbox ORDER BY 1";

    assert_eq!(consume("a").await, counts(2, 1, 1, 0));
    assert_eq!(db.texts(rows).await, ["a"]);

    db.execute("DROP FUNCTION billing.purge_inbox").await;
    assert_eq!(consume("b").await, counts(2, 1, 1, 0));
    assert_eq!(db.texts(rows).await, ["a", "b", "b"]);
}
