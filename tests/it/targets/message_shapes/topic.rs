//! A message passes the same filters and looks the same, whether it is published to a topic
//! directly or through the relay.

use aws_sdk_sns::operation::publish::builders::PublishFluentBuilder;
use aws_sdk_sns::primitives::Blob;
use aws_sdk_sns::types::MessageAttributeValue;
use outbox::NewMessage;
use outbox_tests::{Queue, Topic};
use serde_json::json;

use super::consumer::{Delivery, direct_and_relayed, sns, sqs, subscribed};
use super::{DELIVERED, LOST, message};

fn publish(topic: &Topic, body: &str, attributes: &[(&str, &str)]) -> PublishFluentBuilder {
    let mut publish = sns().publish().topic_arn(topic.arn()).message(body);
    for (name, value) in attributes {
        let value = MessageAttributeValue::builder().data_type("String").string_value(*value);
        publish = publish.message_attributes(*name, value.build().unwrap());
    }
    publish
}

#[tokio::test]
async fn a_relayed_message_passes_the_same_body_filter_as_a_direct_one() {
    let policy = r#"{"status": ["delivered"]}"#;
    let (topic, queue) =
        subscribed(&[("FilterPolicyScope", "MessageBody"), ("FilterPolicy", policy)]).await;
    for body in [LOST, DELIVERED] {
        publish(&topic, body, &[]).send().await.unwrap();
    }
    let messages = [LOST, DELIVERED].map(|body| message("parcel.changed", body, &[]));
    let (direct, relayed) =
        direct_and_relayed(&queue, Delivery::Wrapped, topic.arn().into(), messages).await;
    assert_eq!(relayed, direct);
    assert_eq!(relayed["Message"], DELIVERED);
}

#[tokio::test]
async fn the_type_and_headers_pass_the_same_attribute_filter() {
    let policy = r#"{"eventType": ["parcel.delivered"], "depotId": ["north"]}"#;
    let traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let cases =
        [("parcel.lost", "north"), ("parcel.delivered", "south"), ("parcel.delivered", "north")];
    for (delivery, is_raw) in [(Delivery::Wrapped, "false"), (Delivery::Raw, "true")] {
        let (topic, queue) =
            subscribed(&[("FilterPolicy", policy), ("RawMessageDelivery", is_raw)]).await;
        for (event_type, depot) in cases {
            let attributes =
                [("eventType", event_type), ("depotId", depot), ("traceparent", traceparent)];
            publish(&topic, DELIVERED, &attributes).send().await.unwrap();
        }
        let to = json!({"target": topic.arn(), "type_attribute": "eventType"});
        let messages = cases.map(|(event_type, depot)| NewMessage {
            traceparent: Some(traceparent.into()),
            ..message(event_type, DELIVERED, &[("depotId", depot)])
        });
        let (direct, relayed) = direct_and_relayed(&queue, delivery, to, messages).await;
        assert_eq!(relayed, direct);
    }
}

#[tokio::test]
async fn the_message_type_can_be_the_subject_of_a_message_with_a_base64_body() {
    let (topic, queue) = subscribed(&[]).await;
    let (subject, body) = ("depot.v1.ParcelDelivered", "CgVub3J0aBAq");
    publish(&topic, body, &[]).subject(subject).send().await.unwrap();
    let to = json!({"target": topic.arn(), "subject_from": "type"});
    let (direct, relayed) =
        direct_and_relayed(&queue, Delivery::Wrapped, to, [message(subject, body, &[])]).await;
    assert_eq!(relayed, direct);
    assert_eq!(relayed["Subject"], subject);
}

#[tokio::test]
async fn a_header_becomes_the_subject_and_stays_an_attribute() {
    let (topic, queue) = subscribed(&[]).await;
    let headers = [("title", "Parcel 42 & co")];
    publish(&topic, DELIVERED, &headers).subject("Parcel 42 & co").send().await.unwrap();
    let to = json!({"target": topic.arn(), "subject_from": "header:title"});
    let messages = [message("parcel.delivered", DELIVERED, &headers)];
    let (direct, relayed) = direct_and_relayed(&queue, Delivery::Wrapped, to, messages).await;
    assert_eq!(relayed, direct);
}

#[tokio::test]
async fn a_binary_header_looks_the_same_as_a_binary_attribute_that_is_sent_directly() {
    let context = r#"{"x-datadog-trace-id": "1", "name": "Zoë"}"#;
    let messages = || [message("parcel.delivered", DELIVERED, &[("_datadog", context)])];
    for (delivery, is_raw) in [(Delivery::Wrapped, "false"), (Delivery::Raw, "true")] {
        let (topic, queue) = subscribed(&[("RawMessageDelivery", is_raw)]).await;
        let value =
            MessageAttributeValue::builder().data_type("Binary").binary_value(Blob::new(context));
        let direct =
            publish(&topic, DELIVERED, &[]).message_attributes("_datadog", value.build().unwrap());
        direct.send().await.unwrap();
        let to = json!({"target": topic.arn(), "binary_headers": ["_datadog"]});
        let (direct, relayed) = direct_and_relayed(&queue, delivery, to, messages()).await;
        assert_eq!(relayed, direct);
    }

    let queue = Queue::standard().await;
    let value = aws_sdk_sqs::types::MessageAttributeValue::builder()
        .data_type("Binary")
        .binary_value(Blob::new(context));
    let send = sqs().send_message().queue_url(queue.url()).message_body(DELIVERED);
    send.message_attributes("_datadog", value.build().unwrap()).send().await.unwrap();
    let to = json!({"target": queue.url(), "binary_headers": ["_datadog"]});
    let (direct, relayed) = direct_and_relayed(&queue, Delivery::Raw, to, messages()).await;
    assert_eq!(relayed, direct);
}
