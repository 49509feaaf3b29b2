//! The fields of Lambda's SQS event that a consumer needs. Other fields are ignored.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

/// What Lambda invokes a function with: up to 10,000 messages of one queue.
///
/// Take it as your function's event, in place of the type in `aws_lambda_events`. That type's parse
/// errors quote the event, and Lambda logs them. It also makes `messageId` optional, and a failed
/// record without one could not be reported. If you already have such an event, convert it with
/// `serde_json::from_value(serde_json::to_value(event)?)`. Each record then needs its queue's ARN.
#[derive(Clone, Debug)]
pub struct SqsEvent {
    /// The messages; those of one message group are in order.
    pub records: Vec<SqsRecord>,
}

/// Lambda's runtime logs why an event can't be read, and serde would quote what it found there.
impl<'de> Deserialize<'de> for SqsEvent {
    fn deserialize<D: Deserializer<'de>>(event: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct RawEvent {
            #[serde(rename = "Records")]
            records: Vec<SqsRecord>,
        }
        let event = RawEvent::deserialize(event).map_err(|_| {
            D::Error::custom(
                "not an SQS event: expected \"Records\", each with a \"messageId\" and a \
                 \"body\"; check the function's trigger",
            )
        })?;
        Ok(Self { records: event.records })
    }
}

/// One message of the queue.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SqsRecord {
    /// The id that SQS gave this copy, which a failure report needs. Unlike our `message_id`, it
    /// differs between copies.
    #[serde(rename = "messageId")]
    pub sqs_message_id: String,
    /// The body.
    #[serde(default)]
    pub body: String,
    /// The attributes that SQS sets.
    #[serde(default, deserialize_with = "default_if_null")]
    pub attributes: SystemAttributes,
    /// The attributes that its sender set, by name.
    #[serde(default, deserialize_with = "default_if_null")]
    pub message_attributes: BTreeMap<String, MessageAttribute>,
    /// The queue's ARN.
    #[serde(default, rename = "eventSourceARN")]
    pub queue_arn: String,
}

fn default_if_null<'de, D, T>(value: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Option::deserialize(value).map(Option::unwrap_or_default)
}

/// The attributes that SQS sets on a message.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SystemAttributes {
    /// Its message group; on a standard queue too, if its sender named one (fair queues).
    pub message_group_id: Option<String>,
    /// How often it has been received, this time included: a number as text.
    pub approximate_receive_count: Option<String>,
}

/// An attribute that the sender set.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "SentAttribute")]
pub struct MessageAttribute {
    /// The value as text. A `Binary` one has it only if its bytes are UTF-8, as those of the option
    /// `binary_headers` are.
    pub string_value: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SentAttribute {
    string_value: Option<String>,
    binary_value: Option<String>,
}

impl From<SentAttribute> for MessageAttribute {
    fn from(sent: SentAttribute) -> Self {
        Self { string_value: sent.string_value.or_else(|| binary_text(&sent.binary_value?)) }
    }
}

/// The text in a `Binary` attribute, if it is UTF-8.
pub(crate) fn binary_text(base64: &str) -> Option<String> {
    String::from_utf8(BASE64_STANDARD.decode(base64).ok()?).ok()
}

impl SqsRecord {
    /// Whether it comes from a FIFO queue, where the order within its group counts.
    pub fn is_fifo(&self) -> bool {
        self.queue_arn.strip_suffix(".fifo").is_some()
    }

    /// Only a queue counts them.
    pub(crate) fn n_deliveries(&self) -> Option<i32> {
        self.attributes.approximate_receive_count.as_ref()?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_event_is_refused_without_quoting_it() {
        for event in [
            r#""s3cret""#,
            r#"{"Records": "s3cret"}"#,
            r#"{"Records": [{"messageId": "m", "body": {"s3cret": 1}}]}"#,
            r#"{"Records": [{"messageId": 531337}]}"#,
            r#"{"detail": "s3cret"}"#,
        ] {
            let refused = serde_json::from_str::<SqsEvent>(event).unwrap_err().to_string();
            assert!(refused.contains("not an SQS event"), "{refused}");
            assert!(!refused.contains("cret") && !refused.contains("531337"), "{refused}");
        }
    }
}
