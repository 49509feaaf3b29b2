//! `outbox commit-order`, and `outbox enqueue` for a destination with commit order.

use std::fmt::Write as _;

use outbox_tests::{Database, eventually};
use serde_json::json;

use super::enqueue::{enqueue, enqueue_piped};
use super::{answer, outbox, sentence};
use crate::application::commit_order::{begun, n_locks, ordered};

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', 'p', 'g')";
const TURN_ON: [&str; 5] = ["commit-order", "on", "orders", "--reason", "ledger"];

#[tokio::test]
async fn an_operator_turns_commit_order_on_and_off_and_each_change_is_audited_once() {
    let db = Database::fresh().await;
    db.pending(1).await;
    let url = db.url_as("outbox_admin").await;
    for (state, expected, locks) in [
        ("off", "already off", 0),
        ("on", "now on", 2),
        ("on", "already on", 2),
        ("off", "now off", 0),
    ] {
        let ended = outbox(&url, &["commit-order", state, "orders", "--reason", "ledger"]).await;
        assert_eq!(ended.output, format!("commit order is {expected} for destination orders\n"));
        assert_eq!(ended.code, Some(0));
        let producer = begun(&db, ENQUEUE).await;
        assert_eq!(n_locks(&db).await, locks, "{expected}");
        producer.batch_execute("ROLLBACK").await.unwrap();
    }
    let audit = "SELECT array_agg(concat_ws(' ', action, selection ->> 'destination', reason) ORDER BY id) FROM outbox.audit";
    assert_eq!(
        db.value::<Vec<String>>(audit).await,
        ["commit_order_on orders ledger", "commit_order_off orders ledger"]
    );
}

#[tokio::test]
async fn commit_order_leaves_a_pause_alone_and_survives_a_resume() {
    let db = Database::fresh().await;
    answer(&db, &["pause", "orders", "--reason", "repair"]).await;
    let (reply, _) = answer(&db, &TURN_ON).await;
    let expected =
        json!({ "on": true, "changed": true, "older_transactions": [], "is_unknown": true });
    assert_eq!(reply, expected);
    assert_eq!(answer(&db, &["resume", "orders", "--reason", "done"]).await.1, Some(0));
    assert!(db.value::<bool>("SELECT commit_order FROM outbox.destination").await);
}

#[tokio::test]
async fn turning_commit_order_off_warns_of_a_misspelt_destination() {
    let db = Database::fresh().await;
    let ended = outbox(&db.url(), &["commit-order", "off", "oders", "--reason", "incident"]).await;
    assert!(ended.output.contains("check its spelling"), "{}", ended.output);
}

#[tokio::test]
async fn the_command_needs_one_destination_and_a_reason() {
    let db = Database::fresh().await;
    for (destination, reason, named) in
        [("*", "r", "one destination"), (" ", "r", "one destination"), ("orders", " ", "reason")]
    {
        let ended =
            outbox(&db.url(), &["commit-order", "on", destination, "--reason", reason]).await;
        assert_eq!(ended.code, Some(2), "{}", ended.output);
        assert!(sentence(&ended).contains(named), "{}", ended.output);
    }
}

#[tokio::test]
async fn the_command_waits_for_older_transactions_and_names_those_that_stay_open() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let brief = begun(&db, ENQUEUE).await;
    let snapshot = begun(&db, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ").await;
    let pid: i32 = snapshot.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    let (ended, ()) = tokio::join!(outbox(&url, &TURN_ON), async {
        let is_waiting =
            "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database()
                          AND query LIKE '-- %.open_transactions%' AND state = 'idle')";
        let waits = async || db.value::<bool>(is_waiting).await.then_some(());
        eventually("the command to wait", waits).await;
        // The session's next transaction starts after the change, so it must not be listed.
        brief.batch_execute(&format!("COMMIT; BEGIN; {ENQUEUE}")).await.unwrap();
    });
    assert_eq!(ended.code, Some(0));
    assert!(ended.stdout.ends_with(&format!("out of order: pid {pid}\n")), "{}", ended.output);
}

/// A line for each destination and group, with a payload of that size.
fn lines(messages: impl IntoIterator<Item = (&'static str, u32)>, n_bytes: usize) -> String {
    messages.into_iter().fold(String::new(), |mut text, (destination, group)| {
        let line = json!({
            "destination": destination, "message_type": "t", "payload": "p".repeat(n_bytes), "message_group": group.to_string(),
        });
        writeln!(text, "{line}").unwrap();
        text
    })
}

/// Each file starts with a group that the other needs last, and both are held up in the middle.
#[tokio::test]
async fn enqueueing_two_files_with_their_groups_in_opposite_order_does_not_deadlock() {
    for last in [3, 200] {
        let db = ordered().await;
        let url = db.url_as("outbox_producer").await;
        let middle = begun(&db, "SELECT outbox.enqueue('orders', 't', 'p', 2)").await;
        let upwards = lines((1..=last).map(|group| ("orders", group)), 1);
        let downwards = lines((1..=last).rev().map(|group| ("orders", group)), 1);
        let (first, second, ()) =
            tokio::join!(enqueue(&url, &upwards, &[]), enqueue(&url, &downwards, &[]), async {
                db.lock_waits(2).await;
                middle.batch_execute("ROLLBACK").await.unwrap();
            });
        assert_eq!((first.0, second.0), (Some(0), Some(0)), "{first:?} {second:?}");
        assert_eq!(db.count("pending").await, i64::from(2 * last));
    }
}

/// The line's last message is beyond what the program reads before it starts the transaction.
#[tokio::test]
async fn a_long_line_of_a_pipe_does_not_deadlock_on_a_group_that_first_appears_at_its_end() {
    let db = ordered().await;
    let url = db.url_as("outbox_producer").await;
    let other = begun(&db, "SELECT outbox.enqueue('ledger', 't', 'p', 1)").await;
    let file = lines([("orders", 1); 5], 900_000) + &lines([("ledger", 1)], 1);
    let file = file.replace('\n', " "); // One line is one transaction.
    let ((code, output), ()) = tokio::join!(enqueue_piped(&url, &file, &[]), async {
        db.lock_waits(1).await;
        other.batch_execute("SELECT outbox.enqueue('orders', 't', 'p', 1); COMMIT").await.unwrap();
    });
    assert_eq!(code, Some(0), "{output}");
    assert_eq!(db.count("pending").await, 8);
}

/// The refusal comes before any lock, or it would wait for the open transaction.
#[tokio::test]
async fn a_large_file_is_refused_only_if_it_has_a_group_in_a_destination_with_commit_order() {
    let db = ordered().await;
    let url = db.url_as("outbox_producer").await;
    let open = begun(&db, "SELECT outbox.enqueue('ledger', 't', 'p', 1)").await;
    let (others, of_ledger) = (lines([("mails", 1)], 1).repeat(1_000), lines([("ledger", 1)], 1));
    for file in [format!("{others}{of_ledger}"), format!("{of_ledger}{others}")] {
        let (code, output) = enqueue(&url, &file, &[]).await;
        assert_eq!(code, Some(1), "{output}");
        assert!(
            output.contains("ledger has commit order")
                && output.contains("Pipe it instead, with one message on each line"),
            "{output}"
        );
        assert_eq!(db.count("pending").await, 0);
    }
    let without_group = of_ledger.replace(r#""1""#, "null");
    assert_eq!(enqueue(&url, &format!("{others}{without_group}"), &[]).await.0, Some(0));
    open.batch_execute("ROLLBACK").await.unwrap();

    let one_chunk = of_ledger.repeat(1_000) + "\n";
    assert_eq!(enqueue(&url, &one_chunk, &[]).await.0, Some(0));
    assert_eq!(enqueue_piped(&url, &format!("{others}{of_ledger}"), &[]).await.0, Some(0));
    assert_eq!(db.count("pending").await, 3_002);
}

#[tokio::test]
async fn enqueue_reports_the_line_of_a_group_that_contains_a_nul_character() {
    let db = ordered().await;
    let file = lines([("orders", 1), ("orders", 2)], 1).replace(r#""2""#, r#""\u0000""#);
    let (code, output) = enqueue(&db.url(), &file, &[]).await;
    assert_eq!(code, Some(1), "{output}");
    assert!(output.contains("line 2"), "{output}");
}
