//! The `CloudEvents` envelope: the relay publishes to a real queue, and the official SDKs parse the
//! events.

use std::collections::BTreeMap;

use cloudevents::{AttributesReader, Data, Event};
use outbox::{Destination, Envelope, NewMessage, RunPolicy, Source};
use outbox_store::{GroupQuota, Terms, Wanted};
use outbox_tests::{Database, Queue, Received, consumer, destinations, queue_at, relay};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::relay::claim::{TERMS, quota};

const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

fn cloud_events_destination(queue: &Queue) -> Destination {
    let source = Source::parse("https://shop.example.com/orders").unwrap();
    Destination { envelope: Envelope::CloudEvents { source }, ..queue_at("orders", queue.url()) }
}

/// Enqueues and relays the messages, and returns what the queue received.
async fn published(queue: &Queue, messages: &[NewMessage]) -> (Database, Vec<Received>) {
    let db = Database::fresh().await;
    db.enqueue(messages.iter().cloned()).await;
    let relay = relay(
        &db,
        &Queue::sdk_config(),
        destinations([cloud_events_destination(queue)]),
        RunPolicy::default(),
    );
    let report = relay.run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!(report.dispatched, messages.len() as u64);
    (db, queue.received(messages.len()).await)
}

fn full_message() -> NewMessage {
    let payload = "{\"total\": 1.10, \"text\": \"\u{e9}\\n\"}";
    NewMessage {
        correlation_id: Some("order-42".into()),
        traceparent: Some(TRACEPARENT.into()),
        tracestate: Some("vendor=1".into()),
        headers: BTreeMap::from([("tenant".to_owned(), json!("acme"))]),
        ..NewMessage::new("orders", "order.placed.v1", payload)
            .in_group("customer-7")
            .with_message_id(Uuid::from_u128(7))
    }
}

fn of_type(content_type: &str, payload: &str) -> NewMessage {
    let message = NewMessage::new("orders", "order.placed.v1", payload);
    NewMessage { content_type: Some(content_type.into()), ..message }
}

#[tokio::test]
async fn the_rust_cloudevents_sdk_parses_what_the_relay_sends() {
    let queue = Queue::fifo().await;
    let (db, received) = published(&queue, &[full_message()]).await;
    let [got] = &received[..] else { panic!("{received:?}") };
    assert!(got.body.ends_with(&format!(",\"data\":{}}}", full_message().payload)), "{}", got.body);

    let event: Event = serde_json::from_str(&got.body).unwrap();
    assert_eq!(event.id(), "00000000-0000-0000-0000-000000000007");
    assert_eq!(event.source().as_str(), "https://shop.example.com/orders");
    assert_eq!(
        (event.ty(), event.datacontenttype()),
        ("order.placed.v1", Some("application/json"))
    );
    let time = event.time().unwrap().timestamp_micros();
    let created = "SELECT (extract(epoch FROM created_at) * 1000000)::bigint FROM outbox.message";
    assert_eq!(time, db.value::<i64>(created).await);
    let extension = |name| event.extension(name).map(ToString::to_string);
    assert_eq!(extension("traceparent").as_deref(), Some(TRACEPARENT));
    assert_eq!(extension("tracestate").as_deref(), Some("vendor=1"));
    assert_eq!(extension("correlationid").as_deref(), Some("order-42"));
    assert_eq!(extension("partitionkey").as_deref(), Some("customer-7"));
    assert_eq!(event.iter_extensions().count(), 4);
    let Some(Data::Json(data)) = event.data() else { panic!("{event}") };
    assert_eq!(*data, json!({ "text": "\u{e9}\n", "total": 1.1 }));
}

#[tokio::test]
async fn the_python_cloudevents_sdk_parses_what_the_relay_sends() {
    let queue = Queue::standard().await;
    let messages = [
        full_message(),
        of_type("application/vnd.shop+json", "[1, null]"),
        of_type("text/csv", "id\r\n\"7\""),
    ];
    let (_db, received) = published(&queue, &messages).await;
    let bodies: String =
        received.iter().map(|got| serde_json::to_string(&got.body).unwrap() + "\n").collect();
    let read = consumer("cloudevents_sdk.py", &[], &bodies).await;
    let mut read: Vec<Value> =
        read.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(read.len(), 3);
    read.sort_by_key(|event| event["attributes"]["datacontenttype"].to_string());

    assert_eq!(read[0]["attributes"]["id"], "00000000-0000-0000-0000-000000000007");
    assert_eq!(read[0]["attributes"]["source"], "https://shop.example.com/orders");
    assert_eq!(read[0]["attributes"]["type"], "order.placed.v1");
    assert_eq!(read[0]["attributes"]["partitionkey"], "customer-7");
    assert_eq!(read[0]["attributes"]["traceparent"], TRACEPARENT);
    assert!(read[0]["attributes"]["time"].as_str().unwrap().ends_with("+00:00"), "{}", read[0]);
    assert_eq!(read[0]["data"]["text"], "\u{e9}\n");
    assert_eq!(read[1]["data"], json!([1, null]));
    assert_eq!(read[2]["data"], "id\r\n\"7\"");
    assert_eq!(read[2]["attributes"]["datacontenttype"], "text/csv");
}

#[tokio::test]
async fn the_envelope_changes_no_sqs_message_attribute_except_the_content_type() {
    let queue = Queue::fifo().await;
    let (_db, received) = published(&queue, &[full_message()]).await;
    let got = &received[0];
    let values: BTreeMap<&str, &str> =
        got.attributes.iter().map(|(name, (_, value))| (&**name, &**value)).collect();
    let expected = BTreeMap::from([
        ("message_id", "00000000-0000-0000-0000-000000000007"),
        ("message_type", "order.placed.v1"),
        ("content_type", "application/cloudevents+json"),
        ("correlation_id", "order-42"),
        ("traceparent", TRACEPARENT),
        ("tracestate", "vendor=1"),
        ("tenant", "acme"),
    ]);
    assert_eq!(values, expected);
    assert_eq!(got.message_group.as_deref(), Some("customer-7"));
    assert_eq!(got.deduplication_id.as_deref(), Some("00000000-0000-0000-0000-000000000007"));
    assert!(got.trace_header.is_some());
}

#[tokio::test]
async fn an_invalid_json_payload_makes_only_its_own_message_dead() {
    let queue = Queue::standard().await;
    let db = Database::fresh().await;
    let payloads = ["{}", "{s3cret}", "[]"];
    let ids = db.enqueue(payloads.map(|payload| NewMessage::new("orders", "t", payload))).await;
    let relay = relay(
        &db,
        &Queue::sdk_config(),
        destinations([cloud_events_destination(&queue)]),
        RunPolicy::default(),
    );
    let report = relay.run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!((report.dispatched, report.dead), (2, 1));
    assert_eq!(db.status(ids[1]).await, "dead");
    let dead = "SELECT concat_ws(' ', dead_reason, last_error_code, last_error) FROM outbox.message \
                WHERE dead_at IS NOT NULL";
    let why: String = db.value(dead).await;
    assert!(
        why.starts_with("defect payload_not_json ") && why.contains("line 1 column 2"),
        "{why}"
    );
    assert_eq!(queue.received(2).await.len(), 2);
}

#[tokio::test]
async fn a_claim_reads_the_creation_time_only_if_an_envelope_needs_it() {
    let db = Database::fresh().await;
    let message = full_message();
    let ungrouped = NewMessage { message_group: None, message_id: None, ..message.clone() };
    db.enqueue([message, ungrouped]).await;
    for for_envelopes in [false, true] {
        let group = GroupQuota {
            destination: "orders".into(),
            message_group: "customer-7".into(),
            n_messages: 1,
        };
        let wanted = Wanted {
            ungrouped: vec![quota("orders", 1)],
            groups: vec![group],
            ..Wanted::default()
        };
        let terms = Terms { for_envelopes, ..TERMS };
        let messages = db.store().claim(&wanted, 0..=9, terms).await.unwrap().messages;
        assert_eq!(messages.len(), 2);
        for message in messages {
            assert_eq!(message.tracestate.as_deref(), Some("vendor=1"));
            assert_eq!(message.created_at.is_some(), for_envelopes);
        }
        db.run("UPDATE outbox.message SET locked_until = NULL").await;
    }
}
