//! The options with which a destination keeps the shape that its consumers already know. `entry.rs`
//! applies them.

use serde::Deserialize;

use crate::attribute::{Attribute, AttributeType};
use crate::check;
use crate::claim_check::RESERVED_ATTRIBUTES;
use crate::defect::Defect;
use crate::destination::Destination;
use crate::limits::MAX_SUBJECT_CHARS;
use crate::message::Message;
use crate::target::Target;

/// Attributes that have a meaning for the relay or the consumer libraries.
const OWN_ATTRIBUTES: [&str; 8] = [
    "message_id",
    "message_type",
    "content_type",
    "correlation_id",
    "traceparent",
    "tracestate",
    "outbox_source",
    "content_transfer_encoding",
];

/// The option `detail`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Detail {
    /// The attributes under `metadata`, and the payload under `data`.
    Wrapped,
    /// The payload alone.
    Payload,
    /// The payload, with the attributes under the added key `_outbox`.
    PayloadWithId,
}

/// The option `subject_from`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubjectFrom {
    /// The message type.
    Type,
    /// The value of the header of this name.
    Header(String),
}

impl Destination {
    /// Adds the `type_attribute` to a message's headers, unless its producer has already set it to
    /// the same text.
    pub(crate) fn add_type_attribute(
        &self,
        message: &Message,
        headers: &mut Vec<Attribute>,
    ) -> Result<(), Defect> {
        let Some(name) = &self.type_attribute else { return Ok(()) };
        let attribute = Attribute::string(name, message.message_type.as_str());
        match headers.iter().find(|header| header.name == *name) {
            None => headers.push(attribute),
            Some(header) if *header == attribute => {}
            Some(_) => return Err(Defect::TypeClash(name.clone())),
        }
        Ok(())
    }

    /// Whether the option `binary_headers` names this header.
    pub fn is_binary_header(&self, name: &str) -> bool {
        self.binary_headers.iter().flatten().any(|it| it == name)
    }

    /// Whether an attribute goes as `Binary` if a topic's filters can't read it.
    pub(crate) fn sends_unreadable_as_binary(&self) -> bool {
        matches!(self.target, Target::Topic { .. })
            && !self.binary_headers.as_ref().is_some_and(Vec::is_empty)
    }

    /// Gives the type `Binary` to the attributes that need it. This doesn't change a message's
    /// size.
    pub(crate) fn make_binary(&self, attributes: &mut [Attribute]) {
        let protects_filters = self.sends_unreadable_as_binary();
        for attribute in attributes {
            if self.is_binary_header(&attribute.name)
                || (protects_filters && Attribute::is_unreadable_for_filters(&attribute.value))
            {
                attribute.data_type = AttributeType::Binary;
            }
        }
    }

    /// A message's `Subject`. Consumers may route by it, so it is never shortened or left out.
    pub(crate) fn subject(
        &self,
        message: &Message,
        headers: &[Attribute],
    ) -> Result<Option<String>, Defect> {
        let (name, text) = match &self.subject_from {
            None => return Ok(None),
            Some(SubjectFrom::Type) => ("message_type", &message.message_type),
            Some(SubjectFrom::Header(name)) => {
                let header = headers.iter().find(|header| header.name == *name);
                (name.as_str(), &header.ok_or_else(|| Defect::MissingSubject(name.clone()))?.value)
            }
        };
        let is_forbidden = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
        if text.chars().count() > MAX_SUBJECT_CHARS || text.contains(is_forbidden) {
            return Err(Defect::InvalidSubject(name.to_owned()));
        }
        Ok(Some(text.clone()))
    }
}

/// Why an option can't name this attribute.
pub(crate) fn name_problem(name: &str) -> Option<&'static str> {
    if OWN_ATTRIBUTES.contains(&name) || RESERVED_ATTRIBUTES.contains(&name) {
        return Some("is reserved for one of the relay's own attributes");
    }
    check::name_problem(name)
}

#[cfg(test)]
mod tests;
