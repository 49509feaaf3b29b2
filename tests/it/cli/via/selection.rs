//! Filters on their way through the admin function.

use std::time::Duration;

use outbox_tests::LambdaAnswer::{Return, Run};
use outbox_tests::{Database, ScriptedLambda};
use serde_json::json;

use super::{admin, via};

#[tokio::test]
async fn the_text_and_the_excerpts_of_a_payload_search_are_in_no_log_audit_row_or_error() {
    const TEXT: i64 = 4_711_081_542;
    let db = Database::fresh().await;
    db.pending(2).await;
    db.set_payloads(&format!("'order {TEXT}'"), "id = 2").await;
    let settings = [("OUTBOX_LOG_LEVEL", "trace")];
    let (function, lambda) = admin(&db.url_as("outbox_admin").await, &settings, &[Run]).await;
    let run = async |args: &str, code| {
        let ended = via(&lambda, &format!("{args} --payload-contains={TEXT}")).await;
        assert_eq!(ended.code, Some(code), "{}", ended.output);
        ended.output
    };

    assert!(run("list", 0).await.contains(&format!("    order {TEXT}")));
    let mut shown = run("list --output ndjson", 0).await;
    assert_eq!(shown.lines().count(), 1, "{shown}");
    shown += &run("list --since 2999-01-01", 2).await;
    shown += &run("discard --all --yes --reason r", 2).await;
    for event in [
        json!({"command": "list", "payload_contains": TEXT}),
        json!({"command": "search", "payload_contains": format!("{TEXT}\0")}),
        json!({"command": "replay", "payload_contains": TEXT.to_string()}),
    ] {
        shown += &function.invoke(&event, Duration::from_mins(1)).await.unwrap_err().to_string();
    }

    // Only a search by payload needs that column.
    db.run("ALTER TABLE outbox.message RENAME payload TO hidden").await;
    shown += &run("list", 1).await;
    assert_eq!(via(&lambda, "list").await.code, Some(0));

    shown += &function.process.output();
    assert!(shown.contains("command refused") && !shown.contains(&TEXT.to_string()), "{shown}");
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 0);
}

#[tokio::test]
async fn a_filter_that_the_function_refuses_is_never_dropped() {
    let refusal = r#"{"outbox_admin": "98.0.0", "result": {"Err":
        {"code": "usage", "message": "m", "is_transient": false, "is_unreadable": true}}}"#;
    for (args, field) in [
        ("list --payload-contains x", "payload_contains"),
        ("list --payload-matches x", "payload_matches"),
        ("discard --status due --yes --reason r", "status"),
        ("discard --replay 3 --yes --reason r", "replay_id"),
        ("redrive --since 1h --yes --reason r", "since"),
        ("discard --type t --yes --reason r", "message_type"),
        ("replay 7 --ids same --yes --reason r", "row_ids"),
    ] {
        let lambda = ScriptedLambda::start(Return(refusal));
        let ended = via(&lambda, &format!("{args} --destination orders")).await;
        assert!(ended.code == Some(2) && ended.output.contains("same release"), "{}", ended.output);
        assert!(matches!(&lambda.invoked()[..], [only] if !only.event[field].is_null()), "{args}");
    }
}
