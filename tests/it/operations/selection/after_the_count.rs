//! What the seeded test leaves out: failures, locks and erasures between a count and its change.

use outbox_tests::Database;
use serde_json::{Value, json};

use super::{query, with};

/// Counts, runs the SQL, and then makes the counted change.
async fn confirmed_after(db: &Database, request: Value, meanwhile: &str) -> Value {
    let store = db.store();
    let preview = query(&store, with(&request, json!({"dry_run": true}))).await;
    db.run(meanwhile).await;
    query(&store, with(&request, json!({"counted": preview["counted"], "reason": "r"}))).await
}

/// Message 1 is not counted, and afterwards looks like a counted one that has failed again.
#[tokio::test]
async fn a_message_that_is_moved_into_the_selection_and_fails_there_is_left_alone() {
    for status in ["pending", "retrying"] {
        let db = Database::fresh().await;
        let values = "(ARRAY['other', 'orders'])[i], 1, now(), now(), now() + interval '1 hour'";
        db.fill(2, "destination, attempts, first_failed_at, first_due_at, available_at", values)
            .await;
        let discard =
            json!({"command": "discard", "destination": "orders", "status": status, "tried": true});
        let moved = "UPDATE outbox.message SET destination = 'orders', attempts = 2 WHERE id = 1";
        confirmed_after(&db, discard, moved).await;
        assert_eq!(db.value::<Vec<i64>>("SELECT ARRAY(SELECT id FROM outbox.message)").await, [1]);
    }
}

/// All three are retried and get another code. A relay then holds message 2, and has sent 3.
#[tokio::test]
async fn a_retry_does_not_keep_a_message_from_its_change_if_every_id_was_counted() {
    let discard = json!({"command": "discard"});
    let reroute = json!({"command": "redrive", "to": "aside"});
    for (verb, ids, left) in [
        (&discard, json!([1, 2, 3, 3]), vec![2, 3]),
        (&reroute, json!([1, 2, 3]), vec![2, 3]),
        (&discard, json!([1, 2, 3, 4]), vec![1, 2, 3]),
    ] {
        let db = Database::fresh().await;
        let columns = "destination, first_failed_at, first_due_at, last_error_code";
        db.fill(3, columns, "'orders', now(), now(), 'timeout'").await;
        let selection = json!({"ids": ids, "status": "due", "code": "timeout", "tried": true});
        let retried = "
            UPDATE outbox.message SET last_error_code = 'InternalError', available_at = now() + interval '1 hour';
            UPDATE outbox.message SET attempts = 1, locked_until = now() + interval '1 hour' WHERE id = 2;
            UPDATE outbox.message SET dispatched_at = now() WHERE id = 3";
        let done = confirmed_after(&db, with(verb, selection), retried).await;

        let in_orders =
            "SELECT array_agg(id ORDER BY id) FROM outbox.message WHERE destination = 'orders'";
        assert_eq!(db.value::<Vec<i64>>(in_orders).await, left, "{done}");
        assert_eq!(done["skipped"], i64::from(left.len() == 2), "{done}");
    }
}

#[tokio::test]
async fn sending_now_changes_only_the_time_and_reports_a_locked_message() {
    let db = Database::fresh().await;
    let values = "'orders', 'g', 3, now(), 'timeout', now() + interval '1 day'";
    let columns =
        "destination, message_group, attempts, first_failed_at, last_error_code, available_at";
    db.fill(3, columns, values).await;
    let rest =
        "SELECT jsonb_agg(to_jsonb(m) - 'available_at' ORDER BY id) FROM outbox.message AS m";
    let before: Value = db.value(rest).await;

    let mut other = db.connect().await;
    let _lock = Database::hold(&mut other, 3).await;
    let redrive = json!({"command": "redrive", "status": "retrying", "reason": "mended"});
    let done = query(&db.store_as(&db.url_as("outbox_admin").await), redrive).await;

    assert_eq!(json!([done["redriven"], done["skipped"]]), json!([2, 1]));
    assert_eq!(db.value::<Value>(rest).await, before);
    let due = "SELECT array_agg(id ORDER BY id) FROM outbox.message WHERE available_at <= now()";
    assert_eq!(db.value::<Vec<i64>>(due).await, [1, 2]);
    let audit = "SELECT concat_ws(' ', action, selection ->> 'status', n_messages, reason) FROM outbox.audit";
    assert_eq!(db.value::<String>(audit).await, "redrive retrying 2 mended");
}

async fn finished(db: &Database, erase: Value) -> Value {
    let mut step = query(&db.store(), erase.clone()).await;
    let mut options = erase;
    options.as_object_mut().unwrap().remove("command");
    while step["is_finished"] == false {
        let position = &step["next"]["search"]["position"];
        let next = json!({"command": "continue_erase", "erase": options, "state": step, "position": position});
        step = query(&db.store(), next).await;
    }
    step
}

#[tokio::test]
async fn an_erasure_leaves_what_was_sent_after_its_count_and_says_so() {
    let db = Database::fresh().await;
    db.insert(2, "'orders'", "'ada'").await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id = 1").await;
    let erase = json!({"command": "erase", "message_group": "ada", "reason": "r"});
    let preview = finished(&db, with(&erase, json!({"dry_run": true}))).await;
    db.insert(1, "'orders'", "'ada'").await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE id > 1").await;

    let erased = finished(&db, with(&erase, json!({"counted": preview["counted"]}))).await;
    let emptied = "SELECT array_agg(id) FROM outbox.message WHERE erased_at IS NOT NULL";
    assert_eq!(db.value::<Vec<i64>>(emptied).await, [1]);
    assert!(erased["left"].to_string().contains("after the count: erase again"), "{erased}");
    assert_eq!(finished(&db, erase).await["erased"], 2);
}
