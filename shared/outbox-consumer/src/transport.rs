//! Finds the body and the attributes that the relay sent, whichever AWS services have wrapped them
//! since.

use std::collections::BTreeMap;

use crate::event::{SqsRecord, binary_text};
use crate::raw_json::RawObject;

/// The attribute that every copy carries.
pub(crate) const MESSAGE_ID: &str = "message_id";

/// The key that `"detail": "payload_with_id"` adds to a payload.
const ADDED_KEY: &str = "_outbox";

pub(crate) struct Unwrapped {
    pub(crate) body: String,
    pub(crate) attributes: BTreeMap<String, String>,
}

impl Unwrapped {
    /// `None` for a malformed notification of SNS.
    pub(crate) fn of(record: &SqsRecord) -> Option<Self> {
        let attributes = record.message_attributes.iter();
        let attributes = attributes
            .filter_map(|(name, it)| Some((name.clone(), it.string_value.clone()?)))
            .collect();
        let mut contents = Self { body: record.body.clone(), attributes };
        let is_notification = |it: &RawObject<'_>| {
            it.text("Type").as_deref() == Some("Notification") && !is_detail(it)
        };
        if let Some(notification) = contents.wrapper().filter(is_notification) {
            contents = Self::of_notification(&notification)?;
        }
        Some(contents.wrapper().and_then(|it| Self::of_bus_event(&it)).unwrap_or(contents))
    }

    /// With a `message_id`, the body is the relay's own, even if it looks like a wrapper.
    fn wrapper(&self) -> Option<RawObject<'_>> {
        if self.attributes.contains_key(MESSAGE_ID) { None } else { RawObject::parse(&self.body) }
    }

    /// SNS wraps a message for a subscription without raw message delivery.
    fn of_notification(notification: &RawObject<'_>) -> Option<Self> {
        let attributes = notification.raw("MessageAttributes").filter(|it| *it != "null");
        let attributes = RawObject::parse(attributes.unwrap_or("{}"))?
            .members()
            .map(|(name, it)| Some((name.to_owned(), notification_value(&RawObject::parse(it)?)?)))
            .collect::<Option<_>>()?;
        Some(Self { body: notification.text("Message")?, attributes })
    }

    /// An event that a bus delivered whole, or cut down to its `detail`. The event's own `id`
    /// differs between copies.
    fn of_bus_event(event: &RawObject<'_>) -> Option<Self> {
        if is_detail(event) {
            return Self::of_detail(event);
        }
        event.raw("detail-type")?;
        Self::of_detail(&RawObject::parse(event.raw("detail")?)?)
    }

    fn of_detail(detail: &RawObject<'_>) -> Option<Self> {
        // A string loses its quotes. A number keeps its digits, as in an attribute of SQS.
        let text = |json: &str| serde_json::from_str(json).unwrap_or_else(|_| json.to_owned());
        // The added key comes first, because a payload may have its own `metadata` and `data`.
        let (metadata, body) = match detail.raw(ADDED_KEY) {
            Some(metadata) => (metadata, detail.without(ADDED_KEY)?),
            None => (detail.raw("metadata")?, text(detail.raw("data")?)),
        };
        let metadata = RawObject::parse(metadata)?;
        let attributes = metadata.members().map(|(name, value)| (name.to_owned(), text(value)));
        Some(Self { body, attributes: attributes.collect() })
    }
}

/// Whether this is an event's `detail` alone, as a rule with the input path `$.detail` delivers it.
pub(crate) fn is_detail(object: &RawObject<'_>) -> bool {
    let is_wrapped = object.members().map(|(name, _)| name).eq(["data", "metadata"]);
    let metadata = object.raw(if is_wrapped { "metadata" } else { ADDED_KEY });
    metadata.and_then(RawObject::parse).is_some_and(|it| it.raw(MESSAGE_ID).is_some())
}

/// A notification has a `Binary` value in base64. It stays so unless it is text.
fn notification_value(attribute: &RawObject<'_>) -> Option<String> {
    let value = attribute.text("Value")?;
    let is_binary = attribute.text("Type").as_deref() == Some("Binary");
    Some(is_binary.then(|| binary_text(&value)).flatten().unwrap_or(value))
}
