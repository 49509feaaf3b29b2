//! An existing consumer on the local stack, and the comparison of what it gets directly and through
//! the relay.

use std::collections::BTreeMap;

use aws_sdk_sqs::types::{Message, MessageSystemAttributeName, QueueAttributeName};
use outbox::NewMessage;
use outbox_tests::{Database, Queue, Topic, eventually};
use serde_json::{Value, json};

use super::run;

/// What the relay adds to these tests' messages. Existing consumers ignore attributes that they
/// don't know.
const ADDED_ATTRIBUTES: [&str; 3] = ["message_id", "message_type", "content_type"];

/// Fields of a notification or an event that differ between any two deliveries.
const VARYING_FIELDS: [&str; 5] = ["MessageId", "Timestamp", "Signature", "id", "time"];

/// How a consumer's queue gets its messages.
#[derive(Clone, Copy)]
pub(super) enum Delivery {
    Raw,
    /// In the JSON of SNS or of a bus.
    Wrapped,
}

/// Subscribes a new queue to a new topic, with these attributes of the subscription.
pub(super) async fn subscribed(attributes: &[(&str, &str)]) -> (Topic, Queue) {
    let (topic, queue) = (Topic::standard().await, Queue::standard().await);
    let get = sqs().get_queue_attributes().queue_url(queue.url());
    let got = get.attribute_names(QueueAttributeName::QueueArn).send().await.unwrap();
    let arn = &got.attributes().unwrap()[&QueueAttributeName::QueueArn];
    let mut subscribe = sns().subscribe().topic_arn(topic.arn()).protocol("sqs").endpoint(arn);
    for (name, value) in attributes {
        subscribe = subscribe.attributes(*name, *value);
    }
    subscribe.send().await.unwrap();
    (topic, queue)
}

pub(super) fn sqs() -> aws_sdk_sqs::Client {
    aws_sdk_sqs::Client::new(&Queue::sdk_config())
}

pub(super) fn sns() -> aws_sdk_sns::Client {
    aws_sdk_sns::Client::new(&Queue::sdk_config())
}

/// Receives the message that the test sent directly. Then relays `messages`, and receives the one
/// that passes the filter.
pub(super) async fn direct_and_relayed(
    queue: &Queue,
    delivery: Delivery,
    destination: Value,
    messages: impl IntoIterator<Item = NewMessage>,
) -> (Value, Value) {
    let direct = only_message(queue, delivery).await;
    let db = Database::fresh().await;
    db.enqueue(messages).await;
    run(&db, &Queue::sdk_config(), &destination).await;
    assert_eq!([db.count("pending").await, db.count("dead").await], [0, 0]);
    (direct, only_message(queue, delivery).await)
}

/// Receives and deletes the queue's only message. Tests send non-matching messages first, so a
/// leaky filter shows up here.
pub(super) async fn only_message(queue: &Queue, delivery: Delivery) -> Value {
    let client = sqs();
    let receive = client.receive_message().queue_url(queue.url()).wait_time_seconds(1);
    let receive = receive.message_attribute_names("All");
    let receive = receive.message_system_attribute_names(MessageSystemAttributeName::All);
    let next = || async { receive.clone().send().await.unwrap().messages?.pop() };
    let message = eventually("a message", next).await;
    let delete = client.delete_message().queue_url(queue.url());
    delete.receipt_handle(message.receipt_handle().unwrap()).send().await.unwrap();
    assert!(queue.is_drained().await, "a second message arrived");
    match delivery {
        Delivery::Raw => raw(&message),
        Delivery::Wrapped => wrapped(&message),
    }
}

fn raw(message: &Message) -> Value {
    let attributes = message.message_attributes.iter().flatten();
    let attributes: BTreeMap<_, _> = attributes
        .filter(|(name, _)| !ADDED_ATTRIBUTES.contains(&name.as_str()))
        .map(|(name, value)| {
            (
                name,
                (
                    value.data_type(),
                    value.string_value(),
                    value.binary_value().map(AsRef::<[u8]>::as_ref),
                ),
            )
        })
        .collect();
    let group = message.attributes().unwrap().get(&MessageSystemAttributeName::MessageGroupId);
    json!({"body": message.body, "attributes": attributes, "group": group})
}

fn wrapped(message: &Message) -> Value {
    let mut fields: BTreeMap<String, Value> =
        serde_json::from_str(message.body().unwrap()).unwrap();
    fields.retain(|name, _| !VARYING_FIELDS.contains(&name.as_str()));
    let attributes = fields.entry("MessageAttributes".to_owned()).or_insert_with(|| json!({}));
    attributes
        .as_object_mut()
        .unwrap()
        .retain(|name, _| !ADDED_ATTRIBUTES.contains(&name.as_str()));
    json!(fields)
}
