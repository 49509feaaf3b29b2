//! A redrive says so if its messages wait for a pause to end.

use outbox_tests::Database;
use serde_json::json;

use super::replay::{reply, run};
use crate::operations::redrive::dead;

#[tokio::test]
async fn a_redrive_and_its_dry_run_name_only_the_paused_destinations_that_get_messages() {
    for (pause, filter, expected) in [
        ("mail", "--all", json!(["mail"])),
        ("mail", "--destination orders", json!(null)),
        ("mail", "--destination orders --to mail", json!(["mail"])),
        ("mail", "--destination mail --to orders", json!(null)),
        ("*", "--all", json!(["mail", "orders"])),
    ] {
        let db = Database::fresh().await;
        dead(&db, 1, "mail", "no_route").await;
        dead(&db, 1, "orders", "no_route").await;
        reply(&db, &format!("pause {pause} --yes --reason r"), 0).await;
        for terms in ["--dry-run", "--yes --reason r"] {
            let answer = reply(&db, &format!("redrive {filter} {terms}"), 0).await;
            assert_eq!(answer["paused_destinations"], expected, "{filter} {terms}");
        }
    }
}

#[tokio::test]
async fn a_redrive_by_id_warns_of_the_pause_and_still_exits_0() {
    let db = Database::fresh().await;
    dead(&db, 1, "mail", "no_route").await;
    reply(&db, "pause mail --yes --reason r", 0).await;
    let ended = run(&db, "redrive 1 --reason r").await;
    assert_eq!((ended.stdout.as_str(), ended.code), ("redrove 1 message\n", Some(0)));
    assert!(ended.output.contains("destination mail is paused"), "{}", ended.output);
}
