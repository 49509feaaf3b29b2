//! The read-only commands behind the console, run by a login with the role `outbox_admin` that can't write.

use outbox_admin::Query;
use outbox_store::Store;
use outbox_tests::Database;
use serde_json::{Value, json};

mod activity;
mod audit;
mod destinations;
mod limits;
mod messages;

async fn set_up() -> (Database, Store) {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let login = url::Url::parse(&url).unwrap();
    db.run(&format!("ALTER ROLE {} SET default_transaction_read_only = on", login.username()))
        .await;
    let store = db.store_as(&url);
    (db, store)
}

pub(crate) async fn query(store: &Store, request: Value) -> Value {
    Query::from_json(&request).unwrap().unwrap().execute(store).await.unwrap()
}

/// One field of each object in an array.
fn column(objects: &Value, field: &str) -> Vec<Value> {
    objects.as_array().unwrap().iter().map(|object| object[field].clone()).collect()
}

#[tokio::test]
async fn an_empty_outbox_gives_empty_replies() {
    let (_db, store) = set_up().await;
    let [activity, audit, search, dead] =
        Query::EXAMPLES.map(|text| query(&store, text.parse().unwrap()));
    assert_eq!(audit.await, json!({"entries": [], "next": null}));
    assert_eq!(search.await, json!({"messages": [], "next": null, "ended_early": false}));
    assert_eq!(dead.await, json!({"groups": [], "is_partial": false, "meanings": {}}));
    let activity = activity.await;
    assert_eq!(column(&activity["points"], "published"), [0; 60]);
    assert!(column(&activity["points"], "waiting_seconds").iter().all(Value::is_null));
    assert_eq!(activity["runs"], json!([]));
    assert!(activity["recorded_since"].is_null() && activity["last_trouble_at"].is_null());
}

#[test]
fn a_bad_query_is_refused_and_other_commands_are_left_alone() {
    for (request, named) in [
        (json!({"command": "activity", "hours": 0}), "1 to 168"),
        (json!({"command": "activity", "hours": 169}), "1 to 168"),
        (json!({"command": "audit", "after": "7"}), "\"7\""),
        (json!({"command": "search", "limit": 0}), "the limit 0"),
        (json!({"command": "search", "payload": true}), "`payload`"),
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
