//! `outbox purge` with an archive, and enqueueing archived messages again.

use outbox_tests::{Bucket, Database, Process, Queue, program};
use serde_json::{Value, json};

use super::command;
use super::enqueue::enqueue;

#[tokio::test]
async fn archived_messages_can_be_enqueued_again_unchanged() {
    let db = Database::fresh().await;
    let bucket = Bucket::create().await;
    db.run(
        r#"INSERT INTO outbox.message (destination, message_type, payload, message_group, headers, correlation_id,
               traceparent, tracestate, content_type)
           VALUES ('orders', 't', E'{"z": "\\u0000 Grüße \U0001F980",\n "a": 1.10}', 'g', '{"tenant": "acme", "n": 1.50}',
                   'order-42', '00-aa-bb-01', 'a=1', 'text/plain'),
                  ('orders', 't', ' ', NULL, '{}', NULL, NULL, NULL, 'application/json')"#,
    )
    .await;
    let sent_columns = "SELECT array_agg(format('%s', (destination, message_id, message_type, payload, message_group,
        headers, correlation_id, traceparent, tracestate, content_type)) ORDER BY id) FROM outbox.message";
    let before: Vec<String> = db.value(sent_columns).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '8 days'").await;

    let mut purge = command(&db.url_as("outbox_admin").await, &["purge", "--output", "json"]);
    purge
        .env("OUTBOX_RETENTION_HOURS", "168")
        .env("OUTBOX_ARCHIVE", bucket.archive_url())
        .env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    let ended = Process::start(purge).ended().await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    let report: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!((&report["purged"], &report["archived"]), (&json!(2), &json!(2)));
    assert_eq!(db.count("dispatched").await, 0);

    let lines: Vec<String> = bucket.objects().await.into_values().flatten().collect();
    let input = lines.join("\n");
    let producer = db.url_as("outbox_producer").await;
    for _ in 0..2 {
        let (code, output) = enqueue(&producer, &input, &[]).await;
        assert_eq!(code, Some(0), "{output}");
    }
    assert_eq!(db.value::<Vec<String>>(sent_columns).await, before);
}

#[tokio::test]
async fn purge_exits_with_1_and_deletes_nothing_if_it_cannot_write_the_archive() {
    let db = Database::fresh().await;
    crate::operations::archive::old(&db, 3).await;
    let mut purge = command(&db.url(), &["purge"]);
    let nowhere = "s3://no-such-bucket-here/outbox";
    purge
        .env("OUTBOX_RETENTION_HOURS", "168")
        .env("OUTBOX_ARCHIVE", nowhere)
        .env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    let ended = Process::start(purge).ended().await;
    assert_eq!(ended.code, Some(1), "{}", ended.output);
    let text = super::sentence(&ended);
    assert!(text.contains(nowhere) && text.contains("NoSuchBucket"), "{text}");
    assert_eq!(db.count("dispatched").await, 3);
}

#[tokio::test]
async fn a_purge_that_fails_midway_prints_its_progress_and_the_error() {
    let db = Database::fresh().await;
    crate::operations::archive::old(&db, 1_000).await;
    crate::operations::purge::fail_deletes(&db, "= 2", "RAISE 'fault' USING ERRCODE = '23514'")
        .await;
    let ended = super::outbox_with_retention(&db.url(), &["purge", "--output", "json"]).await;
    assert_eq!(ended.code, Some(1), "{}", ended.output);
    let report: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!((&report["purged"], &report["drained"]), (&json!(100), &json!(false)));
    assert!(ended.output.contains("outbox: database error 23514: fault"), "{}", ended.output);
}

#[tokio::test]
async fn an_archive_setting_that_is_not_an_s3_url_is_rejected() {
    let mut purge = program("outbox");
    purge.arg("purge").env("OUTBOX_DATABASE_URL", "postgres://nobody@127.0.0.1:1/nothing");
    purge.env("OUTBOX_ARCHIVE", "my-archive/outbox");
    let ended = Process::start(purge).ended().await;
    assert_eq!(ended.code, Some(2));
    let text = super::sentence(&ended);
    assert!(
        text.starts_with("OUTBOX_ARCHIVE: the value (not shown)") && text.contains("s3://"),
        "{text}"
    );
}
