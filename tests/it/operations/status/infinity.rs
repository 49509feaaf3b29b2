//! A plain INSERT or UPDATE can give a message an infinite `available_at`. Before version 17,
//! Postgres can't subtract such times.

use outbox_tests::Database;
use serde_json::json;

use super::{age_messages, record_run, status};
use crate::cli::outbox_with_retention;
use crate::operations::console::query;

#[tokio::test]
async fn views_and_commands_work_when_available_at_is_infinite() {
    for (time, expected) in [
        ("infinity", &["dead", "retrying"][..]),
        ("-infinity", &["due_too_long", "dead", "retrying"]),
    ] {
        let db = Database::fresh().await;
        record_run(&db, "relay", 20, "NULL").await;
        db.insert(8, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i END").await;
        age_messages(&db, "1 hour").await;
        db.run(&format!(
            "UPDATE outbox.message SET available_at = '{time}';
             UPDATE outbox.message SET attempts = 1, first_failed_at = created_at WHERE id IN (3, 4);
             UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id IN (5, 6);
             UPDATE outbox.message SET dispatched_at = now() WHERE id IN (7, 8);
             TABLE outbox.backlog; TABLE outbox.message_status; TABLE outbox.dead_letter"
        ))
        .await;
        let (found, problems) = status(&db).await;
        assert_eq!(problems, expected);
        assert_eq!(found.to_string().contains("next try never"), time == "infinity", "{found}");
        for command in ["activity", "audit", "search", "dead"] {
            query(&db.store(), json!({ "command": command })).await;
        }
        for command in [
            "list",
            "list --status pending",
            "list --status dead",
            "show 2",
            "show 3",
            "replay --since 2h --destination orders --ids new --dry-run",
            "redrive 5 6 --reason test --yes",
            "discard --pending 1 2 --reason test --yes",
            "purge",
        ] {
            let ended =
                outbox_with_retention(&db.url(), &command.split(' ').collect::<Vec<_>>()).await;
            assert_eq!(ended.code, Some(0), "{time}, {command}: {}", ended.output);
        }
    }
}
