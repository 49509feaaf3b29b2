//! `outbox replay --archive`
//!
//! A *probe* is the test message of `outbox verify`.

use outbox_archive::ObjectBuilder;
use outbox_tests::{Bucket, Database, Process, eventually};
use serde_json::json;
use std::time::Duration;

use super::{copies, n_copies, operator, replay, reply, run, sent};

/// Archives and deletes every dispatched message.
pub(crate) async fn purge(db: &Database, bucket: &Bucket) {
    purge_after(db, bucket, 0).await;
}

/// Archives and deletes the messages that were dispatched over this many hours ago.
pub(crate) async fn purge_after(db: &Database, bucket: &Bucket, hours: u32) {
    let mut purge = operator(db, "purge").await;
    purge.env("OUTBOX_ARCHIVE", bucket.archive_url());
    purge.env("OUTBOX_RETENTION_HOURS", hours.to_string());
    let ended = Process::start(purge).ended().await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
}

/// Writes an object of that day, with a message for each id.
async fn put(bucket: &Bucket, day: &str, ids: impl IntoIterator<Item = i64>) {
    let mut object = ObjectBuilder::new(day);
    for id in ids {
        let line = json!({
            "id": id, "message_id": uuid::Uuid::from_u128(id.unsigned_abs().into()), "destination": "orders",
            "message_type": "t", "content_type": "application/json", "headers": {}, "payload": id.to_string(),
            "created_at": "2026-01-01T10:00:00Z",
        });
        object.push(id, &line).unwrap();
    }
    let object = object.finish().unwrap().unwrap();
    bucket.archive().put(object, Duration::from_mins(1)).await.unwrap();
}

#[tokio::test]
async fn an_archived_message_is_replayed_unchanged_and_its_copy_is_never_replayed() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    sent(&db, 4).await;
    db.run(r#"UPDATE outbox.message SET headers = '{"n": 12345678901234567890.10}', payload = E'"\\u0000 Grüße"\n' || id"#)
        .await;
    let sent_columns = "SELECT array_agg(format('%s', (destination, coalesce(sent_as, message_id), created_at, message_type, payload,
        message_group, headers, correlation_id, content_type)) ORDER BY id) FROM outbox.message WHERE message_type = 't0'";
    let before: Vec<String> = db.value(sent_columns).await;
    purge(&db, &bucket).await;
    let of_table = reply(&db, "replay --dry-run --type t0", 1).await;
    assert!(of_table["notes"].to_string().contains(&bucket.archive_url()), "{of_table}");

    let args = format!("--type t0 --since 1day --ids same --archive {}", bucket.archive_url());
    for again in ["", " --again"] {
        assert_eq!(reply(&db, &format!("replay --dry-run {args}"), 0).await["matched"], 2);
        replay(&db, &format!("{args}{again}")).await;
        assert_eq!(db.value::<Vec<String>>(sent_columns).await, before);
        db.run("UPDATE outbox.message SET dispatched_at = now()").await;
        purge(&db, &bucket).await;
    }
}

#[tokio::test]
async fn the_archive_is_selected_by_ids_and_by_the_time_of_sending() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    sent(&db, 4).await;
    db.run("UPDATE outbox.message SET created_at = '2020-01-01', dispatched_at = now() - id * interval '1 hour'").await;
    let uuid: String = db.value("SELECT message_id::text FROM outbox.message WHERE id = 3").await;
    purge(&db, &bucket).await;
    for filters in ["4 1", &format!("--message-id {uuid}"), "--sent-since 150m --sent-until 90m"] {
        replay(&db, &format!("{filters} --ids same --archive {}", bucket.archive_url())).await;
    }
    assert_eq!(copies(&db).await, "1 4 3 2");
}

#[tokio::test]
async fn overlapping_objects_replay_each_message_once_and_in_order_even_after_a_kill() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    put(&bucket, "2026-01-01", 10..=200).await;
    put(&bucket, "2026-01-01", 150..=250).await; // A purge that crashed has archived some twice.
    put(&bucket, "2026-01-03", (1..=9).chain(251..=300)).await; // The first ones were sent late.
    put(&bucket, "2025-12-31", [400]).await; // Not read: that day is before --since.
    let args = format!("--since 2026-01-01 --ids new --archive {}", bucket.archive_url());

    let slow = format!("replay --yes --reason bug --rate 2 {args}");
    let first = Process::start(operator(&db, &slow).await);
    eventually("some copies", async || (n_copies(&db).await > 0).then_some(())).await;
    first.kill().await;
    assert_eq!(replay(&db, &args).await["replayed"], 300);
    let all: Vec<_> = (1..=300).map(|n| n.to_string()).collect();
    assert_eq!(copies(&db).await, all.join(" "));

    let with_slash = reply(&db, &format!("replay --yes --reason bug {args}/"), 0).await;
    assert_eq!(with_slash["is_earlier"], true);

    let one_day = format!("{}/dispatched/2026/01/03", bucket.archive_url());
    let preview = reply(&db, &format!("replay --dry-run --type t --archive {one_day}"), 0).await;
    assert_eq!(preview["matched"], 59);
}

#[tokio::test]
async fn an_unreadable_archive_is_reported_without_quoting_its_content() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    let from = async |address: &str| {
        run(&db, &format!("replay --yes --reason bug --ids new --type t --archive {address}")).await
    };
    for (address, cause) in [
        ("s3://no-such-bucket-here", "NoSuchBucket"),
        (bucket.archive_url().as_str(), "there is no archive at"),
        ("old/2026", "not an s3:// address"),
    ] {
        let ended = from(address).await;
        assert!(ended.output.contains(cause) && ended.code != Some(0), "{}", ended.output);
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.replay").await, 0);

    let mut object = ObjectBuilder::new("2026-01-01");
    object.push(1, &json!({"id": "secret"})).unwrap();
    let object = object.finish().unwrap().unwrap();
    bucket.archive().put(object, Duration::from_mins(1)).await.unwrap();
    let ended = from(&bucket.archive_url()).await;
    let text = &ended.output;
    assert!(text.contains("line 1 of s3://") && text.contains("--continue"), "{text}");
    assert!(!text.contains("secret") && ended.code == Some(1), "{text}");
}

#[tokio::test]
async fn messages_of_another_outbox_are_counted_but_replayed_only_on_request() {
    let (db, former, bucket) = tokio::join!(Database::fresh(), Database::fresh(), Bucket::create());
    for (db, n) in [(&former, 3), (&db, 1)] {
        sent(db, n).await;
        purge(db, &bucket).await;
    }
    let args = format!("--since 1day --ids new --archive {}", bucket.archive_url());
    let preview = reply(&db, &format!("replay --dry-run {args}"), 0).await;
    for (reply, count) in [(preview, "matched"), (replay(&db, &args).await, "replayed")] {
        assert_eq!(reply[count], 1);
        assert!(reply["notes"].to_string().contains("Left out 3 messages"), "{reply}");
    }
    assert_eq!(replay(&db, &format!("{args} --other-outboxes")).await["replayed"], 4);
}

#[tokio::test]
async fn a_probe_is_replayed_neither_from_the_table_nor_from_the_archive() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    db.run("SELECT outbox.enqueue_probe(); UPDATE outbox.message SET dispatched_at = now()").await;
    sent(&db, 1).await;
    let args = "--since 1day --ids new --to audit";
    replay(&db, args).await;
    purge(&db, &bucket).await;
    replay(&db, &format!("{args} --archive {}", bucket.archive_url())).await;
    assert_eq!(copies(&db).await, "1 1");
}

#[tokio::test]
async fn an_old_delayed_or_dead_message_does_not_hide_that_others_were_purged() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    sent(&db, 2).await;
    purge(&db, &bucket).await;
    let values = "'orders', now() - interval '30 days', CASE i WHEN 1 THEN now() END,
        CASE i WHEN 1 THEN 'refused' END, CASE i WHEN 2 THEN now() - interval '30 minutes' END";
    db.fill(2, "destination, created_at, dead_at, dead_reason, dispatched_at", values).await;

    for filter in ["--sent-since 2h", "--since 2h"] {
        let ended = run(&db, &format!("replay --dry-run {filter}")).await;
        let names_archive = ended.output.contains(&bucket.archive_url());
        assert!(ended.code == Some(2) && names_archive, "{filter}: {}", ended.output);
    }
    for (filter, has_note) in
        [("--destination orders", true), ("--sent-since 50m", false), ("4", false)]
    {
        let notes = reply(&db, &format!("replay --dry-run {filter}"), 0).await["notes"].to_string();
        assert_eq!(notes.contains(&bucket.archive_url()), has_note, "{filter}: {notes}");
    }
}
