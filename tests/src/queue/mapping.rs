//! A minimal event source mapping. It receives a batch, invokes a function, and deletes the
//! messages that didn't fail.

use std::collections::BTreeSet;
use std::time::Duration;

use aws_sdk_sqs::types::{Message, MessageSystemAttributeName, QueueAttributeName};
use serde_json::{Map, Value, json};

use super::Queue;
use crate::runtime::Function;

/// How long an invocation may take.
const MINUTE: Duration = Duration::from_mins(1);

/// The outcome of a batch, as message bodies in order of arrival.
#[derive(Debug)]
pub struct Polled {
    /// The messages that succeeded and were deleted.
    pub done: Vec<String>,
    /// The messages in `batchItemFailures`, which will be redelivered.
    pub reported: Vec<String>,
}

impl Queue {
    /// Receives one batch and invokes the function with it. Returns `None` if no message arrived.
    ///
    /// # Panics
    /// If the invocation fails, or reports a message that was not in the batch.
    pub async fn poll(&self, function: &Function) -> Option<Polled> {
        let messages = self.receive_batch().await;
        if messages.is_empty() {
            return None;
        }
        let arn = self.arn_in_event();
        let records: Vec<Value> = messages.iter().map(|message| record(message, &arn)).collect();
        let answer = function.invoke(&json!({ "Records": records }), MINUTE).await.unwrap();
        let failures = answer["batchItemFailures"].as_array().unwrap();
        let reported: BTreeSet<&str> =
            failures.iter().map(|failure| failure["itemIdentifier"].as_str().unwrap()).collect();
        let is_reported = |message: &Message| reported.contains(message.message_id().unwrap());
        let (failed, done): (Vec<_>, Vec<_>) = messages.into_iter().partition(is_reported);
        assert_eq!(failed.len(), reported.len(), "{answer}");
        if !done.is_empty() {
            self.delete(&done).await;
        }
        let body = |message: Message| message.body.unwrap_or_default();
        Some(Polled {
            done: done.into_iter().map(body).collect(),
            reported: failed.into_iter().map(body).collect(),
        })
    }

    /// Sends a body without attributes, like a sender other than the relay.
    pub async fn send_foreign(&self, body: &str) {
        self.client.send_message().queue_url(&self.url).message_body(body).send().await.unwrap();
    }

    /// Receives and deletes one batch, and returns its bodies. It waits up to a second.
    pub async fn bodies(&self) -> Vec<String> {
        let messages = self.receive_batch().await;
        if !messages.is_empty() {
            self.delete(&messages).await;
        }
        messages.into_iter().map(|message| message.body.unwrap_or_default()).collect()
    }

    /// Whether the queue has no visible and no in-flight messages.
    pub async fn is_drained(&self) -> bool {
        let get = self.client.get_queue_attributes().queue_url(&self.url);
        let got = get.attribute_names(QueueAttributeName::All).send().await.unwrap();
        let attributes = got.attributes.unwrap();
        let n = |name| attributes[&name].parse::<u32>().unwrap();
        n(QueueAttributeName::ApproximateNumberOfMessages)
            + n(QueueAttributeName::ApproximateNumberOfMessagesNotVisible)
            == 0
    }

    /// How many messages wait for their delay to end.
    pub async fn n_delayed(&self) -> u32 {
        let name = QueueAttributeName::ApproximateNumberOfMessagesDelayed;
        let get = self.client.get_queue_attributes().queue_url(&self.url);
        let got = get.attribute_names(name.clone()).send().await.unwrap();
        got.attributes.unwrap()[&name].parse().unwrap()
    }

    async fn receive_batch(&self) -> Vec<Message> {
        let receive = self.client.receive_message().queue_url(&self.url);
        let receive = receive.max_number_of_messages(10).wait_time_seconds(1);
        let receive = receive.message_attribute_names("All");
        let receive = receive.message_system_attribute_names(MessageSystemAttributeName::All);
        receive.send().await.unwrap().messages.unwrap_or_default()
    }

    fn arn_in_event(&self) -> String {
        let name = self.url.rsplit('/').next().unwrap();
        format!("arn:aws:sqs:us-east-1:000000000000:{name}")
    }
}

/// A message as Lambda hands it to a function.
fn record(message: &Message, arn: &str) -> Value {
    let system = message.attributes.iter().flatten();
    let system: Map<String, Value> =
        system.map(|(name, value)| (name.as_str().to_owned(), json!(value))).collect();
    let attributes = message.message_attributes.iter().flatten();
    let attributes: Map<String, Value> = attributes
        .map(|(name, it)| {
            let value = json!({
                "stringValue": it.string_value, "dataType": it.data_type,
                "stringListValues": [], "binaryListValues": [],
            });
            (name.clone(), value)
        })
        .collect();
    json!({
        "messageId": message.message_id, "receiptHandle": message.receipt_handle,
        "body": message.body, "attributes": system, "messageAttributes": attributes,
        "md5OfBody": message.md5_of_body, "eventSource": "aws:sqs", "eventSourceARN": arn,
        "awsRegion": "us-east-1",
    })
}
