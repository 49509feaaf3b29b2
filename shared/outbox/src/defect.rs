//! A defect: why a message is dead without having been sent.

use thiserror::Error;

use crate::limits::{MAX_ATTRIBUTES, MAX_GROUP_CHARS};

/// Why a message can never be sent as it is. The text goes into `last_error`. It gives positions
/// and sizes, but never the payload or a header's value.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Defect {
    /// The relay's settings have no such destination. Only rows of earlier versions have it: today
    /// such a message waits.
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
    /// of JSON. Also a payload for an event bus that is not a JSON object, or that has the reserved
    /// key `_outbox`.
    #[error("{}", not_json(*.line, *.column))]
    NotJson {
        /// The line of the syntax error, from 1. It is 0 for an event bus.
        line: usize,
        /// The column there.
        column: usize,
    },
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
    /// An attribute's value is empty, of a type that is not sent, or unfit for `type_attribute` or
    /// `subject_from`.
    #[error("header {name:?} {problem}")]
    AttributeValue {
        /// The name.
        name: String,
        /// Which rule.
        problem: &'static str,
    },
    /// The column `headers` is not a JSON object.
    #[error("the headers are not a JSON object")]
    Headers,
    /// The message group can't be a `MessageGroupId`.
    #[error(
        "the message group {problem}; a FIFO target takes 1 to {MAX_GROUP_CHARS} ASCII letters, digits and punctuation marks"
    )]
    Group {
        /// Which rule.
        problem: String,
    },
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

const TYPE_CLASH: &str =
    "differs from the message type, which type_attribute sends under that name";
const MISSING_SUBJECT: &str = "is missing, but subject_from takes the Subject from it";
const INVALID_SUBJECT: &str =
    "can't be the Subject, which allows 100 characters and no line break or control character";

// These defects share a variant with others, because a new variant would break programs that match
// them all.
impl Defect {
    /// The payload for an event bus is not a JSON object.
    pub(crate) const NOT_AN_OBJECT: Self = Self::NotJson { line: 0, column: 0 };

    /// The payload has the key that `"detail": "payload_with_id"` adds.
    pub(crate) const RESERVED_KEY: Self = Self::NotJson { line: 0, column: 1 };

    pub(crate) fn type_clash(header: &str) -> Self {
        Self::AttributeValue { name: header.to_owned(), problem: TYPE_CLASH }
    }

    pub(crate) fn missing_subject(header: &str) -> Self {
        Self::AttributeValue { name: header.to_owned(), problem: MISSING_SUBJECT }
    }

    pub(crate) fn invalid_subject(header: &str) -> Self {
        Self::AttributeValue { name: header.to_owned(), problem: INVALID_SUBJECT }
    }
}

impl Defect {
    /// A short code of low cardinality for `last_error_code`.
    pub fn code(&self) -> &'static str {
        match self {
            Self::NoRoute(_) => "no_route",
            Self::EmptyPayload => "empty_payload",
            Self::InvalidCharacter { .. } | Self::ControlCharacter { .. } => "invalid_character",
            Self::TooLarge { .. } => "too_large",
            Self::NotJson { .. } if *self == Self::RESERVED_KEY => "reserved_key",
            Self::NotJson { .. } => "payload_not_json",
            Self::TooManyAttributes { .. } => "too_many_attributes",
            Self::AttributeName { .. } => "invalid_attribute_name",
            Self::AttributeValue { problem: TYPE_CLASH, .. } => "type_attribute_clash",
            Self::AttributeValue { problem: MISSING_SUBJECT | INVALID_SUBJECT, .. } => {
                "invalid_subject"
            }
            Self::AttributeValue { .. } => "invalid_attribute_value",
            Self::Headers => "invalid_headers",
            Self::Group { .. } => "invalid_message_group",
            Self::NoOutcome { .. } => "no_outcome",
        }
    }
}

fn not_json(line: usize, column: usize) -> String {
    if Defect::RESERVED_KEY == (Defect::NotJson { line, column }) {
        return r#"the payload already has the key "_outbox", which "detail": "payload_with_id" adds"#.to_owned();
    }
    if line == 0 {
        return "the payload is not a JSON object; an event bus needs one".to_owned();
    }
    format!(
        "the payload is not valid JSON (line {line} column {column}); fix the payload or change \
         its content type"
    )
}
