//! A message as the relay sent it, found in a record: raw, wrapped by SNS or an event bus, or a
//! `CloudEvents` body.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use sha2::{Digest, Sha256};
use thiserror::Error;
use uuid::Uuid;

use crate::cloud_event::CloudEvent;
use crate::event::SqsRecord;
use crate::failure::Failure;
use crate::pointer::{Fetch, Pointer, SIZE_ATTRIBUTE};
use crate::transport::{MESSAGE_ID, Unwrapped};

/// The attribute that names the outbox, if the relay serves many.
pub(crate) const SOURCE: &str = "outbox_source";

/// A message of the outbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// Its identity, the same in every copy.
    pub message_id: Uuid,
    /// The payload, byte for byte as it was enqueued. If that was a `CloudEvents` object, or the
    /// destination makes one of it, the whole object. With a `pointer`, [`Message::read`] leaves
    /// the pointer's own text here, and [`Inbox::consume`](crate::Inbox::consume) puts the body in
    /// its place before it calls the handler. An event bus may reformat the JSON.
    pub body: String,
    /// Where the body is, if it was too large for its queue.
    pub pointer: Option<Pointer>,
    /// Its attributes, by name: `message_type`, `content_type`, `correlation_id`, `traceparent`,
    /// `tracestate`, and the headers.
    pub attributes: BTreeMap<String, String>,
    /// Its message group, if SQS or the relay's `CloudEvents` envelope carries it.
    pub message_group: Option<String>,
    /// How often SQS has delivered this copy, this time included; 0 if it does not say.
    pub receive_count: u32,
}

impl Message {
    /// The value of an attribute, such as `message_type`.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.get(name).map(String::as_str)
    }

    /// The name of the outbox that it came from, if the relay serves many.
    pub fn source(&self) -> Option<&str> {
        self.attribute(SOURCE)
    }

    /// The id by which to drop duplicates. Two sources may use the same `message_id`, so this is
    /// the first 16 bytes of the SHA-256 of `SOURCE:MESSAGE_ID`. Without a source, it is the
    /// `message_id`. The same holds for the source `default`, so that an outbox can become a source
    /// and keep its inbox rows.
    pub fn inbox_id(&self) -> Uuid {
        inbox_id(self.source(), self.message_id)
    }

    /// The payload as it was enqueued: taken out of the relay's `CloudEvents` envelope, and decoded
    /// if it was sent as base64. A producer's own `CloudEvents` object stays whole. `None` if the
    /// message is marked as base64 but has none.
    pub fn bytes(&self) -> Option<Cow<'_, [u8]>> {
        let mut is_base64 = self.attribute("content_transfer_encoding") == Some("base64");
        let mut payload = Cow::Borrowed(self.body.as_bytes());
        let event = CloudEvent::parse(&self.body);
        if let Some(envelope) = event.filter(|it| it.is_envelope(&self.attributes)) {
            is_base64 |= envelope.has_base64();
            payload = Cow::Owned(envelope.payload(is_base64)?.into_bytes());
        }
        if is_base64 { BASE64_STANDARD.decode(payload).ok().map(Cow::Owned) } else { Some(payload) }
    }

    /// Reads the message from a record. The attribute `message_id` counts first, then the wrapper
    /// of SNS or a bus, then a `CloudEvents` id. Nothing is fetched: if there is a `pointer`, the
    /// `body` is its text and not the payload.
    ///
    /// # Errors
    /// [`Unreadable`] says what is missing, and shows nothing of the body.
    pub fn read(record: &SqsRecord) -> Result<Self, Unreadable> {
        let Unwrapped { body, attributes } =
            Unwrapped::of(record).ok_or(Unreadable::Notification)?;
        let size = attributes.get(SIZE_ATTRIBUTE);
        let pointer = size.map(|size| Pointer::read(&body, size).ok_or(Unreadable::Pointer));
        let pointer = pointer.transpose()?;
        let id = attributes.get(MESSAGE_ID).cloned();
        let id = id.or_else(|| CloudEvent::parse(&body)?.text("id"));
        let id = id.ok_or(Unreadable::NoMessageId)?;
        let receive_count = record.attributes.approximate_receive_count.as_deref();
        let mut message = Self {
            message_id: id.parse().map_err(|_| Unreadable::NotUuid)?,
            body,
            pointer,
            attributes,
            message_group: record.attributes.message_group_id.clone(),
            receive_count: receive_count.and_then(|count| count.parse().ok()).unwrap_or_default(),
        };
        message.complete_from_cloud_event();
        Ok(message)
    }

    /// Replaces a pointer's text with the body that it points to.
    pub(crate) async fn fetch_body(&mut self, fetch: Option<&Fetch>) -> Result<(), Failure> {
        if let Some(pointer) = self.pointer.clone() {
            let fetch = fetch.ok_or_else(Failure::body_in_s3)?;
            self.body = fetch.get(pointer).await?;
            self.complete_from_cloud_event();
        }
        Ok(())
    }

    /// Adds the group and the attributes that only the body has. `content_type` stays, because it
    /// describes the whole body.
    fn complete_from_cloud_event(&mut self) {
        let Some(event) = CloudEvent::parse(&self.body) else { return };
        if self.attributes.contains_key(MESSAGE_ID) && !event.is_envelope(&self.attributes) {
            return;
        }
        for (name, value) in event.attributes() {
            self.attributes.entry(name.to_owned()).or_insert(value);
        }
        self.message_group = event.text("partitionkey").or(self.message_group.take());
    }
}

pub(crate) fn inbox_id(source: Option<&str>, message_id: Uuid) -> Uuid {
    match source {
        None | Some("default") => message_id,
        Some(source) => {
            let hash = Sha256::digest(format!("{source}:{message_id}"));
            Uuid::from_bytes(std::array::from_fn(|at| hash[at]))
        }
    }
}

/// Why a record can't be consumed. Every delivery fails the same way, until an operator gives the
/// message up.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Unreadable {
    /// Neither the record, nor SNS's wrapper, nor a `CloudEvents` body has a message id. Either the
    /// relay did not send it, or its destination has `"detail": "payload"`.
    #[error(
        "no message_id found in the message attributes, an SNS notification or a CloudEvents \
         body; check whether another sender uses this queue. On a bus, the destination's detail \
         must be \"wrapped\" or \"payload_with_id\", and a rule's input path must keep the whole detail"
    )]
    NoMessageId,
    /// It has a message id, but that is not a UUID.
    #[error("the message_id is not a UUID; check whether another sender uses this queue")]
    NotUuid,
    /// It claims to be an SNS notification, but is malformed.
    #[error(
        "malformed SNS notification: Message and every Value in MessageAttributes must be strings"
    )]
    Notification,
    /// It claims that its body is in S3, but has no valid pointer.
    #[error(
        "the message has the attribute ExtendedPayloadSize, but its body is not an S3 pointer; \
         check its sender"
    )]
    Pointer,
}

impl Unreadable {
    pub(crate) fn code(self) -> &'static str {
        match self {
            Self::NoMessageId => "no_message_id",
            Self::NotUuid => "message_id_not_uuid",
            Self::Notification => "malformed_notification",
            Self::Pointer => "malformed_pointer",
        }
    }
}

#[cfg(test)]
mod shared_cases;

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const ID: &str = "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d";

    fn read(body: &str, attributes: &Value) -> Result<Message, Unreadable> {
        let record = json!({
            "messageId": "sqs-1", "receiptHandle": "r", "body": body, "messageAttributes": attributes,
            "attributes": { "ApproximateReceiveCount": "3", "MessageGroupId": "g", "SentTimestamp": "1" },
            "eventSource": "aws:sqs", "eventSourceARN": "arn:aws:sqs:us-east-1:000000000000:orders",
        });
        Message::read(&serde_json::from_value(record).unwrap())
    }

    fn text(value: &str) -> Value {
        json!({ "stringValue": value, "dataType": "String", "stringListValues": [], "binaryListValues": [] })
    }

    #[test]
    fn a_raw_message_is_its_body_and_its_attributes() {
        let binary = json!({ "binaryValue": "AP8=", "dataType": "Binary" });
        let attributes =
            json!({ "message_id": text(ID), "message_type": text("order.placed.v1"), "b": binary });
        let message = read(r#"{"id":42}"#, &attributes).unwrap();
        assert_eq!(message.message_id.to_string(), ID);
        assert_eq!(message.body, r#"{"id":42}"#);
        assert_eq!(message.attribute("message_type"), Some("order.placed.v1"));
        assert_eq!((message.attribute("b"), message.receive_count), (None, 3));
        assert_eq!(message.message_group.as_deref(), Some("g"));
    }

    #[test]
    fn the_source_is_found_however_the_message_was_wrapped() {
        let attributes =
            json!({ "message_id": { "Value": ID }, "outbox_source": { "Value": "acme" } });
        let notification =
            json!({ "Type": "Notification", "Message": "{}", "MessageAttributes": attributes });
        let metadata = json!({ "message_id": ID, "outbox_source": "acme" });
        let event = json!({ "detail-type": "t", "detail": { "metadata": metadata, "data": {} } });
        for (body, attributes) in [
            (json!({}), json!({ "message_id": text(ID), "outbox_source": text("acme") })),
            (notification, json!({})),
            (event, json!({})),
        ] {
            assert_eq!(read(&body.to_string(), &attributes).unwrap().source(), Some("acme"));
        }
        assert_eq!(read("{}", &json!({ "message_id": text(ID) })).unwrap().source(), None);
    }

    #[test]
    fn an_sns_notification_is_unwrapped() {
        let attributes = json!({
            "message_id": { "Type": "String", "Value": ID }, "n": { "Type": "Number", "Value": "7" },
        });
        let body = json!({
            "Type": "Notification", "MessageId": "sns", "TopicArn": "arn:aws:sns:us-east-1:000000000000:t",
            "Message": "{\"id\":42}", "MessageAttributes": attributes,
        });
        let message = read(&body.to_string(), &json!({})).unwrap();
        assert_eq!((message.message_id.to_string().as_str(), &*message.body), (ID, r#"{"id":42}"#));
        assert_eq!(message.attribute("n"), Some("7"));
    }

    #[test]
    fn a_payload_that_only_looks_like_a_notification_is_left_alone() {
        let body = r#"{"Type":"Notification","Message":"mine"}"#;
        let message = read(body, &json!({ "message_id": text(ID) })).unwrap();
        assert_eq!(message.body, body);
    }

    #[test]
    fn the_id_of_a_cloud_event_is_the_message_id_with_and_without_a_wrapper() {
        let event =
            json!({ "specversion": "1.0", "id": ID, "type": "t", "source": "s" }).to_string();
        let content_type = json!({ "contentType": text("application/cloudevents+json") });
        assert_eq!(read(&event, &content_type).unwrap().message_id.to_string(), ID);
        let wrapped = json!({ "Type": "Notification", "Message": event }).to_string();
        let message = read(&wrapped, &json!({})).unwrap();
        assert_eq!((message.message_id.to_string().as_str(), message.body), (ID, event));
    }

    #[test]
    fn a_pointer_is_recognised_by_its_attribute_and_not_by_its_body() {
        let body = r#"["software.amazon.payloadoffloading.PayloadS3Pointer",{"s3BucketName":"b","s3Key":"k/1"}]"#;
        let size = json!({ "stringValue": "3000000", "dataType": "Number" });
        let attributes = json!({ "message_id": text(ID), "ExtendedPayloadSize": size });
        let expected = Pointer { bucket: "b".into(), key: "k/1".into(), bytes: 3_000_000 };
        assert_eq!(read(body, &attributes).unwrap().pointer, Some(expected));
        assert_eq!(read(body, &json!({ "message_id": text(ID) })).unwrap().pointer, None);
        for body in ["{}", "[]", r#"["x",{"s3BucketName":"b"}]"#, "x"] {
            assert_eq!(read(body, &attributes), Err(Unreadable::Pointer), "{body}");
        }
    }

    #[test]
    fn an_s3_pointer_in_an_sns_notification_is_found() {
        let body = r#"["software.amazon.payloadoffloading.PayloadS3Pointer",{"s3BucketName":"b","s3Key":"k/1"}]"#;
        let notification = |size: &str| {
            let attributes = json!({
                "message_id": { "Type": "String", "Value": ID },
                "ExtendedPayloadSize": { "Type": "Number", "Value": size },
            });
            json!({ "Type": "Notification", "Message": body, "MessageAttributes": attributes })
                .to_string()
        };
        let message = read(&notification("3000000"), &json!({})).unwrap();
        let expected = Pointer { bucket: "b".into(), key: "k/1".into(), bytes: 3_000_000 };
        assert_eq!((message.pointer, &*message.body), (Some(expected), body));
        assert_eq!(message.message_id.to_string(), ID);
        assert_eq!(read(&notification("many"), &json!({})), Err(Unreadable::Pointer));
    }

    #[test]
    fn bytes_are_decoded_however_they_were_wrapped() {
        let marked = json!({ "message_id": text(ID), "content_transfer_encoding": text("base64") });
        let metadata = json!({ "message_id": ID, "content_transfer_encoding": "base64" });
        let event =
            json!({ "detail-type": "t", "detail": { "metadata": metadata, "data": "AP8=" } });
        for (body, attributes) in [
            ("AP8=", &marked),
            (
                &json!({ "specversion": "1.0", "id": ID, "data_base64": "AP8=" }).to_string(),
                &marked,
            ),
            (&json!({ "specversion": "1.0", "id": ID, "data": "AP8=" }).to_string(), &marked),
            (&event.to_string(), &json!({})),
        ] {
            assert_eq!(*read(body, attributes).unwrap().bytes().unwrap(), [0, 255], "{body}");
        }
        assert_eq!(read("not base64", &marked).unwrap().bytes(), None);
        let unmarked = read("AP8=", &json!({ "message_id": text(ID) })).unwrap();
        assert_eq!(*unmarked.bytes().unwrap(), *b"AP8=");
    }

    #[test]
    fn a_record_without_a_valid_message_id_gets_a_specific_error() {
        for (body, attributes, expected) in [
            (r#"{"id":42}"#, json!({}), Unreadable::NoMessageId),
            ("not JSON", json!({}), Unreadable::NoMessageId),
            ("", json!({ "message_id": { "dataType": "Binary" } }), Unreadable::NoMessageId),
            ("", json!({ "message_id": text("42") }), Unreadable::NotUuid),
            (r#"{"specversion":"1.0","id":"42"}"#, json!({}), Unreadable::NotUuid),
            (r#"{"Type":"Notification"}"#, json!({}), Unreadable::Notification),
            (r#"{"Type":"Notification","Message":{}}"#, json!({}), Unreadable::Notification),
            (r#"{"Type":"Notification","Message":"m"}"#, json!({}), Unreadable::NoMessageId),
        ] {
            assert_eq!(read(body, &attributes), Err(expected), "{body}");
        }
    }
}
