//! An older release must refuse a filter that it doesn't know, and still take those that it does.

use outbox_ops::read_request;
use outbox_tests::Database;
use serde_json::{Value, json};

use super::{query, refusal, with};

/// The filters of release 0.6. Every admin function refuses a request with an unknown field.
const RELEASED: [(&str, &str); 4] = [
    ("list", "message_id destination message_type message_group correlation_id code since until"),
    ("redrive", "ids destination code message_group dead_before dead_after"),
    ("discard", "ids destination code message_group dead_before dead_after"),
    ("replay", "destination message_type message_group correlation_id since until"),
];

/// Each filter's name, with a value.
fn filters() -> serde_json::Map<String, Value> {
    let all = json!({
        "row_ids": [7], "message_id": uuid::Uuid::max(), "destination": "orders", "message_type": "t",
        "message_group": "g", "correlation_id": "c", "code": "timeout", "since": "2h", "until": "1h",
        "sent_since": "2h", "sent_until": "1h", "dead_after": "2h", "dead_before": "1h",
        "status": "due", "replay_id": 3,
    });
    all.as_object().unwrap().clone()
}

#[test]
fn a_request_has_one_field_for_each_given_filter_under_its_released_name() {
    for (verb, released) in RELEASED {
        let bare = json!(read_request(json!({"command": verb})).unwrap());
        for (name, value) in filters() {
            assert!(bare.get(&name).is_none(), "{bare}");
            let sent = json!(read_request(json!({"command": verb, &name: value})).unwrap());
            let name = if name == "row_ids" && released.starts_with("ids") { "ids" } else { &name };
            assert_eq!(sent, with(&bare, json!({name: value})));
        }
    }
}

/// Releases 0.3 to 0.6 read a plan only if it has these four fields, and ignore all others.
#[tokio::test]
async fn an_older_release_can_read_a_saved_replay_only_if_it_knows_every_filter() {
    let db = Database::fresh().await;
    let store = db.store();
    let start = json!({"command": "replay", "destination": "orders", "ids": "same", "reason": "r"});
    let refused = ["dead_after", "dead_before", "status", "replay_id"];
    for (name, value) in filters().into_iter().filter(|(name, _)| !refused.contains(&&**name)) {
        let id = &query(&store, with(&start, json!({&name: value}))).await["id"];
        let is_readable = format!(
            "SELECT plan ?& '{{selection, started_ms, after_id, last_id}}' FROM outbox.replay WHERE id = {id}"
        );
        let is_known = RELEASED[3].1.split(' ').any(|known| known == name);
        assert_eq!(db.value::<bool>(&is_readable).await, is_known, "{name}");
    }

    db.run("UPDATE outbox.replay SET plan = jsonb_set(plan, '{selection, later_filter}', '1')")
        .await;
    let id: i64 = db.value("SELECT min(id) FROM outbox.replay").await;
    let problem = refusal(&store, json!({"command": "continue_replay", "id": id})).await;
    assert!(problem.contains("this release can't read"), "{problem}");
}

/// With `--via`, the operator's program filters the archive, and never sees the saved plan.
#[tokio::test]
async fn an_older_program_cannot_feed_a_replay_that_has_a_new_filter() {
    let db = Database::fresh().await;
    let store = db.store();
    let start = json!({"command": "replay", "row_ids": [7], "archive": "s3://bucket/outbox", "ids": "same", "reason": "r"});
    let replay = query(&store, start).await;
    let batch = json!({"after": replay["position"], "lines": [], "is_last": true});
    let step = json!({"command": "continue_replay", "id": replay["id"], "archived": batch});
    assert!(refusal(&store, step).await.contains("too old"));
}
