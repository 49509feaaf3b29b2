//! Every command takes the id that `enqueue` returned, also if the commit drew a new one.

use outbox_tests::{Bucket, Database};
use serde_json::{Value, json};

use super::replay::archive::purge;
use super::replay::{reply, run};

const DIE: &str = "UPDATE outbox.message SET dead_at = now(), dead_reason = 'defect'";

/// The message `slow` was enqueued as 1, and is 3 now. The message `quick` is 2.
async fn with_a_moved_message() -> Database {
    let db = Database::fresh().await;
    let slow = db.connect().await;
    slow.batch_execute("BEGIN; SELECT outbox.enqueue('orders', 't', 'slow', 'g')").await.unwrap();
    db.run("SELECT outbox.enqueue('orders', 't', 'quick', 'g')").await;
    slow.batch_execute("COMMIT").await.unwrap();
    db
}

async fn payloads(db: &Database, condition: &str) -> Vec<String> {
    db.value(&format!(
        "SELECT ARRAY(SELECT payload FROM outbox.message WHERE {condition} ORDER BY id)"
    ))
    .await
}

#[tokio::test]
async fn show_and_list_find_the_message_by_either_id() {
    let db = with_a_moved_message().await;
    for id in [1, 3] {
        let shown = &reply(&db, &format!("show {id}"), 0).await["messages"][0];
        assert_eq!((&shown["id"], &shown["enqueued_as"]), (&json!(3), &json!(1)));
        assert_eq!(reply(&db, &format!("list {id}"), 0).await["messages"][0]["id"], 3);
    }
    assert!(run(&db, "show 3").await.stdout.contains("enqueued as     1,"));
    assert!(!run(&db, "show 2").await.stdout.contains("enqueued as"));
}

#[tokio::test]
async fn a_redrive_takes_the_returned_id_and_shows_in_the_history_of_both() {
    let db = with_a_moved_message().await;
    db.run(DIE).await;
    reply(&db, "redrive 1 --reason fixed", 0).await;
    assert_eq!(payloads(&db, "dead_at IS NULL").await, ["slow"]);
    for id in [1, 3] {
        let entry = &reply(&db, &format!("show {id}"), 0).await["audit"][0];
        assert_eq!((&entry["action"], &entry["names_it"]), (&json!("redrive"), &json!(true)));
    }
}

#[tokio::test]
async fn after_a_discard_by_either_id_the_audit_names_the_message_by_both() {
    for (set_up, discard) in [(DIE, "discard 1"), (DIE, "discard 3"), ("", "discard 3 --pending")] {
        let db = with_a_moved_message().await;
        db.run(set_up).await;
        reply(&db, &format!("{discard} --reason wrong --yes"), 0).await;
        assert_eq!(payloads(&db, "true").await, ["quick"]);
        for id in [1, 3] {
            assert_eq!(reply(&db, &format!("show {id}"), 1).await["audit"][0]["action"], "discard");
        }
    }
}

#[tokio::test]
async fn a_discard_records_the_message_id_under_the_current_and_the_enqueued_id() {
    let file = std::env::temp_dir().join(format!("outbox-{}.ndjson", uuid::Uuid::new_v4()));
    let save = format!("--all --save {}", file.display());
    for (set_up, selection) in [(DIE, "--all"), (DIE, &save), ("", "2 3 --pending")] {
        let db = with_a_moved_message().await;
        db.run(set_up).await;
        let message_id_of = async |id: i64| -> String {
            db.value(&format!("SELECT message_id::text FROM outbox.message WHERE id = {id}")).await
        };
        let (quick, slow) = (message_id_of(2).await, message_id_of(3).await);

        reply(&db, &format!("discard {selection} --reason wrong --yes"), 0).await;
        let details: Value =
            db.value("SELECT details FROM outbox.audit WHERE action = 'discard'").await;
        assert_eq!(details, json!({ "1": slow, "2": quick, "3": slow }), "{selection}");
    }
    std::fs::remove_file(file).unwrap();
}

#[tokio::test]
async fn both_ids_of_a_message_count_as_one_but_an_unknown_id_is_still_reported() {
    let sent = "UPDATE outbox.message SET dispatched_at = now()";
    for (set_up, verb) in [(DIE, "redrive"), (DIE, "discard"), (sent, "replay --ids new")] {
        for (ids, code) in [("1 2 3", 0), ("1 3 99", 1)] {
            let db = with_a_moved_message().await;
            db.run(set_up).await;
            for option in ["--dry-run", "--yes"] {
                let ran = run(&db, &format!("{verb} {ids} --reason wrong {option}")).await;
                let reports_one = ran.output.contains("1 of the ids matched no");
                assert_eq!((ran.code, reports_one), (Some(code), code == 1), "{verb}: {ran:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_replay_by_both_ids_is_not_repeated_after_that_message_was_purged() {
    let db = with_a_moved_message().await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    let replay = "replay 1 2 3 --ids new --reason lost --yes";
    reply(&db, replay, 0).await;
    db.run("DELETE FROM outbox.message WHERE id = 3").await;
    assert!(run(&db, replay).await.stdout.contains("Nothing was done now"));
    assert_eq!(payloads(&db, "replay_id IS NOT NULL").await, ["quick", "slow"]);
}

#[tokio::test]
async fn a_saved_message_can_be_enqueued_again_and_is_known_while_it_is_there() {
    let db = with_a_moved_message().await;
    let file = std::env::temp_dir().join(format!("outbox-{}.ndjson", uuid::Uuid::new_v4()));
    let file = file.to_str().unwrap();
    let enqueue =
        async || super::answer(&db, &["enqueue", "--file", file]).await.0["enqueued"].clone();

    let row: String =
        db.value("SELECT row_to_json(m)::text FROM outbox.message AS m WHERE id = 3").await;
    std::fs::write(file, row).unwrap();
    assert_eq!(enqueue().await, 0);
    std::fs::remove_file(file).unwrap();

    reply(&db, &format!("discard 1 --pending --save {file} --reason wrong --yes"), 0).await;
    assert_eq!(payloads(&db, "true").await, ["quick"]);
    assert_eq!(enqueue().await, 1);
    std::fs::remove_file(file).unwrap();
}

#[tokio::test]
async fn a_replay_takes_the_returned_id_from_the_table_and_from_the_archive() {
    for is_archived in [false, true] {
        let (db, bucket) = tokio::join!(with_a_moved_message(), Bucket::create());
        db.run("UPDATE outbox.message SET dispatched_at = now()").await;
        let mut replay = "replay 1 --ids new --reason lost --yes".to_owned();
        if is_archived {
            purge(&db, &bucket).await;
            replay = format!("{replay} --archive {}", bucket.archive_url());
        }
        reply(&db, &replay, 0).await;
        assert_eq!(payloads(&db, "replay_id IS NOT NULL AND enqueued_as IS NULL").await, ["slow"]);
    }
}
