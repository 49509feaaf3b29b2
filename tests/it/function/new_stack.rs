//! A new stack's schedules fire before its database is migrated.
//!
//! A *wake* is a small SQS message that starts a relay run.

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function};
use serde_json::{Value, json};

use super::{MINUTE, PASSWORD, set_up, with_password};

/// Starts a function of a stack that is this old.
async fn start(name: &str, db: &Database, url: &str, age: &str) -> (Function, Endpoint) {
    let created: String = db
        .value(&format!(
            r#"SELECT to_char((now() - interval '{age}') AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"')"#
        ))
        .await;
    let endpoint = Endpoint::start();
    let mut command = set_up(name, url, &endpoint);
    command.env("OUTBOX_STACK_CREATED_AT", created).env("OUTBOX_METRICS_NAMESPACE", "Outbox");
    (Function::start(command).await, endpoint)
}

async fn run(function: &Function) -> Result<Value, Value> {
    function.invoke(&json!({}), MINUTE).await
}

/// The metric `outbox.run.count` doesn't count runs before the first migration.
#[tokio::test]
async fn runs_before_the_first_migration_log_the_error_without_failing() {
    let db = Database::empty().await;
    let without_login = with_password(&db.url(), PASSWORD);
    for name in ["relay", "purge"] {
        for (url, code) in [(&db.url(), "schema_version"), (&without_login, "database_sign_in")] {
            let (function, _endpoint) = start(name, &db, url, "1 minute").await;
            assert_eq!(run(&function).await.unwrap()["drained"], false, "{name}");
            function.process.terminate();
            let output = function.process.ended().await.output;
            assert!(output.contains(code) && output.contains("the stack is new"), "{output}");
            assert!(!output.contains("outbox.run.count"), "{output}");
        }
    }
}

#[tokio::test]
async fn runs_without_a_schema_fail_if_the_stack_is_two_hours_old_or_dated_in_the_future() {
    let db = Database::empty().await;
    for name in ["relay", "purge"] {
        for age in ["121 minutes", "-1 day"] {
            let (function, _endpoint) = start(name, &db, &db.url(), age).await;
            assert_eq!(run(&function).await.unwrap_err()["errorType"], "schema_version", "{name}");
        }
    }
}

#[tokio::test]
async fn a_new_stack_stops_tolerating_errors_after_its_first_successful_run() {
    for name in ["relay", "purge"] {
        let db = Database::fresh().await;
        let url = db.url_as(if name == "relay" { "outbox_relay" } else { "outbox_admin" }).await;
        let (function, _endpoint) = start(name, &db, &url, "1 minute").await;
        run(&function).await.unwrap();
        db.run("REVOKE ALL ON outbox.message FROM outbox_relay, outbox_admin").await;
        assert_eq!(run(&function).await.unwrap_err()["errorType"], "42501", "{name}");
    }
}

/// A failed run returns its wake to the queue, so the producer's message doesn't wait for the
/// timer.
#[tokio::test]
async fn before_the_first_migration_a_producers_wake_fails_but_a_delayed_wake_succeeds() {
    let db = Database::empty().await;
    let (relay, _endpoint) = start("relay", &db, &db.url(), "1 minute").await;
    let wake = |body: &str| json!({ "Records": [{ "eventSource": "aws:sqs", "body": body }] });
    let retry = wake(r#"{"delayed": {"due_ms": 0, "key": 0, "n_futile": 0}}"#);
    relay.invoke(&retry, MINUTE).await.unwrap();
    let error = relay.invoke(&wake("wake"), MINUTE).await.unwrap_err();
    assert_eq!(error["errorType"], "schema_version");
}
