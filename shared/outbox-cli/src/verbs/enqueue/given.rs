//! An object of a file: a message as `outbox.enqueue` takes it, a row of a view or an archive, or
//! an answer of `outbox show` with several.

mod fields;

use std::fmt;

use outbox::NewMessage;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use fields::ProducerFields;

/// The limit for an object's list `messages`, which is held in memory.
const MAX_LISTED: usize = 100_000;

/// The messages of one object.
#[derive(Default)]
pub(super) struct ParsedObject {
    pub(super) messages: Vec<FileMessage>,
    /// Whether `payload_bytes` shows that a payload's backslashes were doubled.
    pub(super) has_doubled_backslashes: bool,
}

/// A message as it is written.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FileMessage {
    /// The message without its headers.
    pub(super) message: NewMessage,
    /// Raw, because a parser would round their numbers.
    pub(super) headers: Option<Box<RawValue>>,
    pub(super) created_at: Option<String>,
}

impl<'de> Deserialize<'de> for ParsedObject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        ObjectSeed { is_listed: false }.deserialize(deserializer)
    }
}

/// Parses one object.
struct ObjectSeed {
    is_listed: bool,
}

impl<'de> DeserializeSeed<'de> for ObjectSeed {
    type Value = ParsedObject;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<ParsedObject, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for ObjectSeed {
    type Value = ParsedObject;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object with destination, message_type and payload")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<ParsedObject, A::Error> {
        let mut fields = ProducerFields::of(map);
        if fields.advance()? != Some("messages") || self.is_listed {
            let message = NewMessage::deserialize(MapAccessDeserializer::new(&mut fields))?;
            return Ok(fields.into_given(message));
        }
        let mut map = fields.into_map();
        let given = map.next_value_seed(ListSeed)?;
        while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok(given)
    }
}

/// Parses the list `messages` of `outbox show`.
struct ListSeed;

impl<'de> DeserializeSeed<'de> for ListSeed {
    type Value = ParsedObject;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<ParsedObject, D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for ListSeed {
    type Value = ParsedObject;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array of messages")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<ParsedObject, A::Error> {
        let mut all = ParsedObject::default();
        while let Some(given) = list.next_element_seed(ObjectSeed { is_listed: true })? {
            all.messages.extend(given.messages);
            all.has_doubled_backslashes |= given.has_doubled_backslashes;
            if all.messages.len() > MAX_LISTED {
                return Err(A::Error::custom(format!(
                    "messages has more than {MAX_LISTED} entries; write one message per line"
                )));
            }
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests;
