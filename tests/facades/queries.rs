//! `Query`, the released form of the console's read-only commands. `tests/it/operations/console.rs`
//! tests what they return.

use outbox_admin::Query;
use outbox_store::Store;
use outbox_tests::Database;
use serde_json::{Value, json};

async fn query(store: &Store, request: Value) -> Value {
    Query::from_json(&request).unwrap().unwrap().execute(store).await.unwrap()
}

#[tokio::test]
async fn an_empty_outbox_gives_empty_replies() {
    let db = Database::fresh().await;
    let store = db.read_only_store().await;
    let [activity, audit, search, dead] =
        Query::EXAMPLES.map(|text| query(&store, text.parse().unwrap()));
    assert_eq!(audit.await, json!({"entries": [], "next": null}));
    assert_eq!(search.await, json!({"messages": [], "next": null, "ended_early": false}));
    assert_eq!(dead.await, json!({"groups": [], "is_partial": false, "meanings": {}}));
    let activity = activity.await;
    let points = activity["points"].as_array().unwrap();
    assert_eq!(points.len(), 60);
    assert!(points.iter().all(|it| it["published"] == 0 && it["waiting_seconds"].is_null()));
    assert_eq!(activity["runs"], json!([]));
    assert!(activity["recorded_since"].is_null() && activity["last_trouble_at"].is_null());
}

/// Other commands, such as `status`, are not parsed as queries.
#[test]
fn an_invalid_query_is_a_usage_error() {
    for (request, named) in [
        (json!({"command": "activity", "hours": 0}), "1 to 168"),
        (json!({"command": "activity", "hours": 169}), "1 to 168"),
        (json!({"command": "audit", "after": "7"}), "\"7\""),
        (json!({"command": "search", "limit": 0}), "the limit 0"),
        (json!({"command": "search", "payload": true}), "`payload`"),
        (json!({"command": "search", "excerpts": true}), "`excerpts`"),
        (json!({"command": "dead", "code": "too_large"}), "`code`"),
        (json!({"command": "dead", "destination": " "}), "destination is empty"),
    ] {
        let error = Query::from_json(&request).unwrap_err();
        assert!(error.code() == "usage" && error.to_string().contains(named), "{error}");
    }
    for other in [json!({"command": "status"}), json!({}), json!(["audit"]), json!(null)] {
        assert_eq!(Query::from_json(&other).unwrap(), None);
    }
    assert!(Query::from_json(&json!({"command": "audit", "operator": "ada"})).unwrap().is_some());
}

#[test]
fn activity_refuses_a_name_that_no_destination_can_have() {
    for name in ["", "a\0", &"x".repeat(129)] {
        let request = json!({"command": "activity", "destination": name});
        assert!(Query::from_json(&request).is_err(), "{name:?}");
    }
}
