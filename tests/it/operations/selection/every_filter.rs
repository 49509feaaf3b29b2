//! Every filter reaches the SQL. Filters travel there by name, so a forgotten or misspelt one would
//! be ignored, and a discard would delete too much.

use outbox_ops::MessageSelection;
use outbox_tests::Database;
use serde_json::{Value, json};

use super::{listed, query, with};

/// A discard refuses these, because it takes no sent messages.
const ONLY_FOR_SENT: [&str; 2] = ["sent_since", "sent_until"];

/// A dead and a sent message, of which every time is two hours ago.
const TWO_MESSAGES: &str = "
    INSERT INTO outbox.message (destination, message_type, payload, message_group, correlation_id, last_error_code, replay_id,
                                created_at, dead_at, dead_reason, dispatched_at)
    SELECT 'orders', 't', 'p', 'g', 'c', 'timeout', 3, at, CASE WHEN is_dead THEN at END, CASE WHEN is_dead THEN 'refused' END,
           CASE WHEN NOT is_dead THEN at END
    FROM (SELECT now() - interval '2 hours') AS long_ago (at), unnest(ARRAY[true, false]) AS is_dead;
    UPDATE outbox.message SET message_id = '00000000-0000-0000-0000-000000000001' WHERE dead_at IS NOT NULL";

/// Each filter, with a value that matches one of those messages, and a value that matches neither.
fn filters() -> Value {
    json!({
        "row_ids": [[1], [9]],
        "status": ["dead", "due"],
        "message_id": [uuid::Uuid::from_u128(1), uuid::Uuid::max()],
        "destination": ["orders", "other"],
        "message_type": [["a", "t"], ["a", "tt"]],
        "message_group": ["g", "other"],
        "correlation_id": ["c", "other"],
        "code": ["timeout", "other"],
        "replay_id": [3, 9],
        "since": ["3h", "1h"],
        "until": ["1h", "3h"],
        "sent_since": ["3h", "1h"],
        "sent_until": ["1h", "3h"],
        "dead_after": ["3h", "1h"],
        "dead_before": ["1h", "3h"],
    })
}

#[test]
fn the_list_of_this_test_has_every_filter() {
    let filters = filters();
    let all = filters.as_object().unwrap().iter().map(|(name, values)| (name, values[0].clone()));
    let selection: MessageSelection = serde_json::from_value(all.collect()).unwrap();
    let fields = format!("{selection:#?}");
    let is_unset = |field: &&str| field.ends_with(": None,") || field.ends_with(": [],");
    let unset: Vec<_> = fields.lines().filter(is_unset).collect();
    assert!(unset.is_empty(), "add these to `filters`: {unset:?}");
}

#[tokio::test]
async fn each_filter_alone_decides_what_a_list_finds_and_a_discard_counts() {
    let db = Database::fresh().await;
    let store = db.store();
    db.run(TWO_MESSAGES).await;
    let discard = json!({"command": "discard", "destination": "orders", "dry_run": true});
    for (name, values) in filters().as_object().unwrap() {
        for (value, is_match) in [(&values[0], true), (&values[1], false)] {
            let filter = json!({ name: value });
            assert_eq!(!listed(&store, &filter).await.is_empty(), is_match, "list {filter}");
            if !ONLY_FOR_SENT.contains(&name.as_str()) {
                let count = query(&store, with(&filter, discard.clone())).await;
                assert_eq!(count["matched"], i64::from(is_match), "discard {filter}");
            }
        }
    }
}
