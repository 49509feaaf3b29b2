//! Enqueueing an existing message id, and deriving ids. A retry succeeds silently, but a different
//! message type is reported.

use outbox_producer::{Error, NewMessage, enqueue_strict, message_id_for};
use outbox_tests::Database;
use serde_json::Value;

use crate::database::roles::connect_as;
use crate::repository::markdown::page;
use crate::schema::upgrade::client_program;

/// What psql prints as warnings and errors for a producer's statement, which must succeed.
async fn warnings(db: &Database, sql: &str) -> String {
    let mut psql = client_program("psql");
    psql.args(["-X", "-d", &db.url_as("outbox_producer").await, "-c", sql]);
    let output = psql.output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[tokio::test]
async fn reusing_a_message_id_warns_for_another_type_but_not_for_a_retry() {
    let db = Database::fresh().await;
    let id = message_id_for("placed", 42);
    let one =
        |kind: &str| format!("SELECT outbox.enqueue('orders', '{kind}', 'private', NULL, '{id}')");
    let many = |kind: &str| {
        let fields = r#""destination": "orders", "payload": "private""#;
        format!(
            r#"SELECT outbox.enqueue_many('[{{{fields}, "message_type": "{kind}", "message_id": "{id}"}}]')"#
        )
    };
    for sql in [one("placed"), one("placed"), many("placed")] {
        assert_eq!(warnings(&db, &sql).await, "");
    }
    for sql in [one("paid"), many("paid")] {
        let stderr = warnings(&db, &sql).await;
        assert!(stderr.starts_with("WARNING") && stderr.contains(&id.to_string()), "{stderr}");
        assert!(!stderr.contains("private") && !stderr.contains("placed"), "{stderr}");
    }
    assert_eq!(db.value::<String>("SELECT message_type FROM outbox.message").await, "placed");
}

#[tokio::test]
async fn a_strict_enqueue_fails_on_another_type_and_not_on_a_retry() {
    let db = Database::fresh().await;
    let producer = connect_as(&db, "outbox_producer").await;
    let message = |destination, kind, payload| {
        NewMessage::new(destination, kind, payload).with_message_id(message_id_for("placed", 42))
    };
    let first = enqueue_strict(&producer, &message("orders", "placed", "1")).await.unwrap();
    assert_eq!(enqueue_strict(&producer, &message("orders", "placed", "2")).await.unwrap(), first);
    assert_ne!(enqueue_strict(&producer, &message("audit", "paid", "1")).await.unwrap(), first);
    let conflict = enqueue_strict(&producer, &message("orders", "paid", "1")).await;
    assert!(matches!(conflict, Err(Error::Conflict { .. })), "{conflict:?}");
    let refusal = enqueue_strict(&producer, &message("orders", "placed", "")).await;
    assert!(matches!(refusal, Err(Error::Refused { .. })), "{refusal:?}");
}

#[tokio::test]
async fn sql_and_rust_derive_the_same_message_ids_as_the_other_libraries() {
    let db = Database::fresh().await;
    let cases: Value = serde_json::from_str(&page("clients/cases.json")).unwrap();
    for case in cases["message_ids"].as_array().unwrap() {
        let (key, sql_type) = match &case["key"] {
            Value::String(text) => (text.clone(), "text"),
            Value::Number(number) => (number.to_string(), "bigint"),
            other => (other["$uuid"].as_str().unwrap().to_owned(), "uuid"),
        };
        let message_type = case["message_type"].as_str().unwrap();
        assert_eq!(message_id_for(message_type, &key).to_string(), case["message_id"]);
        let sql =
            format!("SELECT outbox.message_id_for('{message_type}', '{key}'::{sql_type})::text");
        assert_eq!(db.value::<String>(&sql).await, case["message_id"]);
    }
}

#[tokio::test]
async fn message_id_for_ignores_the_time_zone_and_char_padding_and_refuses_a_null_key() {
    let db = Database::fresh().await;
    let id_for = async |key: &str| {
        db.value::<String>(&format!("SELECT outbox.message_id_for('t', {key})::text")).await
    };
    assert_eq!(id_for("'42'::char(4)").await, id_for("42").await);
    let noon = "'2026-01-01 12:00Z'::timestamptz";
    let before = id_for(noon).await;
    db.run("SET timezone = 'Asia/Kathmandu'").await;
    assert_eq!(id_for(noon).await, before);
    let error =
        db.client.batch_execute("SELECT outbox.message_id_for('t', NULL)").await.unwrap_err();
    assert_eq!(error.code().unwrap().code(), "22023");
}
