//! An event passes the same rules and looks the same, whether it is put on a bus directly or
//! through the relay.

use aws_sdk_eventbridge::Client;
use aws_sdk_eventbridge::types::PutEventsRequestEntry;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Bus, Database, Queue};
use serde_json::{Value, json};
use uuid::Uuid;

use super::consumer::{Delivery, direct_and_relayed};
use super::{DELIVERED, LOST, message, run};

const MESSAGE_ID: Uuid = Uuid::from_u128(42);

/// The direct and the relayed event that pass a rule on the source, the type and two fields.
async fn events_with(detail: &str) -> (Value, Value) {
    let (bus, queue) = (Bus::missing().create().await, Queue::standard().await);
    let fields = json!({"status": ["delivered"], "depot": {"name": ["north"]}});
    let pattern = json!({"source": ["depot"], "detail-type": ["Parcel Changed"], "detail": fields});
    bus.deliver_to(&queue, &pattern.to_string()).await;

    let cases =
        [("Parcel Weighed", DELIVERED), ("Parcel Changed", LOST), ("Parcel Changed", DELIVERED)];
    let mut put = Client::new(&Queue::sdk_config()).put_events();
    for (detail_type, body) in cases {
        let event = PutEventsRequestEntry::builder().event_bus_name(bus.arn()).source("depot");
        put = put.entries(event.detail_type(detail_type).detail(body).build());
    }
    assert_eq!(put.send().await.unwrap().failed_entry_count, 0);

    let to = json!({"target": bus.arn(), "source": "depot", "detail": detail});
    let mut messages = cases.map(|(detail_type, body)| message(detail_type, body, &[]));
    messages[2].message_id = Some(MESSAGE_ID);
    direct_and_relayed(&queue, Delivery::Wrapped, to, messages).await
}

#[tokio::test]
async fn an_event_with_the_payload_as_its_detail_equals_one_that_is_put_directly() {
    let (direct, relayed) = events_with("payload").await;
    assert_eq!(relayed, direct);
    assert_eq!(relayed["detail"], DELIVERED.parse::<Value>().unwrap());
}

#[tokio::test]
async fn an_event_with_an_added_message_id_differs_from_a_direct_one_by_one_key() {
    let (direct, mut relayed) = events_with("payload_with_id").await;
    let added = relayed["detail"].as_object_mut().unwrap().remove("_outbox").unwrap();
    assert_eq!(relayed, direct);
    assert_eq!(added["message_id"], MESSAGE_ID.to_string());
}

/// The local stack has no Custom Event Bus.
#[tokio::test]
async fn a_message_becomes_dead_if_its_id_cannot_be_added_to_the_payload() {
    let bus = "arn:aws:events:eu-west-1:000000000000:event-busv2/depot/0123456789abcdefghijklmno";
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let parcel = |body| message("Parcel Changed", body, &[]);
    let valid = parcel(DELIVERED).with_message_id(MESSAGE_ID);
    db.enqueue([parcel("[1]"), parcel(r#"{"_outbox": 1}"#), valid]).await;
    run(&db, &endpoint.sdk_config(), &json!({"target": bus, "detail": "payload_with_id"})).await;

    let codes = "SELECT array_agg(last_error_code ORDER BY id) FROM outbox.message WHERE dead_at IS NOT NULL";
    assert_eq!(db.value::<Vec<String>>(codes).await, ["payload_not_json", "reserved_key"]);
    let events = endpoint.received();
    assert_eq!(events.len(), 1);
    let record = json!({"messageId": "1", "body": events[0].as_delivered()});
    let read = outbox_consumer::Message::read(&serde_json::from_value(record).unwrap()).unwrap();
    assert_eq!(read.message_id, MESSAGE_ID);
    assert_eq!(read.body.parse::<Value>().unwrap(), DELIVERED.parse::<Value>().unwrap());
}
