//! The admin function checks who would receive a message.
//!
//! A *source* is one of many outboxes that a relay serves.

use outbox_tests::LambdaAnswer::Run;
use outbox_tests::{Database, Queue};
use serde_json::json;

use super::{admin, laptop};
use crate::cli::receivers::{COMPARED, assert_finds, filtered_topic};
use crate::cli::sources::{expect_exit, json_of};
use crate::function::sources::{QUERY, enqueue, tenants};

#[tokio::test]
async fn the_read_only_alias_shows_who_receives_the_messages_of_each_source() {
    let (db, queue) = (tenants(&["acme", "globex", "idle"]).await, Queue::standard().await);
    let topic = filtered_topic(&queue, json!({"outbox_source": ["acme"]})).await;
    enqueue(&db, "acme", 1).await;
    enqueue(&db, "globex", 1).await;
    let destinations = json!({"orders": topic.arn()}).to_string();
    let settings = [("OUTBOX_SOURCES", QUERY), ("OUTBOX_DESTINATIONS", &destinations)];
    let (_function, lambda) = admin(&db.url_as("outbox_admin").await, &settings, &[Run]).await;
    let via = |args: &str| laptop(&lambda, &format!("--via shop-admin:read-only {args}"));

    let problem = ("problem", "outbox --source globex show 1");
    assert_finds(via("doctor --source globex"), &[problem, COMPARED]).await;
    let all = expect_exit(via("doctor"), 1).await.stdout;
    assert!(all.contains("buses were not checked in 3 sources"), "{all}");
    assert!(all.contains("receivers in 1 source: idle\n3 sources: 2 ok, 1 with"), "{all}");
    for (source, received_by) in [("acme", "somebody"), ("globex", "nobody")] {
        let shown = json_of(via(&format!("show 1 --source {source}")), 0).await;
        assert_eq!(shown["wire"][0]["received_by"], received_by, "{shown}");
    }
}

#[tokio::test]
async fn without_valid_destinations_the_function_works_and_says_what_it_did_not_check() {
    let db = Database::fresh().await;
    db.pending(1).await;
    db.run(
        "INSERT INTO outbox.destination (name, target, target_seen_at)
         VALUES ('orders', 'arn:aws:sns:us-east-1:000000000000:orders', now())",
    )
    .await;
    let url = db.url_as("outbox_admin").await;
    for (destinations, severity, cause) in
        [("", "note", "CheckReceivers=true"), ("{", "problem", "OUTBOX_DESTINATIONS: ")]
    {
        let (_function, lambda) =
            admin(&url, &[("OUTBOX_DESTINATIONS", destinations)], &[Run]).await;
        assert_finds(laptop(&lambda, "--via shop-admin doctor"), &[(severity, cause)]).await;
        let shown = json_of(laptop(&lambda, "--via shop-admin show 1"), 0).await;
        assert!(shown["wire"][0]["note"].as_str().unwrap().contains(cause), "{shown}");
    }
}
