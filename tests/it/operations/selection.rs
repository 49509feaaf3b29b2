//! The one selection of list, redrive, discard and replay.

use outbox_ops::{Request, read_request};
use outbox_store::{Store, TimeLimits};
use outbox_tests::Database;
use serde_json::{Value, json};

use super::console::query;

mod after_the_count;
mod counts;
mod every_filter;
mod payloads;
mod random;
mod saved_replays;

/// An object with the fields of both.
fn with(first: &Value, mut second: Value) -> Value {
    second.as_object_mut().unwrap().extend(first.as_object().unwrap().clone());
    second
}

/// The ids on all pages of a list, in ascending order.
async fn listed(store: &Store, filters: &Value) -> Vec<i64> {
    let mut request = with(filters, json!({"command": "list", "limit": 20}));
    let mut ids = Vec::new();
    loop {
        let page = query(store, request.clone()).await;
        ids.extend(
            page["messages"].as_array().unwrap().iter().map(|it| it["id"].as_i64().unwrap()),
        );
        if page["next"].is_null() {
            ids.sort_unstable();
            return ids;
        }
        request["after"] = page["next"].clone();
    }
}

async fn refusal(store: &Store, request: Value) -> String {
    let request: Request = match read_request(request) {
        Ok(request) => request,
        Err(problem) => return problem,
    };
    Box::pin(request.run(store, "ada", TimeLimits::default())).await.unwrap_err().to_string()
}

#[tokio::test]
async fn an_empty_list_of_ids_and_a_filter_that_cannot_apply_are_refused() {
    let db = Database::fresh().await;
    let store = db.store();
    let all = "list search redrive discard replay";
    for (verbs, filters, named) in [
        (all, json!({"row_ids": []}), "ids is empty"),
        (all, json!({"row_ids": null}), "null"),
        (all, json!({"colour": "red"}), "`colour`"),
        (all, json!({"sent_since": "1h", "dead_after": "1h"}), "apply only to"),
        ("list redrive discard", json!({"ids": []}), "ids is empty"),
        ("list redrive discard", json!({"ids": [1], "row_ids": [2]}), "duplicate"),
        ("list", json!({"status": "due", "sent_until": "1h"}), "`sent_until`"),
        ("redrive discard", json!({"sent_since": "1h"}), "`sent_since`"),
        ("redrive discard replay", json!({"payload_contains": "x"}), "`payload_contains`"),
        ("redrive discard replay", json!({"payload_matches": "x"}), "`payload_matches`"),
        ("redrive discard", json!({"status": "claimed"}), "claimed messages"),
        ("discard", json!({"counted": "yesterday"}), "`counted`"),
        ("replay", json!({"status": "dead"}), "`status`"),
        ("replay", json!({"replay_id": 1}), "`replay_id`"),
        ("replay", json!({"dead_before": "1h"}), "`dead_before`"),
        ("replay", json!({"code": "timeout", "archive": "s3://bucket/outbox"}), "`code`"),
    ] {
        for verb in verbs.split(' ') {
            let request = with(&filters, json!({"command": verb, "destination": "orders"}));
            let problem = refusal(&store, request).await;
            assert!(problem.contains(named), "{verb} {filters}: {problem}");
        }
    }
}

#[tokio::test]
async fn a_printed_time_selects_its_own_message() {
    let db = Database::fresh().await;
    let store = db.store();
    db.pending(4).await;
    db.run(
        "UPDATE outbox.message SET created_at = timestamptz '2020-01-01 12:00Z' + id * interval '10400 microseconds';
         UPDATE outbox.message SET dispatched_at = created_at WHERE id <= 2;
         UPDATE outbox.message SET dead_at = created_at, dead_reason = 'refused' WHERE id > 2",
    )
    .await;
    for (ids, field, start, end) in [
        ([1, 2], "created_at", "since", "until"),
        ([1, 2], "dispatched_at", "sent_since", "sent_until"),
        ([3, 4], "dead_at", "dead_after", "dead_before"),
    ] {
        for id in ids {
            for print in
                [json!({"command": "list", "ids": [id]}), json!({"command": "show", "id": id})]
            {
                let time = &query(&store, print).await["messages"][0][field];
                assert_eq!(listed(&store, &json!({start: time, end: time})).await, [id], "{field}");
            }
        }
    }
}

#[tokio::test]
async fn a_backlog_that_is_too_large_for_one_statement_is_listed_in_steps() {
    let db = Database::fresh().await;
    db.fill(2_010, "destination", "'orders'").await;
    db.run(
        "CREATE FUNCTION times_out_at_1(id bigint) RETURNS boolean LANGUAGE plpgsql COST 0.1 -- So it runs before the filters.
         AS 'BEGIN IF id = 1 THEN RAISE query_canceled; END IF; RETURN true; END';
         ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY;
         CREATE POLICY slow ON outbox.message USING (times_out_at_1(id));
         UPDATE outbox.message SET message_type = 'rare' WHERE id = 2005",
    )
    .await;
    let list = json!({"command": "list", "status": "pending", "type": "rare"});
    let page = query(&db.read_only_store().await, list).await;
    assert_eq!(
        json!([page["messages"][0]["id"], page["next"], page["ended_early"]]),
        json!([2_005, 11, true])
    );
}

#[tokio::test]
async fn a_messages_history_leaves_out_commands_that_did_not_select_it() {
    let db = Database::fresh().await;
    let store = db.store();
    db.fill(2, "destination, correlation_id", "'orders', i").await;
    for command in [
        json!({"command": "discard", "pending": true, "correlation_id": "2"}),
        json!({"command": "replay", "ids": "new", "message_id": uuid::Uuid::from_u128(1), "type": "other"}),
    ] {
        query(&store, with(&command, json!({"destination": "orders", "reason": "unrelated"})))
            .await;
    }
    let shown = query(&store, json!({"command": "show", "id": 1})).await.to_string();
    assert!(!shown.contains("unrelated"), "{shown}");
}
