//! An erasure by id, after a replay with new ids. Such a copy doesn't name its original.

use outbox_tests::{Bucket, Database, Process};

use super::{SECRET, n_versions_with, tables_with};
use crate::cli::replay::archive::{purge, purge_after};
use crate::cli::replay::{operator, reply, run};
use crate::database::statement;

const ERASE: &str =
    "erase --yes --reason request --message-id 00000000-0000-0000-0000-000000000001";
const SEND_ALL: &str =
    "UPDATE outbox.message SET dispatched_at = now() WHERE dispatched_at IS NULL";

/// Ada's message 1 and Bob's message 2, which differ in every field.
async fn two_customers() -> Database {
    let db = Database::fresh().await;
    db.run(&format!(
        "INSERT INTO outbox.message (message_id, destination, message_type, message_group, correlation_id, payload, created_at, dispatched_at)
         SELECT lpad(n::text, 32, '0')::uuid, destination, 't' || n, name, 'of-' || name, text, at, at
         FROM (VALUES (1, 'orders', 'ada', '{SECRET}'), (2, 'billing', 'bob', 'bobbob')) AS given (n, destination, name, text),
              LATERAL (SELECT now() - (12 - 2 * n) * interval '1 day') AS old (at)
         ORDER BY n"
    ))
    .await;
    db
}

async fn replay(db: &Database, args: &str) {
    reply(db, &format!("replay --yes --reason bug --ids new {args}"), 0).await;
    db.run(SEND_ALL).await;
}

#[tokio::test]
async fn it_exits_1_until_its_advice_has_removed_the_copy_from_the_table_or_the_archive() {
    for (hours, to) in [(168, ""), (0, " --to history")] {
        let (db, bucket) = tokio::join!(two_customers(), Bucket::create());
        replay(&db, &format!("--since 30days{to}")).await;
        purge_after(&db, &bucket, hours).await;

        reply(&db, &ERASE.replace("--yes", "--dry-run"), 1).await;
        let first = reply(&db, ERASE, 1).await;
        // The original is gone now, so the second run has only the audit.
        assert_eq!(reply(&db, ERASE, 1).await["left"], first["left"]);
        assert!(!tables_with(&db, "of-ada").await.contains(&"audit".to_owned()));
        assert_eq!(statement::run(&db, "unfinished_erasures", "").await.len(), 1);

        let advice = first["left"][0].as_str().unwrap().split_once(": outbox ").unwrap().1;
        let advice = advice.split_once(" --reason").unwrap().0;
        reply(&db, &format!("{advice} --yes --reason request"), 0).await;
        for _ in 0..2 {
            reply(&db, ERASE, 0).await;
        }
        assert_eq!(statement::run(&db, "unfinished_erasures", "").await.len(), 0);
        purge(&db, &bucket).await;
        assert_eq!(n_versions_with(&bucket, SECRET).await, 0);
        let lines = bucket.objects().await.into_values().flatten();
        assert_eq!(lines.filter(|line| line.contains("bobbob")).count(), 2);
    }
}

#[tokio::test]
async fn a_replay_whose_filter_or_time_leaves_the_message_out_is_no_obstacle() {
    let (db, bucket) = tokio::join!(two_customers(), Bucket::create());
    for filter in [
        "2",
        "--message-id 00000000-0000-0000-0000-000000000002",
        "--destination billing",
        "--type t2",
        "--group bob",
        "--correlation-id of-bob",
        "--since 9days",
        "--sent-since 9days",
    ] {
        replay(&db, filter).await;
    }
    // This one would select it, but it still waits. The next starts after it was purged.
    db.run("UPDATE outbox.message SET dispatched_at = NULL WHERE id = 1").await;
    reply(&db, "replay --yes --reason bug --ids new --since 30days", 0).await;
    db.run(SEND_ALL).await;
    purge(&db, &bucket).await;
    db.run("SELECT outbox.enqueue('orders', 't1', 'later')").await;
    db.run(SEND_ALL).await;
    replay(&db, "--destination orders").await;

    assert_eq!(reply(&db, ERASE, 0).await["in_s3"]["archived_messages"], 1);
}

#[tokio::test]
async fn a_copy_that_is_erased_by_its_own_id_settles_its_replay() {
    let (db, bucket) = tokio::join!(two_customers(), Bucket::create());
    purge_after(&db, &bucket, 9_000).await;
    replay(&db, "1").await;
    let left = reply(&db, ERASE, 1).await["left"].clone();
    assert_eq!(left.as_array().unwrap().len(), 1, "{left}");
    reply(&db, "erase --yes --reason request 3", 0).await;
    reply(&db, ERASE, 0).await;
}

/// Messages 4 and 5 are equal in everything, so neither copy can be ruled out for either.
#[tokio::test]
async fn copies_of_other_messages_of_the_same_transaction_are_not_named() {
    let db = Database::fresh().await;
    db.run(
        "SELECT outbox.enqueue('orders', 't', n) FROM unnest('{a, b, c, twin, twin}'::text[]) AS n",
    )
    .await;
    db.run(SEND_ALL).await;
    replay(&db, "--destination orders").await;
    replay(&db, "--destination orders --to history").await;

    for (id, copies) in [(2, "7, 12"), (4, "9, 10, 14, 15")] {
        let erase = format!("erase --yes --reason request {id}");
        for _ in 0..2 {
            let left = reply(&db, &erase, 1).await["left"].to_string();
            assert!(left.contains(&format!("time of enqueue: {copies}.")), "{left}");
        }
        reply(&db, &format!("erase --yes --reason request {}", copies.replace(',', "")), 0).await;
        reply(&db, &erase, 0).await;
    }
    let kept =
        "SELECT string_agg(payload, ' ' ORDER BY id) FROM outbox.message WHERE erased_at IS NULL";
    assert_eq!(db.value::<String>(kept).await, "a c twin a c a c");
}

/// Rows 1 to 3 go to `orders`, and 4 to 6 to `mail`. Row 7 equals row 2.
#[tokio::test]
async fn an_equal_message_that_the_replay_skipped_does_not_hide_the_copy() {
    for (selection, copies) in [
        ("1 2 3", "8, 9, 10"),
        ("--destination mail", "9"),
        ("--destination mail --to history", "9"),
    ] {
        let db = Database::fresh().await;
        db.run(
            "SELECT outbox.enqueue(destination, 't', name)
             FROM unnest('{orders, orders, orders, mail, mail, mail, orders}'::text[], '{ada, bob, cy, ada, bob, cy, bob}'::text[])
                  AS given (destination, name)",
        )
        .await;
        db.run(SEND_ALL).await;
        replay(&db, selection).await;
        let id = if selection.contains("mail") { 5 } else { 2 };
        let left =
            reply(&db, &format!("erase --yes --reason request {id}"), 1).await["left"].to_string();
        assert!(left.contains(&format!("time of enqueue: {copies}.")), "{selection}: {left}");
    }
}

#[tokio::test]
async fn its_advice_still_finds_a_named_copy_after_a_purge_has_taken_it_and_its_original() {
    let (db, bucket) = tokio::join!(two_customers(), Bucket::create());
    replay(&db, "--since 30days").await;
    let erase = "erase --yes --reason request 1";
    assert!(reply(&db, erase, 1).await["left"].to_string().contains("time of enqueue: 3."));
    purge(&db, &bucket).await;

    let left = reply(&db, erase, 1).await["left"].clone();
    let advice = left[0].as_str().unwrap().split_once(": outbox ").expect("a command").1;
    let advice = advice.split_once(" --reason").unwrap().0;
    reply(&db, &format!("{advice} --yes --reason request"), 0).await;
    reply(&db, erase, 0).await;
    assert_eq!(n_versions_with(&bucket, SECRET).await, 0);
}

#[tokio::test]
async fn without_an_archive_a_purged_originals_replay_counts_only_while_it_has_copies() {
    let db = two_customers().await;
    replay(&db, "--since 30days").await;
    db.run("DELETE FROM outbox.message WHERE id = 1").await;
    let ended = run(&db, ERASE).await;
    assert!(
        ended.code == Some(1) && ended.stdout.contains("the original is gone"),
        "{}",
        ended.output
    );
    db.run("DELETE FROM outbox.message WHERE replay_id IS NOT NULL").await;
    reply(&db, ERASE, 0).await;
}

#[tokio::test]
async fn an_erasure_of_an_earlier_release_settles_no_replay_and_a_new_one_finishes_it() {
    for unfinished in ["", r#", "unfinished": {}"#] {
        let db = two_customers().await;
        replay(&db, "--group ada").await;
        let id = "00000000-0000-0000-0000-000000000001";
        db.run(&format!(
            r#"SELECT outbox.erase('{{}}', 'ada', '{{"operation": "old", "message_id": "{id}"{unfinished},
                   "messages": [{{"message_id": "{id}", "id": null, "destination": null, "is_copy": false}}]}}', 'request');
               DELETE FROM outbox.message WHERE id = 1"#
        ))
        .await;
        reply(&db, ERASE, 1).await;
        reply(&db, "erase --yes --reason request --group ada", 0).await;
        reply(&db, ERASE, 0).await;
        assert_eq!(statement::run(&db, "unfinished_erasures", "").await.len(), 0);
    }
}

#[tokio::test]
async fn a_row_in_another_destination_does_not_hide_the_copy_of_a_purged_original() {
    for (filter, code) in [("--destination orders", 1), ("--since 30days", 1), ("2", 0)] {
        let db = two_customers().await;
        replay(&db, filter).await;
        db.run(
            "INSERT INTO outbox.message (message_id, destination, message_type, payload, created_at, dispatched_at)
             SELECT message_id, 'mail', 'other', 'text', created_at + interval '1 second', now() FROM outbox.message WHERE id = 1",
        )
        .await;
        if code == 1 {
            let mut purge = operator(&db, "purge").await;
            purge.env("OUTBOX_RETENTION_HOURS", "216");
            let ended = Process::start(purge).ended().await;
            assert_eq!(ended.code, Some(0), "{}", ended.output);
        }
        reply(&db, ERASE, code).await;
    }
}

#[tokio::test]
async fn its_advice_finds_a_copy_that_was_rerouted() {
    let (db, bucket) = tokio::join!(two_customers(), Bucket::create());
    reply(&db, "replay --yes --reason bug --ids new 1", 0).await;
    reply(&db, "redrive 3 --pending --to billing --reason r --yes", 0).await;
    db.run(SEND_ALL).await;
    purge(&db, &bucket).await;
    db.run("SELECT outbox.enqueue('orders', 't1', 'later')").await;

    let first = reply(&db, ERASE, 1).await;
    let advice = first["left"][0].as_str().unwrap().split_once(": outbox ").unwrap().1;
    let advice = advice.split_once(" --reason").unwrap().0;
    reply(&db, &format!("{advice} --destination orders --yes --reason request"), 0).await;
    reply(&db, ERASE, 1).await;
    reply(&db, &format!("{advice} --yes --reason request"), 0).await;
    reply(&db, ERASE, 0).await;
    assert_eq!(n_versions_with(&bucket, SECRET).await, 0);
}
