//! The command `audit`.

use serde_json::{Value, json};

use super::{column, query, set_up};

/// Writes `n` rows of one message each, and returns `n_messages` of each page's entries.
/// `operation` is SQL over `i`.
async fn pages(n: i64, operation: &str) -> Vec<Vec<Value>> {
    let (db, store) = set_up().await;
    db.run(&format!(
        "INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
         SELECT 'ada', 'redrive', jsonb_build_object('operation', 'op' || {operation}), 1, 'test' FROM generate_series(1, {n}) AS i"
    ))
    .await;
    let (mut pages, mut after) = (Vec::new(), Value::Null);
    while pages.is_empty() || !after.is_null() {
        let mut page = query(&store, json!({"command": "audit", "after": after})).await;
        pages.push(column(&page["entries"], "n_messages"));
        after = page["next"].take();
    }
    pages
}

#[tokio::test]
async fn the_audit_shows_one_entry_per_operation_and_omits_the_details_column() {
    let (db, store) = set_up().await;
    db.fill(9, "destination, dead_at, dead_reason", "'queue-' || i % 3, now(), 'refused'").await;
    for request in [
        json!({"command": "redrive", "destination": "queue-0", "to": "orders", "all": true, "reason": "moved"}),
        json!({"command": "discard", "all": true, "reason": "void"}),
        json!({"command": "pause", "destination": "orders", "reason": "repair"}),
    ] {
        query(&db.store(), request).await;
    }
    let entries = &query(&store, json!({"command": "audit"})).await["entries"];
    assert_eq!(column(entries, "action"), ["pause", "discard", "redrive"]);
    assert_eq!(column(entries, "n_messages"), [0, 6, 3]);
    assert_eq!(column(entries, "reason"), ["repair", "void", "moved"]);
    assert_eq!(column(entries, "actor"), ["ada"; 3]);
    assert_eq!(entries[2]["selection"]["to"], "orders");
    assert_eq!(entries[1].get("details"), None);
}

#[tokio::test]
async fn a_page_does_not_split_an_operation_that_is_interleaved_with_others() {
    let pages = pages(120, "CASE WHEN i IN (61, 120) THEN 1 END").await;
    assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), [59, 50, 10]);
    assert_eq!(pages[0][0], 2);
}

#[tokio::test]
async fn an_operation_is_split_only_if_it_exceeds_the_row_limit_of_a_page() {
    assert_eq!(pages(10_600, "(i > 10500)").await, [[100], [10_000], [500]]);
}
