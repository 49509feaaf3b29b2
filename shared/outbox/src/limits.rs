//! The limits of AWS on requests, messages, attributes and groups. `packer.rs` and `check.rs`
//! enforce them, and `defect.rs` quotes them.

use std::ops::RangeInclusive;

/// Most entries of a request to a queue, a topic or a Classic bus.
pub(crate) const MAX_ENTRIES: usize = 10;

/// Most entries of a request to a Custom Event Bus.
pub(crate) const MAX_CUSTOM_BUS_ENTRIES: usize = 100;

/// The largest message that any target can take, and the default for a queue or bus.
pub(crate) const MAX_MESSAGE_BYTES: usize = 1_048_576;

/// The largest message that a topic takes by default.
pub(crate) const DEFAULT_TOPIC_BYTES: usize = 262_144;

/// What AWS allows as a queue's or topic's `MaximumMessageSize`, and so the range of `max_bytes`.
pub(crate) const MAX_BYTES_RANGE: RangeInclusive<usize> = 1_024..=MAX_MESSAGE_BYTES;

/// The most attributes that SQS accepts. SNS accepts more, but its raw delivery to SQS then
/// silently drops the message, so the limit holds for both.
pub const MAX_ATTRIBUTES: usize = 10;

/// Most characters of `MessageGroupId`.
pub(crate) const MAX_GROUP_CHARS: usize = 128;

/// Most characters of an attribute's name.
pub(crate) const MAX_ATTRIBUTE_NAME_CHARS: usize = 256;

/// Most characters of a topic's `Subject`. AWS documents "less than 100", but publishers commonly
/// cut to exactly 100. The relay lets SNS judge those.
pub(crate) const MAX_SUBJECT_CHARS: usize = 100;

/// Most significant digits of a `Number` attribute.
pub(crate) const MAX_NUMBER_DIGITS: usize = 38;
