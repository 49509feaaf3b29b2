//! `outbox status` checks the message table itself, so a wrong bookmark can't make it say "nothing
//! waits" or "healthy".
//!
//! The *bookmark* records where the unsent messages start, so that scans can skip older rows.

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Process};

use super::{next, record_run, status};
use crate::function::set_up;

/// An outbox with a correct bookmark that has moved past the pending messages 2 to 4.
async fn with_bookmark() -> Database {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.pending(9).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id NOT BETWEEN 2 AND 4").await;
    db.run("SELECT setval('outbox.late_below', 9)").await;
    db.run("SELECT outbox.move_bookmark()").await;
    db
}

/// Overwrites the bookmark's bounds. The bookmark stays valid, because it names the transaction
/// that wrote it.
async fn set_bounds(db: &Database, bounds: &str) {
    db.run(&format!(
        "UPDATE outbox.relay_bookmark SET bounds = '{bounds}', open_transactions = '{{}}', moved_by = pg_current_xact_id()"
    ))
    .await;
}

async fn status_and_doctor_say(db: &Database, words: &str) {
    let endpoint = Endpoint::start();
    for (role, verb) in
        [("outbox_admin", "status"), ("outbox_admin", "doctor"), ("outbox_relay", "doctor")]
    {
        let mut command = set_up("outbox", &db.url_as(role).await, &endpoint);
        command.arg(verb);
        let ended = Process::start(command).ended().await;
        let text = ended.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains(words) && !text.contains("nothing waits"), "{}", ended.output);
        assert_eq!(ended.code, Some(1));
    }
}

#[tokio::test]
async fn messages_that_the_bookmark_hides_are_reported_and_the_suggested_command_sends_them() {
    let (db, endpoint) = (with_bookmark().await, Endpoint::start());
    assert!(status(&db).await.1.is_empty());
    set_bounds(&db, "{}").await;
    status_and_doctor_say(&db, "the bookmark hides 3 messages").await;
    let (found, problems) = status(&db).await;
    assert_eq!(problems, ["bookmark_wrong"]);
    assert_eq!(found["problems"][0]["message_id"], 2);

    let mut relay = set_up("outbox", &db.url_as("outbox_relay").await, &endpoint);
    relay.args(next(&found).rsplit_once("outbox ").unwrap().1.split(' '));
    Process::start(relay).ended().await;
    assert_eq!(db.count("dispatched").await, 9);
    assert!(status(&db).await.1.is_empty());
}

#[tokio::test]
async fn an_unreadable_bookmark_is_reported_and_the_suggested_sql_repairs_it() {
    let db = with_bookmark().await;
    set_bounds(&db, r#"{"orders": {"fresh_from": "junk"}}"#).await;
    status_and_doctor_say(&db, "the bookmark is damaged").await;
    db.run(next(&status(&db).await.0).split('`').nth(1).unwrap()).await;
    let (found, problems) = status(&db).await;
    assert!(problems.is_empty() && found["due"] == 3, "{found}");
}

#[tokio::test]
async fn if_the_bookmark_check_times_out_status_still_counts_messages_and_is_not_healthy() {
    let db = Database::fresh().await;
    db.run(
        "CREATE FUNCTION time_out() RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RAISE query_canceled; END';
         CREATE OR REPLACE VIEW outbox.bookmark_state AS SELECT time_out() AS is_in_use, 0::bigint AS dead_entries, 0::bigint AS extra_pages",
    )
    .await;
    status_and_doctor_say(&db, "could not check the table in time").await;
    db.pending(2).await;
    let (found, problems) = status(&db).await;
    assert_eq!(problems, ["table_unchecked"]);
    assert_eq!(found["due"], 2);
}
