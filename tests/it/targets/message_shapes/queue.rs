//! A message looks the same, whether it is sent to a queue directly or through the relay.

use aws_sdk_sqs::operation::send_message::builders::SendMessageFluentBuilder;
use aws_sdk_sqs::types::MessageAttributeValue;
use outbox::NewMessage;
use outbox_tests::{Database, Queue};
use serde_json::json;
use uuid::Uuid;

use super::consumer::{Delivery, direct_and_relayed, only_message, sqs};
use super::{DELIVERED, message, run};

fn send(queue: &Queue, body: &str, attributes: &[(&str, &str)]) -> SendMessageFluentBuilder {
    let mut send = sqs().send_message().queue_url(queue.url()).message_body(body);
    for (name, value) in attributes {
        let value = MessageAttributeValue::builder().data_type("String").string_value(*value);
        send = send.message_attributes(*name, value.build().unwrap());
    }
    send
}

#[tokio::test]
async fn a_scheduled_message_looks_the_same_as_one_sent_with_an_sqs_delay() {
    let queue = Queue::standard().await;
    send(&queue, DELIVERED, &[]).delay_seconds(1).send().await.unwrap();
    let (db, to) = (Database::fresh().await, json!(queue.url()));
    let available_at = Some("2999-01-01T00:00:00Z".to_owned());
    db.enqueue([NewMessage { available_at, ..message("parcel.delivered", DELIVERED, &[]) }]).await;
    run(&db, &Queue::sdk_config(), &to).await;
    let direct = only_message(&queue, Delivery::Raw).await;
    assert_eq!(db.count("dispatched").await, 0);

    db.everything_is_due().await;
    run(&db, &Queue::sdk_config(), &to).await;
    assert_eq!(only_message(&queue, Delivery::Raw).await, direct);
}

#[tokio::test]
async fn a_fifo_message_keeps_its_attributes_and_group_and_a_repeat_is_dropped() {
    let queue = Queue::fifo().await;
    let attributes = [("EventType", "parcel_delivered"), ("correlationId", "c-1")];
    let send = send(&queue, DELIVERED, &attributes).message_group_id("parcels");
    for _ in 0..2 {
        send.clone().message_deduplication_id("parcel-42_1").send().await.unwrap();
    }
    let to = json!({"target": queue.url(), "type_attribute": "EventType"});
    let message = message("parcel_delivered", DELIVERED, &[("correlationId", "c-1")]);
    let twice = vec![message.in_group("parcels").with_message_id(Uuid::new_v4()); 2];
    let (direct, relayed) = direct_and_relayed(&queue, Delivery::Raw, to, twice).await;
    assert_eq!(relayed, direct);
    assert_eq!(relayed["group"], "parcels");
}

#[tokio::test]
async fn a_message_to_a_fair_queue_keeps_its_base64_body_and_group_id() {
    let (queue, body) = (Queue::standard().await, "eyJ0YXNrIjogIndlaWdoIn0=");
    send(&queue, body, &[]).message_group_id("acme").send().await.unwrap();
    let to = json!({"target": queue.url(), "fair": true, "ordered_groups": false});
    let messages = [message("weigh", body, &[]).in_group("acme")];
    let (direct, relayed) = direct_and_relayed(&queue, Delivery::Raw, to, messages).await;
    assert_eq!(relayed, direct);
    assert_eq!(relayed["group"], "acme");
}
