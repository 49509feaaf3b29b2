//! The event that a message becomes on a bus. Both kinds of bus get the same event.

use std::collections::BTreeMap;
use std::time::SystemTime;

use serde_json::value::{RawValue, to_raw_value};

use crate::attribute::{Attribute, AttributeType};
use crate::bus::Bus;
use crate::bytes;
use crate::defect::Defect;
use crate::destination::Destination;
use crate::message::Message;
use crate::shape::Detail;
use crate::target::TargetError;

/// AWS reserves sources with this prefix for its own services.
const RESERVED_PREFIX: &str = "aws.";

/// The key that [`Detail::PayloadWithId`] adds to a payload.
const ADDED_KEY: &str = "_outbox";

/// What AWS counts for an event's time.
const TIME_BYTES: usize = 14;

/// A Custom Event Bus stores an event in a JSON envelope of about 200 bytes. AWS doesn't say
/// whether that counts against the limit of a request, so the relay leaves room for it.
pub(crate) const ENVELOPE_BYTES: usize = 256;

impl Bus {
    /// The events' `source`: the option of that name, or else the destination's name.
    pub fn source<'a>(&'a self, destination: &'a Destination) -> &'a str {
        self.source.as_deref().unwrap_or(&destination.name)
    }

    /// An event's `detail-type`: the option `detail_type`, or else the message's type.
    pub fn detail_type<'a>(&'a self, message: &'a Message) -> &'a str {
        self.detail_type.as_deref().unwrap_or(&message.message_type)
    }

    /// An event's `time`: when its message was enqueued. Without one, AWS takes the time of the
    /// request.
    pub fn time(&self, message: &Message) -> Option<SystemTime> {
        message.created_at?.system_time()
    }

    /// The bytes that a Classic bus counts for an event's `time`.
    pub(crate) fn time_bytes(&self, message: &Message) -> usize {
        self.time(message).map_or(0, |_| TIME_BYTES)
    }

    /// Checks and sets the options of the destination `name`.
    pub(crate) fn set_options(
        &mut self,
        name: &str,
        source: Option<&str>,
        detail_type: Option<&str>,
    ) -> Result<(), TargetError> {
        let is_source =
            |it: &str| (1..=256).contains(&it.len()) && it.bytes().all(|b| b.is_ascii_graphic());
        if !source.is_none_or(is_source) || source.unwrap_or(name).starts_with(RESERVED_PREFIX) {
            return Err(TargetError::new(
                &self.arn,
                "an event bus with an invalid source (the destination's name by default)",
                "1 to 256 ASCII characters without spaces, not starting with \"aws.\", for example \
                 \"source\": \"shop.orders\"",
            ));
        }

        let is_detail_type = |it: &str| {
            !it.trim().is_empty() && it.chars().count() <= 128 && !it.contains(char::is_control)
        };
        if !detail_type.is_none_or(is_detail_type) {
            return Err(TargetError::new(
                &self.arn,
                "an event bus with an invalid detail_type",
                "1 to 128 printable characters, for example \"detail_type\": \"Order Changed\"",
            ));
        }

        self.source = source.map(str::to_owned);
        self.detail_type = detail_type.map(str::to_owned);
        Ok(())
    }
}

/// An event's `detail`. The payload is never parsed and printed again, so its bytes stay as they
/// are.
pub(crate) fn detail(
    form: Detail,
    message: &Message,
    attributes: &[Attribute],
) -> Result<String, Defect> {
    match form {
        Detail::Wrapped => wrapped(message, &metadata(attributes)?),
        Detail::Payload if is_object(&message.payload) => Ok(message.payload.clone()),
        Detail::Payload => Err(Defect::NotAnObject),
        Detail::PayloadWithId => with_added_key(&message.payload, &metadata(attributes)?),
    }
}

/// Puts the payload under `data`. Bytes in base64 become a JSON string there.
fn wrapped(message: &Message, metadata: &str) -> Result<String, Defect> {
    let payload = &message.payload;
    let quote = if bytes::is_base64(message) {
        "\""
    } else if is_object(payload) {
        ""
    } else {
        return Err(Defect::NotAnObject);
    };
    Ok(format!(r#"{{"metadata":{metadata},"data":{quote}{payload}{quote}}}"#))
}

/// Inserts the metadata directly before the payload's closing brace.
fn with_added_key(payload: &str, metadata: &str) -> Result<String, Defect> {
    let members: BTreeMap<String, &RawValue> =
        serde_json::from_str(payload).map_err(|_| Defect::NotAnObject)?;
    if members.contains_key(ADDED_KEY) {
        return Err(Defect::ReservedKey);
    }
    let (before, after) = payload.rsplit_once('}').ok_or(Defect::NotAnObject)?;
    let comma = if members.is_empty() { "" } else { "," };
    Ok(format!(r#"{before}{comma}"{ADDED_KEY}":{metadata}}}{after}"#))
}

fn is_object(payload: &str) -> bool {
    serde_json::from_str::<&RawValue>(payload).is_ok_and(|it| it.get().starts_with('{'))
}

/// The attributes as a JSON object, because events have none.
fn metadata(attributes: &[Attribute]) -> Result<String, Defect> {
    let mut metadata = BTreeMap::new();
    for Attribute { name, data_type, value } in attributes {
        let value = match data_type {
            AttributeType::Number if !is_huge_integer(value) => {
                RawValue::from_string(value.clone())
            }
            AttributeType::Number | AttributeType::String | AttributeType::Binary => {
                to_raw_value(value)
            }
        };
        metadata.insert(name, value.map_err(|_| Defect::Headers)?);
    }
    serde_json::to_string(&metadata).map_err(|_| Defect::Headers)
}

/// AWS documents only integers of 64 bits for events. A header beyond that goes as a string, which
/// keeps its digits.
fn is_huge_integer(number: &str) -> bool {
    !number.contains(['.', 'e', 'E']) && number.parse::<i64>().is_err()
}

#[cfg(test)]
mod tests;
