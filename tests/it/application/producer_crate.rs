//! The crate `outbox-producer` on a real database.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use outbox_producer::{Change, Error, NewMessage, Producer, Schema, Uuid, enqueue, receive};
use outbox_tests::{Database, committed};
use serde_json::{Value, json};

fn order() -> NewMessage {
    NewMessage::new("orders", "order.placed.v1", "private")
}

#[tokio::test]
async fn every_builder_fills_its_column() {
    let db = Database::fresh().await;
    let (id, time) = (Uuid::new_v4(), UNIX_EPOCH + Duration::from_micros(1_798_135_200_123_456));
    let traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let message = order()
        .in_group("customer-7")
        .with_message_id(id)
        .with_header("tenant", "acme")
        .with_header("priority", 3)
        .with_available_at(time)
        .with_correlation_id("order-42")
        .with_traceparent(traceparent)
        .with_tracestate("shop=1")
        .with_content_type("text/plain");
    let row_id =
        committed(&mut db.connect().await, async |it| enqueue(it, &message).await).await.unwrap();
    assert_eq!(
        committed(&mut db.connect().await, async |it| enqueue(it, &message).await).await.unwrap(),
        row_id
    );

    let row: Value = db.value("SELECT to_jsonb(m) FROM outbox.message AS m").await;
    let expected = json!({
        "id": row_id, "destination": "orders", "message_type": "order.placed.v1", "payload": "private",
        "message_group": "customer-7", "message_id": id, "headers": { "tenant": "acme", "priority": 3 },
        "correlation_id": "order-42", "traceparent": traceparent, "tracestate": "shop=1", "content_type": "text/plain",
    });
    for (column, value) in expected.as_object().unwrap() {
        assert_eq!(&row[column], value, "{column}");
    }
    assert_eq!(db.value::<SystemTime>("SELECT available_at FROM outbox.message").await, time);
}

#[tokio::test]
async fn a_rollback_undoes_enqueue_and_receive() {
    let db = Database::fresh().await;
    let (mut client, id) = (db.connect().await, Uuid::new_v4());
    let transaction = client.transaction().await.unwrap();
    enqueue(&transaction, &order()).await.unwrap();
    assert!(receive(&transaction, "billing", id).await.unwrap());
    transaction.rollback().await.unwrap();
    assert_eq!(db.count("pending").await, 0);
    assert!(committed(&mut client, async |it| receive(it, "billing", id).await).await.unwrap());
    assert!(!committed(&mut client, async |it| receive(it, "billing", id).await).await.unwrap());
}

#[tokio::test]
async fn an_invalid_message_is_refused_without_quoting_its_content() {
    let db = Database::fresh().await;
    let after_9999 = UNIX_EPOCH + Duration::from_secs(1 << 50);
    for (message, expected) in [
        (NewMessage::new("", "order.placed.v1", "private"), Some("destination")),
        (order().with_header("tags", json!(["private"])), Some("headers")),
        (order().with_available_at(after_9999), Some("available_at")),
        (order().with_header("tenant", "private\0"), None),
        (NewMessage::new("orders", "order.placed.v1", "private\0"), None),
    ] {
        let error = committed(&mut db.connect().await, async |it| enqueue(it, &message).await)
            .await
            .unwrap_err();
        let Error::Refused { field, .. } = &error else { panic!("{error:?}") };
        assert_eq!(field.as_deref(), expected, "{error}");
        assert!(!format!("{error} {error:?}").contains("private"), "{error:?}");
    }
}

#[tokio::test]
async fn a_producer_uses_its_schema_and_a_missing_schema_is_a_database_error() {
    let (db, name) = (Database::empty().await, "My-Schema");
    let schema = outbox_store::Schema::new(name).unwrap();
    outbox_store::migrate(&mut db.connect().await, &schema).await.unwrap();
    let producer = Producer::new(&Schema::new(name).unwrap());
    let id = committed(&mut db.connect().await, async |it| producer.enqueue(it, &order()).await)
        .await
        .unwrap();
    assert_eq!(db.value::<i64>(r#"SELECT id FROM "My-Schema".message"#).await, id);
    assert!(
        committed(&mut db.connect().await, async |it| producer
            .receive(it, "billing", Uuid::new_v4())
            .await)
        .await
        .unwrap()
    );
    committed(&mut db.connect().await, async |it| {
        producer.enqueue_bytes(it, &order(), b"\0").await
    })
    .await
    .unwrap();
    let ids =
        committed(&mut db.connect().await, async |it| producer.enqueue_many(it, &[order()]).await)
            .await
            .unwrap();
    assert_eq!(producer.reschedule(&db.client, ids[0], UNIX_EPOCH).await.unwrap(), Change::Done);
    assert_eq!(producer.cancel(&db.client, id).await.unwrap(), Change::Done);

    let error = committed(&mut db.connect().await, async |it| enqueue(it, &order()).await)
        .await
        .unwrap_err();
    assert!(matches!(error, Error::Database(_)), "{error:?}");
    assert!(error.to_string().contains("3F000"), "{error}");
}
