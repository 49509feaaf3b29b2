//! Enqueueing an existing message id, and deriving ids. A retry succeeds silently, but a different
//! message type is refused.

use outbox_producer::{Error, NewMessage, enqueue, enqueue_strict, message_id_for};
use outbox_tests::{Database, committed};
use serde_json::Value;

use crate::database::roles::connect_as;
use crate::repository::markdown::page;

#[tokio::test]
async fn every_function_refuses_another_type_under_a_known_id_and_accepts_a_retry() {
    let db = Database::fresh().await;
    let producer = connect_as(&db, "outbox_producer").await;
    let id = message_id_for("placed", 42);
    let list = format!(
        r#"'[{{"destination": "orders", "payload": "private", "message_type": "KIND", "message_id": "{id}"}}]'"#
    );
    let one = |name, cast| {
        format!("outbox.{name}('orders', 'KIND', '\"private\"'::{cast}, message_id => '{id}')")
    };
    for call in [
        one("enqueue", "text"),
        one("enqueue", "jsonb"),
        one("enqueue", "bytea"),
        one("enqueue_strict", "text"),
        one("enqueue_strict", "bytea"),
        format!("(outbox.enqueue_many({list}))[1]"),
        format!("(outbox.enqueue_many({list}, is_strict => false))[1]"),
        format!("(outbox.enqueue_many({list}, is_strict => true))[1]"),
    ] {
        let with = async |kind| {
            producer.query_one(&format!("SELECT {}", call.replace("KIND", kind)), &[]).await
        };
        assert_eq!(with("placed").await.unwrap().get::<_, i64>(0), 1, "{call}");
        let error = with("paid").await.unwrap_err();
        assert_eq!(error.code().unwrap().code(), "OB002", "{call}");
        let said = format!("{error:?}");
        assert!(said.contains(&id.to_string()), "{said}");
        assert!(!said.contains("private") && !said.contains("placed"), "{said}");
    }
    assert_eq!(db.value::<String>("SELECT message_type FROM outbox.message").await, "placed");
}

#[tokio::test]
async fn the_crates_enqueue_fails_on_another_type_and_not_on_a_retry() {
    let db = Database::fresh().await;
    let mut producer = connect_as(&db, "outbox_producer").await;
    let message = |destination, kind, payload| {
        NewMessage::new(destination, kind, payload).with_message_id(message_id_for("placed", 42))
    };
    let first =
        committed(&mut producer, async |it| enqueue(it, &message("orders", "placed", "1")).await)
            .await
            .unwrap();
    assert_eq!(
        committed(&mut producer, async |it| enqueue_strict(it, &message("orders", "placed", "2"))
            .await)
        .await
        .unwrap(),
        first
    );
    assert_ne!(
        committed(&mut producer, async |it| enqueue_strict(it, &message("audit", "paid", "1"))
            .await)
        .await
        .unwrap(),
        first
    );
    let conflict =
        committed(&mut producer, async |it| enqueue(it, &message("orders", "paid", "1")).await)
            .await;
    assert!(matches!(conflict, Err(Error::Conflict { .. })), "{conflict:?}");
    let refusal = committed(&mut producer, async |it| {
        enqueue_strict(it, &message("orders", "placed", "")).await
    })
    .await;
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
