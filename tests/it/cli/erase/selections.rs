//! Erasures by id, type and time.

use outbox_tests::{Bucket, Database, Queue};
use serde_json::{Value, json};

use super::{SECRET, n_versions_with, send};
use crate::cli::replay::archive::purge;
use crate::cli::replay::{reply, run};
use crate::database::statement;

const ERASE: &str = "erase --yes --reason request";
const MESSAGE_ID: &str = "00000000-0000-0000-0000-000000000007";

async fn erase(db: &Database, selection: &str, code: i32) -> Value {
    reply(db, &format!("{ERASE} {selection}"), code).await
}

async fn erased_ids(db: &Database) -> Vec<i64> {
    db.value("SELECT ARRAY(SELECT id FROM outbox.message WHERE payload = '' ORDER BY id)").await
}

async fn n_unfinished(db: &Database) -> usize {
    statement::run(db, "unfinished_erasures", "").await.len()
}

/// Sent messages of one group, whose payload is their id. 1 and 2 have the same message id.
async fn sent() -> Database {
    let db = Database::fresh().await;
    db.run(&format!(
        "INSERT INTO outbox.message (message_id, destination, message_type, message_group, payload, created_at, dispatched_at)
         SELECT CASE WHEN n < 3 THEN '{MESSAGE_ID}' ELSE gen_random_uuid() END, name, type, 'ada', n, now() - hours * interval '1 hour', now()
         FROM (VALUES (1, 'orders', 'a', 50), (2, 'billing', 'a', 50), (3, 'orders', 'a', 30), (4, 'orders', 'b', 30), (5, 'orders', 'c', 10))
              AS given (n, name, type, hours)
         ORDER BY n"
    ))
    .await;
    db
}

fn cases() -> [(String, Vec<i64>); 6] {
    [
        ("1".to_owned(), vec![1]),
        (format!("--message-id {MESSAGE_ID}"), vec![1, 2]),
        ("--type b --type c".to_owned(), vec![4, 5]),
        ("--type a --since 31h --until 29h".to_owned(), vec![3]),
        ("--group ada --type a --destination orders".to_owned(), vec![1, 3]),
        ("1 4 5 --until 20h".to_owned(), vec![1, 4]),
    ]
}

#[tokio::test]
async fn a_message_must_match_every_filter() {
    for (selection, expected) in cases() {
        let db = sent().await;
        erase(&db, &selection, 0).await;
        assert_eq!((erased_ids(&db).await, n_unfinished(&db).await), (expected, 0), "{selection}");
    }
}

#[tokio::test]
async fn the_archive_and_replays_follow_the_same_selection() {
    for (selection, erased) in cases() {
        let (db, bucket) = tokio::join!(sent(), Bucket::create());
        // The rows come back, as after a restore.
        db.run("CREATE TABLE backup AS TABLE outbox.message").await;
        purge(&db, &bucket).await;
        db.run("INSERT INTO outbox.message TABLE backup").await;
        let kept: Vec<i64> = (1..=5).filter(|id| !erased.contains(id)).collect();

        erase(&db, &format!("{selection} --skip-s3"), 1).await;
        let replay = "replay --yes --reason bug --ids new --since 60h --to history --archive";
        reply(&db, &format!("{replay} {}", bucket.archive_url()), 0).await;
        let copies = "SELECT array_agg(payload::bigint ORDER BY id) FROM outbox.message WHERE replay_id IS NOT NULL";
        assert_eq!(db.value::<Vec<i64>>(copies).await, kept, "{selection}");

        erase(&db, &selection, 0).await;
        let lines = bucket.objects().await.into_values().flatten();
        let id_of = |line: String| serde_json::from_str::<Value>(&line).unwrap()["id"].as_i64();
        assert_eq!(lines.filter_map(id_of).collect::<Vec<_>>(), kept, "{selection}");
    }
}

/// There are more objects than are downloaded ahead at once.
#[tokio::test]
async fn many_archive_objects_are_all_erased_and_replayed_in_order() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::versioned());
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload, created_at, dispatched_at)
         SELECT 'orders', CASE WHEN n % 8 = 0 THEN 'bad' ELSE 'good' END, n, at, at
         FROM generate_series(1, 48) AS n, LATERAL (SELECT now() - (50 - n / 2) * interval '1 day') AS old (at)
         ORDER BY n",
    )
    .await;
    purge(&db, &bucket).await;
    assert_eq!(bucket.objects().await.len(), 25);
    assert_eq!(erase(&db, "--type bad", 0).await["in_s3"]["archived_messages"], 6);
    assert_eq!(n_versions_with(&bucket, r#""bad""#).await, 0);

    let replay = "replay --yes --reason bug --ids new --rate 10000 --destination orders --archive";
    reply(&db, &format!("{replay} {}", bucket.archive_url()), 0).await;
    let copies = "SELECT array_agg(payload::bigint ORDER BY id) FROM outbox.message";
    let expected: Vec<i64> = (1..=48).filter(|n| n % 8 != 0).collect();
    assert_eq!(db.value::<Vec<i64>>(copies).await, expected);
}

#[tokio::test]
async fn an_erasure_by_type_does_not_stop_the_replay_of_later_messages() {
    let db = sent().await;
    erase(&db, "--type a", 0).await;
    db.run("SELECT outbox.enqueue('orders', 'a', 'later')").await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id = 6").await;
    assert_eq!(reply(&db, "replay --yes --reason bug --ids new --type a", 0).await["replayed"], 1);
}

/// Each erasure covers one millisecond. It has written its first audit row, and has changed no message yet.
#[tokio::test]
async fn a_replay_skips_what_was_erased_at_the_first_and_last_time_of_its_messages() {
    let db = sent().await;
    db.run("UPDATE outbox.message SET created_at = date_trunc('milliseconds', created_at)").await;
    db.run(
        "INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
         SELECT 'ada', 'erase', jsonb_build_object('operation', id, 'since_ms', ms, 'until_ms', ms), 0, 'request'
         FROM outbox.message, LATERAL (SELECT floor(extract(epoch FROM created_at) * 1000)::bigint) AS created (ms)
         WHERE id IN (1, 5)",
    )
    .await;
    reply(&db, "replay --yes --reason bug --ids new --since 60h --rate 10000", 0).await;
    let copies = "SELECT array_agg(payload::bigint ORDER BY id) FROM outbox.message WHERE id > 5";
    assert_eq!(db.value::<Vec<i64>>(copies).await, [3, 4]);
}

/// A batch changes nothing if a purge or another erasure was faster.
#[tokio::test]
async fn an_empty_batch_of_an_erasure_by_id_stops_no_replay_of_other_messages() {
    let db = sent().await;
    erase(&db, "3", 0).await;
    db.run("SELECT outbox.erase('{3}', actor, selection, reason) FROM outbox.audit WHERE n_messages = 1").await;
    assert_eq!(
        reply(&db, "replay --yes --reason bug --ids new --since 60h", 0).await["replayed"],
        4
    );
}

#[tokio::test]
async fn an_erasure_by_type_ends_at_its_count_and_says_which_day_a_date_leaves_out() {
    let db = sent().await;
    let counted = reply(&db, "erase --dry-run --type a", 0).await;
    assert!(counted["until"].is_string(), "{counted}");
    let dated = erase(&db, "--type a --until 2020-01-02", 0).await;
    assert!(dated["notes"].to_string().contains("end it at 2020-01-03"), "{dated}");
}

#[tokio::test]
async fn an_erasure_by_id_names_the_body_of_a_copy_that_has_left_the_table() {
    let (db, bucket, queue) = tokio::join!(Database::fresh(), Bucket::create(), Queue::standard());
    db.run(&format!(
        "SELECT outbox.enqueue('history', 'bad', '{SECRET}' || repeat('x', 9999), 'ada')"
    ))
    .await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    reply(&db, "replay --yes --reason bug --ids same --to orders 1", 0).await;
    send(&db, &bucket, &queue).await;
    db.run("DELETE FROM outbox.message WHERE id = 2").await;
    assert!(erase(&db, "1", 1).await["in_s3"]["left"].to_string().contains("--message-id"));
}

#[tokio::test]
async fn a_selection_that_is_missing_or_mistyped_is_refused_and_leaves_no_trace() {
    let db = sent().await;
    for selection in ["", "--destination orders", "--type a --code x", "1 --destination ordrs"] {
        let ended = run(&db, format!("{ERASE} {selection}").trim_end()).await;
        assert_eq!(ended.code, Some(2), "{selection}: {}", ended.output);
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 0);
    assert!(erase(&db, "--type A", 0).await["notes"].to_string().contains("no message matches"));
}

#[tokio::test]
async fn a_destination_that_only_the_archive_or_an_earlier_erasure_knows_is_accepted() {
    let (db, bucket) = tokio::join!(sent(), Bucket::create());
    purge(&db, &bucket).await;
    let typo = run(&db, &format!("{ERASE} --group ada --destination biling")).await;
    assert_eq!(typo.code, Some(2), "{}", typo.output);
    for n_lines in [1, 0] {
        let erased = erase(&db, "--group ada --destination billing", 0).await;
        assert_eq!(erased["in_s3"]["archived_messages"], n_lines);
    }
}

#[tokio::test]
async fn an_id_that_is_not_in_the_table_is_never_reported_as_erased() {
    let db = sent().await;
    db.run("DELETE FROM outbox.message WHERE id = 4").await;
    for ids in ["4", "3 4"] {
        assert!(erase(&db, ids, 1).await["left"].to_string().contains("with the id 4."));
    }
    assert_eq!(erased_ids(&db).await, [3]);
}

#[tokio::test]
async fn an_id_also_selects_the_copies_that_replays_sent_under_its_message_id() {
    let db = sent().await;
    reply(&db, "replay --yes --reason bug --ids same --to history 3 4", 0).await;
    reply(&db, "replay --yes --reason bug --ids new --to history 3", 0).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id > 5").await;
    assert!(erase(&db, "3", 1).await["left"].to_string().contains("time of enqueue: 8."));
    assert_eq!(erased_ids(&db).await, [3, 6]);
    erase(&db, "3 8", 0).await;
    assert_eq!((erased_ids(&db).await, n_unfinished(&db).await), (vec![3, 6, 8], 0));
    assert_eq!(erase(&db, "4", 0).await["notes"], json!([]));
}

#[tokio::test]
async fn an_erasure_names_the_copy_of_a_replay_that_it_had_to_wait_for() {
    let db = sent().await;
    db.hold_inserts().await;
    let (_, erased, ()) = tokio::join!(
        reply(&db, "replay --yes --reason bug --ids new 3", 0),
        async {
            db.lock_waits(1).await;
            erase(&db, "3", 1).await
        },
        async {
            db.lock_waits(2).await;
            db.let_writes_go().await;
        },
    );
    assert!(erased["left"].to_string().contains("time of enqueue: 6."), "{erased}");
}

#[tokio::test]
async fn the_advice_for_a_copy_also_completes_an_erasure_by_message_id() {
    let db = sent().await;
    reply(&db, "replay --yes --reason bug --ids new 1", 0).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id = 6").await;
    let selection = format!("--message-id {MESSAGE_ID}");
    let left = erase(&db, &selection, 1).await["left"].to_string();
    assert!(left.contains(": 6. Erase them by their ids alone"), "{left}");
    erase(&db, "6", 0).await;
    erase(&db, &selection, 0).await;
    assert_eq!((erased_ids(&db).await, n_unfinished(&db).await), (vec![1, 2, 6], 0));
}

#[tokio::test]
async fn an_id_selects_nothing_of_another_destinations_message_with_the_same_message_id() {
    // Row 6 is a copy of row 1 beside row 2, and row 7 is a copy of row 2.
    for (id, expected) in [(6, vec![6]), (1, vec![1, 6]), (2, vec![2, 7])] {
        let db = sent().await;
        reply(&db, "replay --yes --reason bug --ids same --to billing 1", 0).await;
        reply(&db, "replay --yes --reason bug --ids same 2", 0).await;
        db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id > 5").await;
        erase(&db, &id.to_string(), 0).await;
        assert_eq!(erased_ids(&db).await, expected);
        let other = if id == 2 { 1 } else { 2 };
        let replay = format!("replay --yes --reason bug --ids new {other}");
        assert_eq!(reply(&db, &replay, 0).await["replayed"], 1, "{id}");
    }
}

#[tokio::test]
async fn an_id_takes_only_its_own_copy_of_a_replay_that_copied_both_destinations() {
    for to in ["", " --to history"] {
        for (id, expected) in [(1, [1, 6]), (2, [2, 7])] {
            let db = sent().await;
            db.run("UPDATE outbox.message SET payload = 'the same event' WHERE id < 3").await;
            reply(&db, &format!("replay --yes --reason bug --ids same{to} 1 2"), 0).await;
            db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id > 5").await;
            for _ in 0..2 {
                erase(&db, &id.to_string(), 0).await;
                assert_eq!(erased_ids(&db).await, expected, "{to}");
            }
        }
    }
}

#[tokio::test]
async fn an_id_takes_its_copy_that_was_moved_to_another_destination() {
    let db = sent().await;
    reply(&db, "replay --yes --reason bug --ids same 3", 0).await;
    reply(&db, "redrive 6 --pending --to billing --reason r --yes", 0).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id = 6").await;
    erase(&db, "3", 0).await;
    assert_eq!(erased_ids(&db).await, [3, 6]);
}

#[tokio::test]
async fn a_copy_that_a_redrive_gave_another_message_id_is_named() {
    let db = sent().await;
    reply(&db, "replay --yes --reason bug --ids same 3", 0).await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id = 6").await;
    reply(&db, "redrive 6 --new-dedup-id --reason r --yes", 0).await;
    assert!(erase(&db, "3", 1).await["left"].to_string().contains("time of enqueue: 6."));
}

#[tokio::test]
async fn an_erasure_follows_a_waiting_message_that_is_moved() {
    let db = sent().await;
    db.run("SELECT outbox.enqueue('orders', 'a', 'waits')").await;
    erase(&db, "6", 1).await;
    reply(&db, "redrive 6 --pending --to billing --reason r --yes", 0).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id = 6").await;
    run(&db, "replay --yes --reason bug --ids new 6").await;
    assert_eq!(db.value::<i64>("SELECT max(id) FROM outbox.message").await, 6);
    erase(&db, "6", 0).await;
    assert_eq!(n_unfinished(&db).await, 0);
}

#[tokio::test]
async fn a_message_id_from_before_a_redrive_still_selects_its_message() {
    let db = sent().await;
    db.run("UPDATE outbox.message SET dispatched_at = NULL, dead_at = now(), dead_reason = 'refused' WHERE id = 1").await;
    reply(&db, "redrive 1 --new-dedup-id --reason r --yes", 0).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id = 1").await;
    erase(&db, &format!("--message-id {MESSAGE_ID}"), 0).await;
    assert_eq!(erased_ids(&db).await, [1, 2]);
}

#[tokio::test]
async fn only_an_erasure_that_is_at_least_as_wide_finishes_an_earlier_one() {
    let db = sent().await;
    db.run("SELECT outbox.enqueue('orders', 'b', 'waits')").await;
    erase(&db, "--type a --type b --since 40h", 1).await;
    reply(&db, "discard --pending 6 --reason r --yes", 0).await;
    for narrower in ["--type a", "--since 35h", "--until 1h", "--group ada", "3 4"] {
        erase(&db, narrower, 0).await;
    }
    assert_eq!(n_unfinished(&db).await, 1);
    let status = run(&db, "status --output json").await.stdout;
    assert!(status.contains("erase --type a --type b --since 2"), "{status}");
    erase(&db, "--since 41h", 0).await;
    assert_eq!(n_unfinished(&db).await, 0);
}

#[tokio::test]
async fn an_erasure_by_type_deletes_its_bodies_and_names_those_whose_type_is_lost() {
    let (db, bucket, queue) = tokio::join!(Database::fresh(), Bucket::create(), Queue::standard());
    let large = format!(
        "SELECT outbox.enqueue('orders', type, repeat(text, 999), 'ada') FROM (VALUES ('bad', '{SECRET}'), ('good', 'bob')) AS given (type, text)"
    );
    db.run(&large).await;
    send(&db, &bucket, &queue).await;
    purge(&db, &bucket).await;
    db.run(&large).await;
    send(&db, &bucket, &queue).await;
    let expected = json!({"archived_messages": 1, "bodies": 2, "left": [], "n_left": 0});
    assert_eq!(erase(&db, "--type bad", 0).await["in_s3"], expected);
    let n_left = (n_versions_with(&bucket, SECRET).await, n_versions_with(&bucket, "bobbob").await);
    assert_eq!(n_left, (0, 3));

    let lost: String = db.value("SELECT message_id::text FROM outbox.message WHERE id = 4").await;
    db.run("DELETE FROM outbox.message WHERE id = 4").await;
    let advice = format!("--message-id {lost}");
    assert!(erase(&db, "--type bad", 1).await["in_s3"]["left"].to_string().contains(&advice));
    erase(&db, "--type bad --group bob", 0).await;
    assert_eq!(erase(&db, &advice, 0).await["in_s3"]["bodies"], 1);
    erase(&db, "--type bad", 0).await;
}
