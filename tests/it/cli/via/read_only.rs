//! The admin function's alias `read-only`.
//!
//! A *wake* is a small SQS message that starts a relay run.

use outbox_tests::LambdaAnswer::{Refuse, Run};
use outbox_tests::{Database, Ended, Queue, ScriptedLambda};
use serde_json::json;

use super::{MARK_ALL_DEAD, admin, laptop, run};
use crate::cli::sentence;
use crate::cli::ui::Console;
use crate::cli::wake::n_wakes;

async fn as_reader(lambda: &ScriptedLambda, args: &str) -> Ended {
    run(laptop(lambda, &format!("--via shop-admin:read-only {args}"))).await
}

#[tokio::test]
async fn the_function_refuses_changes_only_through_the_read_only_alias() {
    let db = Database::fresh().await;
    db.pending(1).await;
    db.run(MARK_ALL_DEAD).await;
    let (function, _lambda) = admin(&db.url(), &[], &[Run]).await;
    let pause = json!({"command": "pause", "reason": "r"});
    for event in [
        pause.clone(),
        json!({"command": "resume", "reason": "r"}),
        json!({"command": "redrive", "all": true, "reason": "r"}),
        json!({"command": "discard", "ids": [1], "reason": "r"}),
        json!({"command": "commit_order", "destination": "orders", "on": true, "reason": "r"}),
        json!({"command": "give_up", "consumer": "billing", "reason": "r"}),
        json!({"command": "migrate"}),
        json!({"command": "migrate", "check": true}),
    ] {
        let error = function.invoke_alias("read-only", &event).await.unwrap_err();
        let text = error["errorMessage"].as_str().unwrap();
        assert!(text.contains("only reads") && text.contains(":function:test,"), "{event}: {text}");
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 0);
    function.invoke_alias("live", &pause).await.unwrap();
}

#[tokio::test]
async fn reads_through_the_alias_succeed_and_send_no_wake() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    db.pending(1).await;
    db.run(MARK_ALL_DEAD).await;
    let url = db.url_as("outbox_admin").await;
    let (_function, lambda) = admin(&url, &[("OUTBOX_WAKE_QUEUE_URL", queue.url())], &[Run]).await;
    for args in ["list", "show 1 --payload", "redrive --all --dry-run", "doctor"] {
        let ended = as_reader(&lambda, args).await;
        assert_eq!(ended.code, Some(0), "{args}: {}", ended.output);
    }
    assert_eq!(n_wakes(&queue).await, 0);
}

#[tokio::test]
async fn the_cli_and_the_console_refuse_changes_without_invoking_the_read_only_alias() {
    let db = Database::fresh().await;
    let (_function, lambda) = admin(&db.url(), &[], &[Run]).await;
    let ended = as_reader(&lambda, "pause --reason r").await;
    assert!(sentence(&ended).contains("lambda:InvokeFunction on shop-admin,"), "{}", ended.output);
    assert_eq!(ended.code, Some(2));

    let console = Console::start(laptop(&lambda, "--via shop-admin:read-only ui")).await;
    assert_eq!(console.session["read_only"], true);
    console.assert_refuses(&json!({"command": "pause", "reason": "r"}), 403, "only reads").await;
    assert_eq!(lambda.invoked(), []);
    assert_eq!(console.send(&json!({"command": "status"})).await.0, 200);
}

#[tokio::test]
async fn errors_suggest_the_read_only_alias_or_the_parameter_that_creates_it() {
    let lambda = ScriptedLambda::start(Refuse(403, "AccessDeniedException"));
    let arn = "arn:aws:lambda:us-east-1:123456789012:function:shop-admin";
    for (function, args, points) in [
        ("shop-admin", "status", true),
        (arn, "status", true),
        ("shop-admin", "pause --reason r", false),
        ("shop-admin:read-only", "status", false),
    ] {
        let ended = run(laptop(&lambda, &format!("--via {function} {args}"))).await;
        let advice = format!("--via {function}:read-only");
        assert_eq!(sentence(&ended).contains(&advice), points, "{}", ended.output);
    }
    let lambda = ScriptedLambda::start(Refuse(404, "ResourceNotFoundException"));
    let ended = as_reader(&lambda, "status").await;
    assert!(sentence(&ended).contains("ReadOnlyAccess=true"), "{}", ended.output);
}
