//! One replay of the archive and the table.

use fastrand::Rng;
use outbox_tests::{Bucket, Database, Process, eventually};
use serde_json::json;

use super::archive::{purge, purge_after};
use super::{copies, operator, replay, reply, run, sent};

const WEEK: u32 = 168;

/// The messages 1 and 3 are only in the archive, 2 and 5 only in the table, and 4 is in both.
async fn interleaved() -> (Database, Bucket) {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    sent(&db, 5).await;
    db.run(
        "UPDATE outbox.message SET created_at = now() - interval '9 days';
         UPDATE outbox.message SET dispatched_at = created_at WHERE id IN (1, 3, 4);
         CREATE TABLE backup AS SELECT * FROM outbox.message WHERE id = 4",
    )
    .await;
    purge_after(&db, &bucket, WEEK).await;
    db.run("INSERT INTO outbox.message TABLE backup").await;
    (db, bucket)
}

#[tokio::test]
async fn each_message_is_counted_and_copied_once_and_the_same_request_without_the_archive_adds_none()
 {
    let (db, bucket) = interleaved().await;
    let args = "--sent-since 30days --ids new";
    let merged = format!("{args} --archive {}", bucket.archive_url());
    assert_eq!(reply(&db, &format!("replay --dry-run {merged}"), 0).await["matched"], 5);
    let first = replay(&db, &merged).await;
    let second = replay(&db, args).await;
    assert_eq!([&second["id"], &second["is_earlier"]], [&first["id"], &json!(true)]);
    assert_eq!(copies(&db).await, "1 2 3 4 5");
}

#[tokio::test]
async fn a_folder_of_the_archive_and_other_outboxes_leave_out_the_table_and_say_so() {
    let (db, bucket) = interleaved().await;
    for rest in ["/dispatched", " --other-outboxes"] {
        let args = format!("--since 30days --ids new --archive {}{rest}", bucket.archive_url());
        let preview = reply(&db, &format!("replay --dry-run {args}"), 0).await;
        assert_eq!(preview["matched"], 3);
        assert!(preview["notes"].to_string().contains("only the archive"), "{preview}");
        replay(&db, &args).await;
    }
    assert_eq!(copies(&db).await, "1 3 4 1 3 4");
}

#[tokio::test]
async fn two_messages_that_a_restore_gave_one_id_are_both_copied() {
    let (db, bucket) = interleaved().await;
    db.run(
        "INSERT INTO outbox.message (id, destination, message_type, payload, dispatched_at)
         VALUES (3, 'orders', 't', 'other', now() - interval '1 hour')",
    )
    .await;
    let args = format!("--destination orders --ids new --archive {}", bucket.archive_url());
    assert_eq!(reply(&db, &format!("replay --dry-run {args}"), 0).await["matched"], 6);
    assert_eq!(replay(&db, &args).await["replayed"], 6);
}

#[tokio::test]
async fn a_replay_that_an_earlier_release_saved_still_reads_only_the_archive() {
    let (db, bucket) = interleaved().await;
    let request = json!({"destination": "orders", "ids": "new", "archive": bucket.archive_url()});
    let plan = json!({"selection": request, "started_ms": 4_102_444_800_000_i64, "after_id": 0, "last_id": i64::MAX});
    db.run(&format!("SELECT outbox.start_replay('{request}', '{plan}', 100, 1, 'ada', 'bug')"))
        .await;
    let args = format!("--destination orders --ids new --archive {}", bucket.archive_url());
    assert_eq!(reply(&db, &format!("replay --dry-run {args}"), 0).await["matched"], 2);
    for _ in 0..2 {
        let ended = run(&db, &format!("replay --yes --reason bug {args}")).await;
        let says_so = ended.output.contains("has read only the archive");
        assert!(ended.code == Some(1) && says_so, "{}", ended.output);
        assert_eq!(copies(&db).await, "3 4");
    }
    replay(&db, "--destination orders --ids new").await;
    assert_eq!(copies(&db).await, "3 4 2 4 5");
}

#[tokio::test]
async fn an_outbox_that_has_archived_nothing_yet_is_replayed_from_its_table() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    sent(&db, 2).await;
    purge_after(&db, &bucket, WEEK).await;
    let args = "--sent-since 30days --ids new";
    replay(&db, args).await;
    let merged = format!("{args} --archive {}", bucket.archive_url());
    let preview = reply(&db, &format!("replay --dry-run {merged}"), 0).await;
    assert!(preview["notes"].to_string().contains("copies it again"), "{preview}");
    replay(&db, &merged).await;
    assert_eq!(copies(&db).await, "1 2 1 2");
}

/// Messages of the last 20 days. A fifth were sent late, and some still wait. A trigger logs each
/// copy, because the purges delete copies too.
async fn history(db: &Database, rng: &mut Rng) {
    db.run(&format!(
        "SELECT setseed({});
         INSERT INTO outbox.message (destination, message_type, message_group, payload, created_at, dispatched_at)
         SELECT CASE WHEN random() < 0.7 THEN 'orders' ELSE 'other' END, 't', 'g' || (random() * 6)::int, n, at,
                CASE WHEN luck < 0.05 THEN NULL WHEN luck < 0.25 THEN at + (now() - at) * random() ELSE at END
         FROM (SELECT n, now() - (201 - n) * interval '144 minutes' AS at, random() AS luck FROM generate_series(1, 200) AS n) AS given
         ORDER BY n;
         CREATE TABLE backup AS TABLE outbox.message;
         CREATE TABLE copied (id bigint, original bigint);
         CREATE FUNCTION log_copy() RETURNS trigger LANGUAGE plpgsql
             AS 'BEGIN INSERT INTO public.copied VALUES (NEW.id, NEW.payload::bigint); RETURN NULL; END';
         CREATE TRIGGER log_copy AFTER INSERT ON outbox.message FOR EACH ROW WHEN (NEW.replay_id IS NOT NULL) EXECUTE FUNCTION log_copy()",
        rng.f64()
    ))
    .await;
}

#[tokio::test]
async fn purges_late_messages_and_kills_never_lose_repeat_or_reorder_a_message() {
    const SEND_ALL: &str =
        "UPDATE outbox.message SET dispatched_at = now() WHERE dispatched_at IS NULL";
    for seed in 0..3 {
        let mut rng = Rng::with_seed(seed);
        let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
        history(&db, &mut rng).await;
        purge_after(&db, &bucket, rng.u32(WEEK..2 * WEEK)).await;
        // As after a purge that crashed between its upload and its delete.
        db.run("INSERT INTO outbox.message SELECT * FROM backup WHERE id % 7 = 0 ON CONFLICT DO NOTHING").await;
        let selected = "SELECT array_agg(id ORDER BY id) FROM backup WHERE destination = 'orders' AND dispatched_at IS NOT NULL";
        let selected: Vec<i64> = db.value(selected).await;
        let args = format!(
            "--destination orders --since 30days --ids same --archive {}",
            bucket.archive_url()
        );
        let preview = reply(&db, &format!("replay --dry-run {args}"), 0).await;
        assert_eq!(preview["matched"], selected.len(), "seed {seed}");

        let n_copied = async || db.value::<i64>("SELECT count(*) FROM copied").await;
        for round in 0..4 {
            let goal = n_copied().await + rng.i64(1..15);
            let slow = format!("replay --yes --reason bug --rate 20 {args}");
            let running = Process::start(operator(&db, &slow).await);
            let progress = async || (n_copied().await >= goal || running.has_ended()).then_some(());
            eventually("more copies", progress).await;
            db.run(&format!("{SEND_ALL}; SELECT outbox.enqueue('orders', 't', '0', 'g1')")).await;
            // The first purge runs beside a program that has listed the archive already.
            purge_after(&db, &bucket, if round == 0 { 0 } else { rng.u32(0..WEEK) }).await;
            // With one seed, that program then goes on to the end.
            if seed == 0 {
                assert_eq!(running.ended().await.code, Some(0));
                break;
            }
            running.signal_if_running(rustix::process::Signal::KILL);
            running.ended().await;
        }
        db.run(SEND_ALL).await;
        purge(&db, &bucket).await;
        replay(&db, &args).await;
        let copied: Vec<i64> = db.value("SELECT array_agg(original ORDER BY id) FROM copied").await;
        assert_eq!(copied, selected, "seed {seed}");

        db.run(SEND_ALL).await;
        purge(&db, &bucket).await;
        assert_eq!(db.count("dispatched").await, 0, "seed {seed}: an ended replay keeps nothing");
    }
}
