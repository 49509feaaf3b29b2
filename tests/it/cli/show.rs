//! `outbox show`, and how it leads an operator from a dead message to a redrive.

use outbox_tests::Database;
use serde_json::{Value, json};

use super::{answer, outbox};

/// An outbox with one message, which is dead with `no_route` and has a secret in its payload.
async fn dead() -> Database {
    let db = Database::fresh().await;
    db.insert(1, "'orders'", "'customer-7'").await;
    db.run(
        "UPDATE outbox.message SET payload = E'{\"card\":\\n \"s3cret\"}', headers = '{\"tenant\": \"acme\"}', attempts = 3,
                first_failed_at = now(), dead_at = now(), dead_reason = 'defect', last_error_code = 'no_route',
                last_error = 'no destination is named \"orders\"', holds_group = true",
    )
    .await;
    db
}

#[tokio::test]
async fn a_dead_letters_cause_is_found_and_the_message_redriven_in_three_commands() {
    let db = dead().await;
    let output_of = async |args: &[&str]| {
        let ended = outbox(&db.url_as("outbox_admin").await, args).await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
        ended.stdout
    };
    let list = output_of(&["list", "--status", "dead"]).await;
    assert!(list.contains("no_route") && list.contains("outbox show ID"), "{list}");
    let shown = output_of(&["show", "1"]).await;
    for part in ["no destination is named", "OUTBOX_DESTINATIONS", "outbox redrive 1 --reason"] {
        assert!(shown.contains(part), "no {part} in {shown}");
    }
    output_of(&["redrive", "1", "--reason", "route added", "--operator", "ada"]).await;
    assert_eq!(db.status(1).await, "pending");

    let shown = output_of(&["show", "1"]).await;
    assert!(shown.contains("redrive by ada on ") && shown.contains(": route added"), "{shown}");
}

#[tokio::test]
async fn payload_and_header_values_are_shown_on_request_only() {
    let db = dead().await;
    for form in ["table", "json", "ndjson"] {
        let ended = outbox(&db.url(), &["show", "1", "--output", form]).await;
        assert!(ended.output.contains("tenant"), "{}", ended.output);
        assert!(
            !ended.output.contains("s3cret") && !ended.output.contains("acme"),
            "{}",
            ended.output
        );
    }
    let (shown, code) = answer(&db, &["show", "1", "--payload", "--headers"]).await;
    let message = &shown["messages"][0];
    assert_eq!((&message["payload"], code), (&json!("{\"card\":\n \"s3cret\"}"), Some(0)));
    assert_eq!(message["headers"], json!({ "tenant": "acme" }));
    let ended = outbox(&db.url(), &["show", "1", "--payload-only"]).await;
    assert_eq!((ended.stdout.as_str(), ended.code), ("{\"card\":\n \"s3cret\"}", Some(0)));
}

#[tokio::test]
async fn the_reply_has_fields_for_whether_a_redrive_helps_and_which_message_is_ahead() {
    let db = dead().await;
    db.insert(1, "'orders'", "'customer-7'").await;
    let facts = async |id: &str| {
        let (shown, _) = answer(&db, &["show", id]).await;
        let message = &shown["messages"][0];
        json!([message["can_redrive"], message["ahead_id"]])
    };
    assert_eq!(facts("1").await, json!([true, null]));
    assert_eq!(facts("2").await, json!([null, 1]));
    db.run("UPDATE outbox.message SET last_error_code = 'invalid_character' WHERE id = 1").await;
    assert_eq!(facts("1").await, json!([false, null]));
}

#[tokio::test]
async fn show_explains_an_empty_payload_as_a_partial_restore_and_suggests_a_redrive() {
    let db = Database::fresh().await;
    db.pending(1).await;
    db.run("UPDATE outbox.message SET payload = '', dead_at = now(), dead_reason = 'defect', last_error_code = 'empty_payload'")
        .await;
    let shown = outbox(&db.url(), &["show", "1"]).await.stdout;
    assert!(shown.contains("partial restore") && shown.contains("outbox redrive 1"), "{shown}");
}

#[tokio::test]
async fn a_message_id_shows_the_message_at_each_of_its_destinations() {
    let db = Database::fresh().await;
    db.insert(2, "CASE i WHEN 1 THEN 'orders' ELSE 'events' END", "NULL").await;
    let id = "0192a4c8-1111-7abc-8def-000000000042";
    db.run(&format!("UPDATE outbox.message SET message_id = '{id}'")).await;
    let (shown, code) = answer(&db, &["show", id]).await;
    let destinations: Vec<&Value> = shown["messages"]
        .as_array()
        .unwrap()
        .iter()
        .map(|message| &message["destination"])
        .collect();
    assert_eq!((destinations, code), (vec![&json!("orders"), &json!("events")], Some(0)));
    let ended = outbox(&db.url(), &["show", id, "--payload-only"]).await;
    assert_eq!((ended.stdout.as_str(), ended.code), ("", Some(2)));
    assert!(ended.output.contains("1, 2"), "{}", ended.output);
}

#[tokio::test]
async fn show_lists_everything_that_a_message_waits_for() {
    let db = Database::fresh().await;
    db.insert(3, "'orders'", "'customer-7'").await;
    db.run(
        "INSERT INTO outbox.destination (name, paused_at, paused_by, pause_reason) VALUES ('*', now(), 'ada', 'repair');
         INSERT INTO outbox.destination (name, breaker_opened_at, probe_at, last_error_code)
         VALUES ('orders', now(), now(), 'AccessDenied');
         UPDATE outbox.message SET available_at = now() + interval '1 hour' WHERE id = 3",
    )
    .await;
    let (shown, _) = answer(&db, &["show", "3"]).await;
    let waits = shown["messages"][0]["waits_for"].as_array().unwrap().clone();
    for (wait, expected) in waits.iter().zip([
        "a pause of all destinations",
        "AccessDenied",
        "message 1 of its group",
        "scheduled time, at 20",
    ]) {
        assert!(wait.as_str().unwrap().contains(expected), "{waits:?}");
    }
    assert_eq!(waits.len(), 4);
    let (shown, _) = answer(&db, &["show", "1"]).await;
    let first = shown["messages"][0]["waits_for"].to_string();
    assert!(!first.contains("of its group"), "{first}");

    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id = 1").await;
    let (shown, _) = answer(&db, &["show", "2"]).await;
    let waits = shown["messages"][0]["waits_for"].to_string();
    assert!(waits.contains("message 1 of its group, which is dead"), "{waits}");
}

#[tokio::test]
async fn for_a_missing_message_show_cites_the_audit_log_or_points_to_the_archive() {
    let db = dead().await;
    let message_id: String = db.value("SELECT message_id::text FROM outbox.message").await;
    outbox(&db.url(), &["discard", "1", "--reason", "order is void", "--yes"]).await;
    for which in ["1", &message_id] {
        let ended = outbox(&db.url(), &["show", which]).await;
        assert_eq!(ended.code, Some(1), "{}", ended.output);
        for expected in ["was discarded by", "order is void"] {
            assert!(ended.stdout.contains(expected), "{}", ended.output);
        }
    }
    let (shown, code) = answer(&db, &["show", "2"]).await;
    assert_eq!((&shown["messages"], code), (&json!([]), Some(1)));
    assert!(shown["advice"].as_str().unwrap().contains("archive"), "{shown}");
}

#[tokio::test]
async fn a_resolved_error_is_shown_without_advice() {
    let db = dead().await;
    db.run(
        "UPDATE outbox.message SET dead_at = NULL, dead_reason = NULL, holds_group = false, available_at = NULL,
                first_failed_at = NULL, dispatched_at = now()",
    )
    .await;
    let ended = outbox(&db.url_as("outbox_admin").await, &["show", "1"]).await;
    assert!(ended.stdout.contains("resolved"), "{}", ended.output);
    assert!(!ended.stdout.contains("what to do"), "{}", ended.output);
}

/// Runs a command that must succeed, and returns what it prints.
async fn printed(db: &Database, args: &str) -> String {
    let ended = outbox(&db.url(), &args.split(' ').collect::<Vec<_>>()).await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    ended.stdout
}

/// Each audit entry's action, and whether it names the message.
fn actions(shown: &Value) -> Value {
    let audit = shown["audit"].as_array().unwrap();
    audit.iter().map(|entry| json!([entry["action"], entry["names_it"]])).collect()
}

#[tokio::test]
async fn show_reports_an_erasure_only_for_the_erased_message() {
    let db = dead().await;
    db.insert(1, "'orders'", "'customer-8'").await;
    db.run("UPDATE outbox.message SET holds_group = false").await;
    printed(&db, "erase --group customer-7 --reason request --yes").await;

    let text = printed(&db, "show 1").await;
    assert!(text.contains("erased at 2") && text.contains("an operator to discard it"), "{text}");
    let (erased, _) = answer(&db, &["show", "1"]).await;
    assert!(erased["messages"][0]["erased_at"].is_string(), "{erased}");
    assert_eq!(actions(&erased), json!([["erase", true]]));
    let ended = outbox(&db.url(), &["show", "1", "--payload-only"]).await;
    assert!(ended.code == Some(1) && ended.output.contains("was erased"), "{}", ended.output);
    let ended = outbox(&db.url(), &["redrive", "1", "--reason", "again"]).await;
    assert!(ended.stdout.contains("skipped 1 message (erased, or"), "{}", ended.output);

    let (other, _) = answer(&db, &["show", "2"]).await;
    assert_eq!((other["messages"][0].get("erased_at"), actions(&other)), (None, json!([])));
}

#[tokio::test]
async fn show_prints_the_replay_that_made_a_copy_and_the_message_id_it_is_sent_with() {
    let db = Database::fresh().await;
    db.insert(1, "'orders'", "NULL").await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    printed(&db, "replay --destination orders --ids same --reason lost --yes").await;

    let (original, _) = answer(&db, &["show", "1"]).await;
    let original = &original["messages"][0];
    assert_eq!(original.get("replay_id"), None);
    let (shown, _) = answer(&db, &["show", "2"]).await;
    let copy = &shown["messages"][0];
    assert_eq!((&copy["replay_id"], &copy["sent_as"]), (&json!(1), &original["message_id"]));
    assert_eq!(actions(&shown), json!([["replay", true]]));
    let text = printed(&db, "show 2").await;
    let sent_as = original["message_id"].as_str().unwrap();
    assert!(text.contains("replay 1") && text.contains(sent_as), "{text}");
}
