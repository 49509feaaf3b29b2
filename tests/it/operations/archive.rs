//! Archiving: a purge never deletes a message before S3 has acknowledged an object that contains
//! it.
//!
//! The scripted S3 can store an object and hold back its response, so tests control what happens in
//! between without relying on timing. Some tests that need no fault use the emulator's S3.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outbox_ops::purge::PurgeReport;
use outbox_store::TimeLimits;
use outbox_tests::endpoint::{Answer, Gate};
use outbox_tests::{Bucket, Database, Limit, Queue, ScriptedS3, with_enough_time};
use serde_json::{Value, json};

use crate::database::statement;
use crate::operations::purge::{Failed, TestPurge, WEEK, left, one_to_purge_and_four_to_keep};

/// Inserts `n` messages that are past retention, dispatched in id order.
pub(crate) async fn old(db: &Database, n: i64) -> Vec<i64> {
    let ids = db.pending(n).await;
    db.run(
        "UPDATE outbox.message
         SET dispatched_at = '2026-01-15T12:00:00Z'::timestamptz + id * interval '1 millisecond',
             broker_message_id = 'b' || id, attempts = 1
         WHERE dispatched_at IS NULL",
    )
    .await;
    ids
}

fn purge_into(db: &Database, s3: &ScriptedS3) -> TestPurge {
    TestPurge::of(&db.url()).archiving(s3.archive().location(), s3.sdk_config())
}

async fn purge(db: &Database, s3: &ScriptedS3) -> Result<PurgeReport, Failed> {
    purge_into(db, s3).run().await
}

async fn purge_into_bucket(db: &Database, bucket: &Bucket) -> PurgeReport {
    let purge =
        TestPurge::of(&db.url()).archiving(bucket.archive().location(), Queue::sdk_config());
    purge.run().await.unwrap()
}

/// The counts of a report: purged, archived, objects.
fn counts(report: &PurgeReport) -> (u64, u64, u64) {
    (report.purged, report.archived, report.objects)
}

/// The payloads in the archive by id; copies of a row must be the same.
fn payloads(objects: &BTreeMap<String, Vec<String>>) -> BTreeMap<i64, String> {
    let mut payloads = BTreeMap::new();
    for line in objects.values().flatten() {
        let line: Value = serde_json::from_str(line).unwrap();
        let payload = line["payload"].as_str().unwrap().to_owned();
        let other = payloads.insert(line["id"].as_i64().unwrap(), payload.clone());
        assert!(other.is_none_or(|other| other == payload), "{line}");
    }
    payloads
}

fn ids(objects: &BTreeMap<String, Vec<String>>) -> Vec<i64> {
    payloads(objects).into_keys().collect()
}

#[tokio::test]
async fn only_dispatched_messages_past_retention_are_archived_and_purged() {
    let db = Database::fresh().await;
    let bucket = Bucket::create().await;
    let kept = one_to_purge_and_four_to_keep(&db).await;
    let report = purge_into_bucket(&db, &bucket).await;
    assert_eq!((counts(&report), report.drained), ((1, 1, 1), true));
    assert_eq!(left(&db).await, kept);
    assert_eq!(ids(&bucket.objects().await).len(), 1);
}

#[tokio::test]
async fn a_line_has_every_column_and_the_payload_byte_for_byte() {
    let db = Database::fresh().await;
    let bucket = Bucket::create().await;
    let payload =
        "{\"a\": 1.10, \"b\":\"\\u0000\\n\"}\r\n\t\u{1}\u{7f}\u{2028} Grüße, \u{1f980} \"q\" \\ ";
    let sql = "INSERT INTO outbox.message (id, message_id, created_at, destination, message_group, message_type,
                   content_type, correlation_id, traceparent, tracestate, headers, payload, dispatched_at,
                   broker_message_id, attempts)
               VALUES (7, '0192a4c8-1111-7abc-8def-000000000042', '2026-01-15T23:59:59.123456+00', 'orders', 'g-1',
                   'order.placed.v1', 'text/plain', 'order-42', '00-aa-bb-01', 'a=1',
                   '{\"amount\": 12345678901234567890.10, \"tenant\": \"acme\"}', $1, '2026-01-16T00:00:01+00', 'b-1', 3)";
    db.client.execute(sql, &[&payload]).await.unwrap();
    // The session's time zone and date style must not affect the archive.
    db.run(
        "DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = ''Asia/Tokyo''', current_database()); END $$;
         DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET datestyle = ''German''', current_database()); END $$",
    )
    .await;
    purge_into_bucket(&db, &bucket).await;
    let objects = bucket.objects().await;
    let (key, lines) = objects.first_key_value().unwrap();
    assert!(key.starts_with("outbox/dispatched/2026/01/16/7-7-"), "{key}");
    assert!(lines[0].contains("12345678901234567890.10"), "{}", lines[0]);
    let mut line: Value = serde_json::from_str(&lines[0]).unwrap();
    assert_eq!(line["headers"].take()["tenant"], "acme");
    let expected = json!({
        "id": 7, "message_id": "0192a4c8-1111-7abc-8def-000000000042", "destination": "orders",
        "message_group": "g-1", "message_type": "order.placed.v1", "content_type": "text/plain",
        "correlation_id": "order-42", "traceparent": "00-aa-bb-01", "tracestate": "a=1", "headers": null,
        "payload": payload, "created_at": "2026-01-15T23:59:59.123456Z", "dispatched_at": "2026-01-16T00:00:01Z",
        "broker_message_id": "b-1", "attempts": 3,
    });
    assert_eq!(line, expected);
}

/// The size is in the field `payload_bytes`. With it, `outbox enqueue` detects an export that has
/// doubled every backslash, as `COPY` does.
#[tokio::test]
async fn a_line_states_its_payload_size_only_if_doubled_backslashes_could_go_unnoticed() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    db.run(
        r#"INSERT INTO outbox.message (destination, message_type, payload, dispatched_at)
           SELECT 'orders', 't', payload, '2026-01-16Z' FROM unnest(ARRAY['C:\temp', E'ü\n', '"\n"', 'p']) AS payload"#,
    )
    .await;
    purge(&db, &s3).await.unwrap();
    let objects = s3.objects();
    let lines = objects.values().flatten();
    let size =
        |line: &String| serde_json::from_str::<Value>(line).unwrap()["payload_bytes"].as_u64();
    assert_eq!(lines.map(size).collect::<Vec<_>>(), [Some(7), Some(3), None, None]);
}

#[tokio::test]
async fn an_object_has_at_most_ten_thousand_messages_all_from_one_day() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    old(&db, 12_345).await;
    db.run("UPDATE outbox.message SET dispatched_at = '2026-01-14T23:59:59.999Z' WHERE id <= 45")
        .await;
    let report = purge(&db, &s3).await.unwrap();
    assert_eq!((counts(&report), report.drained), ((12_345, 12_345, 3), true));
    let objects = s3.objects();
    let sizes: Vec<_> = objects.iter().map(|(key, lines)| (&key[27..37], lines.len())).collect();
    assert_eq!(sizes, [("2026/01/14", 45), ("2026/01/15", 2_300), ("2026/01/15", 10_000)]);
    assert_eq!(ids(&objects), (1..=12_345).collect::<Vec<_>>());
    assert_eq!(db.statuses().await, BTreeMap::new());
}

#[tokio::test]
async fn a_batch_to_archive_is_limited_by_count_and_bytes_but_has_at_least_one_message() {
    let db = Database::fresh().await;
    old(&db, 9).await;
    db.set_payloads("repeat('x', 1000000)", "id IN (2, 3, 9)").await;
    let read = async |max_messages: u32, max_bytes: u32| {
        let arguments =
            format!("{}, 0, 100, {max_messages}, {max_bytes}, '{{}}'", WEEK.as_millis());
        let messages = statement::run(&db, "purgeable", &arguments).await;
        messages.iter().map(|message| message.get("id")).collect::<Vec<i64>>()
    };
    assert_eq!(read(5, 16 << 20).await, [1, 2, 3, 4, 5]);
    assert_eq!(read(9, 1_000_100).await, [1, 2]);
    db.run("DELETE FROM outbox.message WHERE id = 1").await;
    assert_eq!(read(9, 1_000).await, [2], "an oversized message is read alone");
    db.run("DELETE FROM outbox.message").await;
    assert_eq!(read(9, 1_000).await, [0; 0]);
}

#[tokio::test]
async fn a_purge_with_nothing_to_delete_makes_no_s3_request() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    db.pending(3).await;
    let report = purge(&db, &s3).await.unwrap();
    assert_eq!((counts(&report), report.drained, s3.calls()), ((0, 0, 0), true, 0));
}

/// Asserts that a purge with these S3 responses deletes nothing, that its error names the object
/// and the cause, and that the next purge succeeds.
async fn fails_then_succeeds(answers: &[Answer], code: &str, is_stored: bool) {
    let test = async |time| Box::pin(fails_within(time, answers, code, is_stored)).await;
    with_enough_time(Duration::from_secs(1), test).await;
}

/// The purge has no time to retry. `time` limits it only if the expected `code` is `timeout`.
async fn fails_within(time: Duration, answers: &[Answer], code: &str, is_stored: bool) -> Limit {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    let ids = old(&db, 3).await;
    db.run("UPDATE outbox.message SET payload = 's3cret'").await;
    s3.answer_next(answers.iter().cloned());
    let soon = (code == "timeout").then(|| Instant::now() + time);
    let limits = TimeLimits { start_until: Some(Instant::now()), end_by: soon };
    let Failed { report, failure } = purge_into(&db, &s3).run_within(limits).await.unwrap_err();
    if s3.calls() == 0 {
        return Limit::TooShort;
    }
    assert_eq!((counts(&report), report.drained), ((0, 0, 0), false));
    let text = failure.message;
    assert!(text.contains("s3://archive/outbox/dispatched/2026/01/15/1-3-"), "{text}");
    assert!(text.contains(code) && !text.contains("s3cret"), "{text}");
    assert_eq!(left(&db).await, ids);
    assert_eq!(s3.objects().len(), usize::from(is_stored), "{code}");

    let report = purge(&db, &s3).await.unwrap();
    assert_eq!((counts(&report), report.drained), ((3, 3, 1), true));
    let objects = s3.objects();
    assert_eq!((objects.len(), payloads(&objects).len()), (1, 3), "the same object again");
    Limit::LongEnough
}

#[tokio::test]
async fn nothing_is_deleted_if_s3_rejects_the_object() {
    let denied = Answer::error(403, "AccessDenied", "not authorized to perform: s3:PutObject");
    fails_then_succeeds(&[denied], "AccessDenied", false).await;
    let no_bucket = Answer::error(404, "NoSuchBucket", "The specified bucket does not exist");
    fails_then_succeeds(&[no_bucket], "NoSuchBucket", false).await;
}

#[tokio::test]
async fn nothing_is_deleted_if_s3_throttles_or_sends_an_unreadable_response() {
    let slow_down = || Answer::error(503, "SlowDown", "Please reduce your request rate.");
    fails_then_succeeds(&[slow_down(), slow_down(), slow_down()], "SlowDown", false).await;
    let page = || Answer::raw(502, "<html>Bad gateway</html>");
    fails_then_succeeds(&[page(), page(), page()], "unreadable_answer", false).await;
}

#[tokio::test]
async fn nothing_is_deleted_without_a_response_from_s3_even_if_it_stored_the_object() {
    let stored_without_response = [Answer::Accept.behind(&Gate::closed())];
    // These run concurrently, because each waits for its timeout.
    tokio::join!(
        fails_then_succeeds(&[Answer::Hang], "timeout", false),
        fails_then_succeeds(&stored_without_response, "timeout", true),
    );
    fails_then_succeeds(&[Answer::Drop, Answer::Drop, Answer::Drop], "request_failed", true).await;
}

#[tokio::test]
async fn nothing_is_deleted_if_s3_is_down() {
    let db = Database::fresh().await;
    let ids = old(&db, 3).await;
    let purge = purge_into(&db, &ScriptedS3::start());
    let limits =
        TimeLimits { start_until: Some(Instant::now() + Duration::from_secs(3)), end_by: None };
    let text = purge.run_within(limits).await.unwrap_err().failure.message;
    assert!(text.contains("s3://archive/outbox/") && text.contains("request_failed"), "{text}");
    assert_eq!(left(&db).await, ids);
}

#[tokio::test]
async fn a_transient_s3_failure_is_retried_within_the_run() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    old(&db, 3).await;
    s3.answer_next([Answer::error(503, "SlowDown", ""), Answer::Drop]);
    let report = purge(&db, &s3).await.unwrap();
    assert_eq!((counts(&report), s3.calls()), ((3, 3, 1), 3));
}

/// The SDK gives up after three tries.
#[tokio::test]
async fn a_purge_outlasts_throttling_by_s3_but_not_a_refusal() {
    let (db, s3) = (Database::fresh().await, ScriptedS3::start());
    old(&db, 3).await;
    s3.answer_next([Answer::error(403, "AccessDenied", "")]);
    purge(&db, &s3).await.unwrap_err();

    s3.answer_next((0..4).map(|_| Answer::error(503, "SlowDown", "")));
    let report = purge(&db, &s3).await.unwrap();
    assert_eq!((counts(&report), s3.calls()), ((3, 3, 1), 6));
}

/// Runs a purge, and calls `meanwhile` after S3 has stored the object and before it responds.
async fn purge_around(
    db: &Database,
    s3: &ScriptedS3,
    meanwhile: impl AsyncFnOnce(),
) -> PurgeReport {
    let gate = Gate::closed();
    s3.answer_next([Answer::Accept.behind(&gate)]);
    let calls = s3.calls() + 1;
    let interrupt = async {
        s3.calls_reached(calls).await;
        meanwhile().await;
        gate.open();
    };
    let (report, ()) = tokio::join!(purge(db, s3), interrupt);
    report.unwrap()
}

#[tokio::test]
async fn no_transaction_and_no_lock_is_held_while_an_object_is_written() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    old(&db, 3).await;
    let report = purge_around(&db, &s3, async || {
        let open = "SELECT count(*) FROM pg_stat_activity
                    WHERE datname = current_database() AND pid <> pg_backend_pid() AND xact_start IS NOT NULL
                      AND backend_type = 'client backend'";
        assert_eq!(db.value::<i64>(open).await, 0);
        let locks = "SELECT count(*) FROM pg_locks
                     WHERE relation = 'outbox.message'::regclass AND pid <> pg_backend_pid()
                       AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
                       AND mode <> 'ShareUpdateExclusiveLock'";
        assert_eq!(db.value::<i64>(locks).await, 0);
        assert_eq!(db.count("dispatched").await, 3, "nothing is deleted before it is archived");
    });
    assert_eq!(counts(&Box::pin(report).await), (3, 3, 1));
}

#[tokio::test]
async fn a_row_that_changes_during_the_upload_is_not_deleted_until_it_is_archived_again() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    old(&db, 5).await;
    let report = purge_around(&db, &s3, async || {
        db.run(
            "UPDATE outbox.message SET payload = 'other' WHERE id = 2;
             UPDATE outbox.message SET dispatched_at = NULL WHERE id = 3;
             UPDATE outbox.message SET dispatched_at = now() WHERE id = 4",
        )
        .await;
    });
    let report = report.await;
    assert_eq!((report.purged, report.archived, report.drained), (3, 6, true));
    assert_eq!(left(&db).await, [3, 4]);
    let objects = s3.objects();
    let of_2 = objects.values().flatten().filter(|line| line.starts_with("{\"id\":2,"));
    let of_2: Vec<_> = of_2.map(|line| line.contains(r#""payload":"other""#)).collect();
    assert!(of_2.len() == 2 && of_2.contains(&true), "{objects:?}");
}

#[tokio::test]
async fn a_locked_row_is_skipped_and_the_purge_still_ends() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    let ids = old(&db, 4).await;
    let mut other = db.connect().await;
    let transaction = other.transaction().await.unwrap();
    let hold = "SELECT FROM outbox.message WHERE id = 2 FOR UPDATE";
    transaction.batch_execute(hold).await.unwrap();
    let report = purge(&db, &s3).await.unwrap();
    assert_eq!((counts(&report), report.drained), ((3, 5, 2), false));
    assert_eq!(left(&db).await, [ids[1]]);
    transaction.rollback().await.unwrap();
    assert_eq!(purge(&db, &s3).await.unwrap().purged, 1);
    assert_eq!(s3.objects().len(), 2, "the second purge rewrote the same object");
}

#[tokio::test]
async fn two_purges_that_read_the_same_messages_write_the_same_object_and_delete_them_once() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    let ids_of_all = old(&db, 250).await;
    let slower = purge_around(&db, &s3, async || {
        let report = purge(&db, &s3).await.unwrap();
        assert_eq!((counts(&report), report.drained), ((250, 250, 1), true));
    });
    assert_eq!(counts(&Box::pin(slower).await), (0, 250, 1));
    assert_eq!(s3.objects().len(), 1);
    assert_eq!(ids(&s3.objects()), ids_of_all);
    assert_eq!(db.statuses().await, BTreeMap::new());
}

#[tokio::test]
async fn concurrent_purges_delete_each_message_once_and_archive_them_all() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    let ids_of_all = old(&db, 11_000).await;
    let (one, other) = tokio::join!(purge(&db, &s3), purge(&db, &s3));
    let purged = one.unwrap().purged + other.unwrap().purged;
    let rest = purge(&db, &s3).await.unwrap();
    assert_eq!((purged + rest.purged, rest.drained), (11_000, true));
    assert_eq!(ids(&s3.objects()), ids_of_all);
}

/// The second run reads more rows than the first, so some rows are in two objects. Their copies
/// must be equal.
#[tokio::test]
async fn a_crash_between_upload_and_delete_leaves_duplicates_and_loses_nothing() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    old(&db, 3).await;
    s3.answer_next([Answer::Accept.behind(&Gate::closed())]);
    tokio::select! {
        ended = purge(&db, &s3) => panic!("ended before S3 responded: {ended:?}"),
        () = s3.calls_reached(1) => (),
    }
    assert_eq!(db.count("dispatched").await, 3);
    old(&db, 2).await;
    let report = purge(&db, &s3).await.unwrap();
    assert_eq!(counts(&report), (5, 5, 1));
    let objects = s3.objects();
    assert_eq!((objects.len(), objects.values().flatten().count()), (2, 8));
    assert_eq!(ids(&objects), [1, 2, 3, 4, 5]);
}

/// An object's messages are deleted in several batches. The second batch fails twice.
#[tokio::test]
async fn a_failed_delete_is_retried_without_writing_another_object() {
    let db = Database::fresh().await;
    let s3 = ScriptedS3::start();
    old(&db, 1_000).await;
    crate::operations::purge::fail_deletes(
        &db,
        "IN (2, 3)",
        "RAISE 'fault' USING ERRCODE = '40P01'",
    )
    .await;
    let report = purge(&db, &s3).await.unwrap();
    assert_eq!((counts(&report), report.drained), ((1_000, 1_000, 1), true));
}

/// An object has the messages of one day, and the oldest day has only the locked message.
#[tokio::test]
async fn a_locked_message_does_not_block_the_archiving_of_later_days() {
    let (db, s3) = (Database::fresh().await, ScriptedS3::start());
    let ids_of_all = old(&db, 100).await;
    let before = "UPDATE outbox.message SET dispatched_at = dispatched_at - interval '2 days'";
    db.run(&format!("{before} WHERE id = 1")).await;
    let mut other = db.connect().await;
    let held = Database::hold(&mut other, ids_of_all[0]).await;
    let report = purge(&db, &s3).await.unwrap();
    assert_eq!((report.purged, report.drained), (99, false));
    held.rollback().await.unwrap();
    let report = purge(&db, &s3).await.unwrap();
    assert_eq!((report.purged, report.drained), (1, true));
    assert_eq!(ids(&s3.objects()), ids_of_all);
}

/// Inserts messages from four days, which need four objects, and purges with that time limit.
async fn purge_of_four_days(
    db: &Database,
    s3: &ScriptedS3,
    time: Duration,
) -> Result<PurgeReport, Failed> {
    old(db, 4).await;
    db.run("UPDATE outbox.message SET dispatched_at = dispatched_at + id * interval '1 day'").await;
    // Connect first, so that connecting doesn't count against the time limit.
    let purge = purge_into(db, s3);
    purge.catalogue.single_store().unwrap().due().await.unwrap();
    let end = Some(Instant::now() + time);
    purge.run_within(TimeLimits { start_until: end, end_by: end }).await
}

/// The deadline passes during the second upload. The next purge does the rest.
#[tokio::test]
async fn a_purge_that_times_out_after_its_first_object_succeeds() {
    with_enough_time(Duration::from_secs(3), async |time| {
        let (db, s3) = (Database::fresh().await, ScriptedS3::start());
        s3.answer_next([Answer::Accept, Answer::Hang]);
        let purged = purge_of_four_days(&db, &s3, time).await;
        if s3.calls() < 2 {
            return Limit::TooShort;
        }
        let report = purged.unwrap();
        assert_eq!((counts(&report), report.drained), ((1, 1, 1), false));
        let rest = purge(&db, &s3).await.unwrap();
        assert_eq!((counts(&rest), rest.drained), ((3, 3, 3), true));
        Limit::LongEnough
    })
    .await;
}

/// A purge that made no progress at all would make none in its next run either.
#[tokio::test]
async fn a_purge_that_times_out_on_its_first_object_fails() {
    with_enough_time(Duration::from_secs(1), async |time| {
        let (db, s3) = (Database::fresh().await, ScriptedS3::start());
        s3.answer_next([Answer::Hang]);
        let error = purge_of_four_days(&db, &s3, time).await.unwrap_err();
        if s3.calls() == 0 {
            return Limit::TooShort;
        }
        assert_eq!(counts(&error.report), (0, 0, 0));
        assert!(error.failure.message.contains("timeout"), "{error:?}");
        Limit::LongEnough
    })
    .await;
}

/// The SDK gives up after three tries, and the deadline cuts off the purge's next one.
#[tokio::test]
async fn a_purge_whose_last_try_is_cut_off_reports_the_failure_before_it() {
    with_enough_time(Duration::from_secs(2), async |time| {
        let (db, s3) = (Database::fresh().await, ScriptedS3::start());
        s3.answer_next((0..3).map(|_| Answer::error(503, "SlowDown", "")).chain([Answer::Hang]));
        let error = purge_of_four_days(&db, &s3, time).await.unwrap_err();
        if s3.calls() < 4 {
            return Limit::TooShort;
        }
        assert!(error.failure.message.contains("SlowDown"), "{error:?}");
        Limit::LongEnough
    })
    .await;
}

/// The first upload takes more than half of the time limit.
#[tokio::test]
async fn no_upload_starts_with_less_time_left_than_the_previous_one_took() {
    with_enough_time(Duration::from_millis(3_500), async |time| {
        let (db, s3) = (Database::fresh().await, ScriptedS3::start());
        s3.answer_next([Answer::Accept.after(time * 4 / 7)]);
        let report = match purge_of_four_days(&db, &s3, time).await {
            Err(error) if error.report.purged == 0 => return Limit::TooShort,
            purged => purged.unwrap(),
        };
        assert_eq!((counts(&report), report.drained), ((1, 1, 1), false));
        assert_eq!(s3.calls(), 1);
        Limit::LongEnough
    })
    .await;
}
