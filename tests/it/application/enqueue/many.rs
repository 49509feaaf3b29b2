//! Many messages in one call give the same rows as one call for each.

use std::time::SystemTime;

use outbox_producer::{Error, NewMessage, Uuid, enqueue_many, enqueue_strict};
use outbox_tests::{Database, committed};
use serde_json::{Value, json};

use super::order;
use crate::application::commit_order::{begun, ordered};
use crate::database::roles::connect_as;

#[tokio::test]
async fn ten_thousand_messages_get_their_ids_in_the_order_given() {
    let db = ordered().await;
    let mut producer = connect_as(&db, "outbox_producer").await;
    let messages: Vec<_> =
        (0..10_000).map(|n| order(&n.to_string()).in_group(format!("g{}", n % 100))).collect();
    let ids = committed(&mut producer, async |it| enqueue_many(it, &messages).await).await.unwrap();
    let by_payload = "SELECT array_agg(id ORDER BY payload::integer) FROM outbox.message";
    assert_eq!(ids, db.value::<Vec<i64>>(by_payload).await);
    assert!(ids.len() == 10_000 && ids.is_sorted());
    assert_eq!(
        committed(&mut producer, async |it| enqueue_many(it, &[]).await).await.unwrap(),
        [0; 0]
    );
}

#[tokio::test]
async fn every_field_is_stored_as_by_a_single_enqueue() {
    let db = Database::fresh().await;
    let message = order(" {\"b\": 1.10,  \"a\": \"\u{1f980}\"}")
        .in_group("customer-7")
        .with_header("tenant", "acme")
        .with_header("priority", 3)
        .with_available_at(SystemTime::now())
        .with_correlation_id("order-42")
        .with_traceparent("00-aa-bb-01")
        .with_tracestate("shop=1")
        .with_content_type("text/plain");
    for message in [message, order("null")] {
        let one = committed(&mut db.connect().await, async |it| enqueue_strict(it, &message).await)
            .await
            .unwrap();
        let of_many =
            committed(&mut db.connect().await, async |it| enqueue_many(it, &[message]).await)
                .await
                .unwrap()[0];
        let row = async |id| {
            let row = "SELECT to_jsonb(m) - '{id, message_id, created_at, enqueued_by}'::text[] FROM outbox.message AS m";
            db.value::<Value>(&format!("{row} WHERE id = {id}")).await
        };
        assert_eq!(row(of_many).await, row(one).await);
    }
}

/// Repeating a message id with a different message type fails the whole call.
#[tokio::test]
async fn a_repeated_message_id_returns_the_existing_row_unless_the_message_type_differs() {
    let db = Database::fresh().await;
    let mut producer = connect_as(&db, "outbox_producer").await;
    let known = |n| order(&format!("known {n}")).with_message_id(Uuid::from_u128(n));
    let elsewhere = NewMessage { destination: "audit".into(), ..known(1) };
    let first =
        committed(&mut producer, async |it| enqueue_strict(it, &known(1)).await).await.unwrap();
    let messages = [known(1), elsewhere, order("a"), known(2), known(2), known(0), known(1)];
    let ids = committed(&mut producer, async |it| enqueue_many(it, &messages).await).await.unwrap();
    let all: Vec<i64> = db.value("SELECT array_agg(id ORDER BY id) FROM outbox.message").await;
    assert_eq!(ids, [first, all[1], all[2], all[3], all[3], all[4], first]);

    let other_type = NewMessage { message_type: "other".into(), ..known(3) };
    let conflict = committed(&mut producer, async |it| {
        enqueue_many(it, &[order("b"), known(3), other_type]).await
    })
    .await;
    assert!(matches!(conflict, Err(Error::Conflict { .. })), "{conflict:?}");
    assert_eq!(db.count("pending").await, 5);
}

#[tokio::test]
async fn one_invalid_message_fails_the_whole_call_and_the_error_gives_its_index() {
    let db = Database::fresh().await;
    let good = json!({ "destination": "orders", "message_type": "t", "payload": "private" });
    let with = |key: &str, value: Value| {
        let mut bad = good.clone();
        bad[key] = value;
        json!([good, bad])
    };
    for (messages, expected) in [
        (good.clone(), "messages is a JSON object"),
        (json!([good, "private"]), "messages[1] is a JSON string"),
        (with("group", json!("private")), "messages[1] has the unknown key \"group\""),
        (with("dispatched_at", json!("now")), "messages[1] has the unknown key"),
        (with("payload_base64", json!("AA==")), "messages[1] has both"),
        (with("payload", json!(r"\x0896ff")), "messages[1] has bytes that Postgres wrote in hex"),
        (with("payload", Value::Null), "messages[1].payload is NULL"),
        (
            with("payload", json!("private".repeat(150_000))),
            "messages[1].payload has 1050000 bytes",
        ),
        (with("headers", json!(["private"])), "messages[1].headers is a JSON array"),
    ] {
        let error =
            db.client.query("SELECT outbox.enqueue_many($1)", &[&messages]).await.unwrap_err();
        let error = error.as_db_error().unwrap();
        assert!(error.code().code() == "22023" && error.message().contains(expected), "{error:?}");
        assert!(!format!("{error:?}").contains("private"), "{error:?}");
    }
    assert_eq!(db.count("pending").await, 0);
}

/// Each call would lock its first group and wait for the other's, if it took them in the order
/// given.
#[tokio::test]
async fn two_calls_with_their_groups_in_opposite_order_do_not_deadlock() {
    let db = ordered().await;
    let blocker = begun(&db, "SELECT outbox.enqueue('orders', 't', 'p', 'b')").await;
    let enqueue = async |groups: [&str; 3]| {
        let mut producer = connect_as(&db, "outbox_producer").await;
        committed(&mut producer, async |it| {
            enqueue_many(it, &groups.map(|group| order("p").in_group(group))).await
        })
        .await
        .unwrap();
    };
    tokio::join!(enqueue(["a", "b", "c"]), enqueue(["c", "b", "a"]), async {
        db.lock_waits(2).await;
        blocker.batch_execute("COMMIT").await.unwrap();
    });
    assert_eq!(db.count("pending").await, 7);
}
