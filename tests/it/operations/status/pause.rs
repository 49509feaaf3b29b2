//! What `status`, `pause` and `resume` report about pauses.

use outbox_tests::{Database, Process};
use serde_json::json;

use super::{age_messages, next, record_run, status};
use crate::cli::{answer, command, outbox};

#[tokio::test]
async fn a_pause_is_a_problem_once_its_messages_are_overdue() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.pending(2).await;
    answer(&db, &["pause", "orders", "--reason", "the consumer is being repaired"]).await;
    let (young, problems) = status(&db).await;
    assert!(problems.is_empty(), "{young}");
    assert_eq!(young["pauses"][0]["reason"], "the consumer is being repaired");

    age_messages(&db, "10 minutes").await;
    let (old, problems) = status(&db).await;
    assert_eq!(problems, ["paused"], "one problem for one cause");
    assert!(next(&old).contains("outbox resume orders --reason"), "{old}");
    let text = old["problems"][0]["text"].as_str().unwrap();
    assert!(text.contains("the consumer is being repaired") && text.contains("10 min"), "{text}");
}

#[tokio::test]
async fn a_pause_of_all_destinations_is_one_problem_that_lists_them() {
    let db = Database::fresh().await;
    record_run(&db, "relay", 20, "NULL").await;
    db.insert(4, "CASE WHEN i > 2 THEN 'orders' ELSE 'events' END", "NULL").await;
    age_messages(&db, "10 minutes").await;
    answer(&db, &["pause", "--reason", "maintenance"]).await;
    let (status, problems) = status(&db).await;
    assert_eq!(problems, ["paused"]);
    assert_eq!(status["pauses"][0]["destination"], "*");
    assert_eq!(next(&status), "outbox resume --reason \"...\"");
    let text = status["problems"][0]["text"].as_str().unwrap();
    assert!(text.contains("events, orders"), "{text}");
}

#[tokio::test]
async fn a_pause_of_a_destination_without_messages_is_shown_but_is_not_a_problem() {
    let db = Database::fresh().await;
    answer(&db, &["pause", "orders", "--reason", "not yet"]).await;
    let (status, problems) = status(&db).await;
    assert!(problems.is_empty(), "{status}");
    assert_eq!(status["destinations"], json!([]));
    assert_eq!(status["pauses"][0]["destination"], "orders");
    let ended = outbox(&db.url(), &["status"]).await;
    assert!(ended.stdout.contains("paused    orders, for"), "{}", ended.stdout);
    assert!(ended.stdout.contains("not yet"), "{}", ended.stdout);
}

#[tokio::test]
async fn pausing_an_unknown_destination_succeeds_with_a_warning() {
    let db = Database::fresh().await;
    let ids = db.insert(2, "CASE WHEN i = 1 THEN 'sent' ELSE 'orders' END", "NULL").await;
    db.run(&format!("UPDATE outbox.message SET dispatched_at = now() WHERE id = {}", ids[0])).await;
    let (paused, code) = answer(&db, &["pause", "ordres", "--reason", "repair"]).await;
    assert_eq!((&paused["paused"], code), (&json!(true), Some(0)));
    let note = paused["note"].as_str().unwrap();
    assert!(note.contains("ordres") && note.contains("outbox resume ordres"), "{note}");
    for known in ["orders", "sent"] {
        let (paused, _) = answer(&db, &["pause", known, "--reason", "repair"]).await;
        assert_eq!(paused, json!({ "paused": true }), "{known}");
    }

    let mut command = command(&db.url(), &["pause", "fax", "--reason", "repair"]);
    command.env("OUTBOX_DESTINATIONS", r#"{"fax": "arn:aws:sqs:us-east-1:000000000000:fax"}"#);
    let ended = Process::start(command).ended().await;
    assert_eq!(ended.stdout, "paused destination fax\n", "no warning for a configured name");
}

#[tokio::test]
async fn a_resume_names_the_pause_that_still_applies() {
    let db = Database::fresh().await;
    for name in [&["orders"][..], &["events"], &[]] {
        answer(&db, &[&["pause"], name, &["--reason", "repair"]].concat()).await;
    }
    let resume = async |name: &[&str]| {
        let (resumed, code) =
            answer(&db, &[&["resume"], name, &["--reason", "repaired"]].concat()).await;
        assert_eq!((&resumed["resumed"], code), (&json!(true), Some(0)));
        resumed["note"].as_str().map(str::to_owned)
    };
    let all = resume(&["orders"]).await.unwrap();
    assert!(all.contains("outbox resume --reason") && !all.contains("events"), "{all}");
    let events = resume(&[]).await.unwrap();
    assert!(events.contains("outbox resume events --reason"), "{events}");
    assert_eq!(events.matches("outbox resume").count(), 1, "{events}");
    assert_eq!(resume(&["events"]).await, None);
}
