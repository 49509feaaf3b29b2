//! The limits of AWS on requests, attributes and groups. `packer.rs` and `check.rs` enforce them, and `defect.rs` quotes them.

/// Most entries of a request to a queue, a topic or a Classic bus.
pub(crate) const MAX_ENTRIES: usize = 10;

/// Most entries of a request to a Custom Event Bus.
pub(crate) const MAX_CUSTOM_BUS_ENTRIES: usize = 100;

/// The most attributes that SQS accepts. SNS accepts more, but its raw delivery to SQS then
/// silently drops the message, so the limit holds for both.
pub const MAX_ATTRIBUTES: usize = 10;

/// Most characters of `MessageGroupId`.
pub const MAX_GROUP_CHARS: usize = 128;

/// Most characters of an attribute's name.
pub(crate) const MAX_ATTRIBUTE_NAME_CHARS: usize = 256;

/// Most characters of a topic's `Subject`. AWS documents "less than 100", but publishers commonly cut to exactly 100. The
/// relay lets SNS judge those.
pub(crate) const MAX_SUBJECT_CHARS: usize = 100;

/// Most significant digits of a `Number` attribute.
pub(crate) const MAX_NUMBER_DIGITS: usize = 38;
