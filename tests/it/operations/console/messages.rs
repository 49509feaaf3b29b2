//! The commands `dead` and `search`.

use outbox_store::Store;
use serde_json::{Value, json};

use super::{column, query, set_up};

const DEAD: &str = "dead_at, dead_reason, destination, last_error_code";

/// The ids on all pages of a search.
async fn found(store: &Store, mut request: Value) -> Vec<Value> {
    request["command"] = "search".into();
    let mut ids = Vec::new();
    loop {
        let page = query(store, request.clone()).await;
        ids.extend(column(&page["messages"], "id"));
        if page["next"].is_null() {
            return ids;
        }
        request["after"] = page["next"].clone();
    }
}

#[tokio::test]
async fn dead_letters_are_grouped_largest_first_and_explained() {
    let (db, store) = set_up().await;
    let values =
        "now() - i * interval '1 hour', 'defect', CASE WHEN i <= 2 THEN 'events' ELSE 'orders' END,
                  CASE WHEN i <= 2 THEN 'invalid_headers' WHEN i <= 5 THEN 'too_large' END";
    db.fill(6, DEAD, values).await;
    db.pending(2).await;
    let dead = query(&store, json!({"command": "dead"})).await;
    let (groups, meanings) = (&dead["groups"], &dead["meanings"]);
    assert_eq!(column(groups, "messages"), [3, 2, 1]);
    assert_eq!(column(groups, "destination"), ["orders", "events", "orders"]);
    assert_eq!(json!(column(groups, "code")), json!(["too_large", "invalid_headers", null]));
    assert!(groups[0]["oldest_dead_seconds"].as_f64() >= Some(18_000.0));
    assert!(meanings["too_large"]["advice"].as_str().unwrap().contains("max_bytes"));
    assert_eq!(meanings["invalid_headers"]["can_redrive"], false);
    assert_eq!(meanings[""]["can_redrive"], true);
    assert_eq!(dead["is_partial"], false);
    let of_one = query(&store, json!({"command": "dead", "destination": "events"})).await;
    assert_eq!(column(&of_one["groups"], "messages"), [2]);
}

#[tokio::test]
async fn a_capped_dead_letter_count_hides_no_destination_and_search_still_works() {
    let (db, store) = set_up().await;
    let values = "now(), 'refused', CASE WHEN i <= 2 THEN 'orders' ELSE 'events' END, CASE WHEN i <= 2 THEN 'rare' END";
    db.fill(100_500, DEAD, values).await;
    let dead = query(&store, json!({"command": "dead"})).await;
    assert_eq!(column(&dead["groups"], "messages"), [100_001, 2]);
    assert_eq!(dead["is_partial"], true);
    assert_eq!(found(&store, json!({"status": "dead", "code": "rare"})).await, [2, 1]);
}

#[tokio::test]
async fn a_search_finds_messages_by_each_field() {
    let (db, store) = set_up().await;
    let columns = "destination, message_group, correlation_id, created_at";
    let values = "'queue-' || i % 2, 'customer-' || i % 3, 'order-' || i, now() - (5 - i) * interval '1 hour'";
    db.fill(4, columns, values).await;
    db.run(
        "UPDATE outbox.message SET dispatched_at = now() WHERE id = 1;
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'defect', last_error_code = 'too_large' WHERE id = 2",
    )
    .await;
    for (request, ids) in [
        (json!({"correlation_id": "order-3"}), vec![3]),
        (json!({"correlation_id": "order-42"}), vec![]),
        (json!({"message_id": "00000000-0000-0000-0000-000000000002"}), vec![2]),
        (json!({"group": "customer-1", "oldest_first": true}), vec![1, 4]),
        (json!({"type": "order.placed.v1", "limit": 3}), vec![4, 3, 2, 1]),
        (json!({"since": "210m", "until": "90m"}), vec![3, 2]),
        (json!({"destination": "queue-0"}), vec![4, 2]),
        (json!({"code": "too_large"}), vec![2]),
        (json!({"status": "dispatched"}), vec![1]),
        (json!({"status": "dead"}), vec![2]),
        (json!({"status": "due", "limit": 1}), vec![4, 3]),
    ] {
        assert_eq!(found(&store, request.clone()).await, ids, "{request}");
    }
}

#[tokio::test]
async fn a_search_that_times_out_can_be_continued_without_missing_a_message() {
    let (db, store) = set_up().await;
    db.fill(2_010, "destination", "CASE WHEN i IN (10, 11) THEN 'orders' ELSE 'events' END").await;
    // Reading this row uses up the search's time.
    db.run(
        "ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY;
         CREATE POLICY slow ON outbox.message USING (CASE id WHEN 1000 THEN pg_sleep(0.3)::text = '' ELSE true END)",
    )
    .await;
    let page = query(&store, json!({"command": "search", "destination": "orders"})).await;
    assert_eq!(column(&page["messages"], "id"), [11]);
    assert_eq!(page["ended_early"], true);
    assert_eq!(found(&store, json!({"destination": "orders", "after": page["next"]})).await, [10]);
}
