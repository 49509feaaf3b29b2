//! A defect: why a message is dead without having been sent.

use thiserror::Error;

use crate::limits::MAX_ATTRIBUTES;

/// Why a message can never be sent as it is. The text goes into `last_error`. It gives positions
/// and sizes, but never the payload or a header's value.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Defect {
    /// The settings have no such destination. Only [`Destinations::wire`](crate::Destinations::wire)
    /// reports it: a relay leaves such a message waiting.
    #[error("destination {0:?} is not in OUTBOX_DESTINATIONS")]
    NoRoute(String),
    /// SQS and SNS refuse an empty body.
    #[error("the payload is empty")]
    EmptyPayload,
    /// A character outside the set of XML 1.0, the only one that SQS and SNS carry.
    #[error(
        "{place} has the character U+{code_point:04X} at byte {at}, which SQS and SNS reject; \
         remove or encode it"
    )]
    InvalidCharacter {
        /// Where: `the payload` or the attribute by name.
        place: String,
        /// The character's code point.
        code_point: u32,
        /// Its place, in bytes from the start.
        at: usize,
    },
    /// A control character in what becomes an attribute of an event.
    #[error(
        "{place} has the control character U+{code_point:04X} at byte {at}, which CloudEvents \
         forbids in attributes; remove it"
    )]
    ControlCharacter {
        /// Where.
        place: String,
        /// The character's code point.
        code_point: u32,
        /// Its place, in bytes from the start.
        at: usize,
    },
    /// Body and attributes together are over the destination's limit.
    #[error(
        "the message is {bytes} bytes with attributes, over the limit of {limit} for destination \
         {destination:?}; raise max_bytes or set claim_check"
    )]
    TooLarge {
        /// Bytes of body, attribute names, types and values.
        bytes: usize,
        /// The destination's `max_bytes`.
        limit: usize,
        /// The destination's name.
        destination: String,
    },
    /// The content type says JSON, and the payload is something else; it can't stand in an envelope
    /// of JSON.
    #[error(
        "the payload is not valid JSON (line {line} column {column}); fix the payload or change \
         its content type"
    )]
    NotJson {
        /// The line of the syntax error, from 1.
        line: usize,
        /// The column there.
        column: usize,
    },
    /// The payload for an event bus is not a JSON object.
    #[error("the payload is not a JSON object; an event bus needs one")]
    NotAnObject,
    /// The payload has the key that `"detail": "payload_with_id"` adds.
    #[error(r#"the payload already has the key "_outbox", which "detail": "payload_with_id" adds"#)]
    ReservedKey,
    /// Too many attributes.
    #[error(
        "the message has {count} attributes including the relay's own, over the limit of \
         {MAX_ATTRIBUTES}; use fewer headers"
    )]
    TooManyAttributes {
        /// Attributes, the relay's own included.
        count: usize,
    },
    /// An attribute's name breaks the rules.
    #[error("header name {name:?} {problem}")]
    AttributeName {
        /// The name.
        name: String,
        /// Which rule.
        problem: &'static str,
    },
    /// An attribute's value is empty, or of a type that is not sent.
    #[error("header {name:?} {problem}")]
    AttributeValue {
        /// The name.
        name: String,
        /// Which rule.
        problem: &'static str,
    },
    /// This header has the name of the `type_attribute`, but another value.
    #[error(
        "header {0:?} differs from the message type, which type_attribute sends under that name"
    )]
    TypeClash(String),
    /// The message lacks this header, which `subject_from` names.
    #[error("header {0:?} is missing, but subject_from takes the Subject from it")]
    MissingSubject(String),
    /// The value of this attribute breaks the rules for a topic's `Subject`.
    #[error(
        "header {0:?} can't be the Subject, which allows 100 characters and no line break or \
         control character"
    )]
    InvalidSubject(String),
    /// The column `headers` is not a JSON object.
    #[error("the headers are not a JSON object")]
    Headers,
    /// The message has used up its attempts by crashing its relay, even when it was sent alone.
    #[error(
        "claimed {attempts} times (limit {max_attempts}) without an outcome, even when sent \
         alone; check the relay's logs for crashes and timeouts"
    )]
    NoOutcome {
        /// Claims so far.
        attempts: i32,
        /// The cap.
        max_attempts: u32,
    },
}

impl Defect {
    /// A short code of low cardinality for `last_error_code`.
    pub fn code(&self) -> &'static str {
        match self {
            Self::NoRoute(_) => "no_route",
            Self::EmptyPayload => "empty_payload",
            Self::InvalidCharacter { .. } | Self::ControlCharacter { .. } => "invalid_character",
            Self::TooLarge { .. } => "too_large",
            Self::NotJson { .. } | Self::NotAnObject => "payload_not_json",
            Self::ReservedKey => "reserved_key",
            Self::TooManyAttributes { .. } => "too_many_attributes",
            Self::AttributeName { .. } => "invalid_attribute_name",
            Self::TypeClash(_) => "type_attribute_clash",
            Self::MissingSubject(_) | Self::InvalidSubject(_) => "invalid_subject",
            Self::AttributeValue { .. } => "invalid_attribute_value",
            Self::Headers => "invalid_headers",
            Self::NoOutcome { .. } => "no_outcome",
        }
    }
}
