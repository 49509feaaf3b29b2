//! The checks that all verbs' filters share. A filter that no message can match is refused, because
//! an operator would take "nothing found" for an answer.
//!
//! A usage error names an option by its field, in backticks. The CLI shows the flag in its place.

use outbox_store::Store;

use crate::destinations::ALL_DESTINATIONS;
use crate::failure::VerbError;
use crate::limits::MAX_DESTINATION_CHARS;
use crate::moment::{Moment, time};
use crate::selection::cutoff::clock_ms;

/// The limits of `outbox.broken_rule`.
const MAX_TYPE_CHARS: usize = 256;
const MAX_GROUP_BYTES: usize = 1_024;

/// A script's "now" may be this far ahead of the database's clock.
const CLOCK_SKEW_MS: i64 = 60_000;

/// Refuses a filter by destination that no message can match.
pub fn check_destination(destination: Option<&str>) -> Result<(), VerbError> {
    check_text("destination", destination, "orders")
}

/// Refuses a value that no message has. The error never quotes it, because it may be personal data.
pub(crate) fn check_text(field: &str, text: Option<&str>, example: &str) -> Result<(), VerbError> {
    let Some(text) = text else { return Ok(()) };
    if field == "destination" && text == ALL_DESTINATIONS {
        return Err(VerbError::Usage("`destination` takes one name, not a wildcard".to_owned()));
    }
    let is_too_long = match field {
        "destination" => text.chars().count() > MAX_DESTINATION_CHARS,
        "message_type" => text.chars().count() > MAX_TYPE_CHARS,
        "message_group" => text.len() > MAX_GROUP_BYTES,
        _ => false,
    };
    // Producers can enqueue a type, a group or a correlation id of only spaces.
    let may_be_spaces = !matches!(field, "destination" | "code");
    let fault = if text.is_empty() || (text.trim().is_empty() && !may_be_spaces) {
        "is empty"
    } else if text.contains('\0') {
        "contains U+0000"
    } else if is_too_long {
        "is longer than any message's"
    } else {
        return Ok(());
    };
    let noun = field.replace('_', " ");
    Err(VerbError::Usage(format!(
        "the {noun} {fault}; give `{field}` a value such as \"{example}\""
    )))
}

/// Why messages can't be sent to this destination instead of their own.
pub(crate) fn wrong_new_destination(to: &str) -> Option<String> {
    if to == outbox_store::PROBE_DESTINATION {
        return Some(format!(
            "{to} is only for the probes of outbox verify, and would lose your messages"
        ));
    }
    (to.trim() != to || check_destination(Some(to)).is_err()).then(|| {
        format!(
            "the new destination {to:?} is not allowed; `to` takes one name of 1 to \
             {MAX_DESTINATION_CHARS} characters, for example \"orders\""
        )
    })
}

/// A filter by time. Each end has the name of its field.
#[derive(Clone, Copy)]
pub(crate) struct TimeRange {
    pub(crate) start: (&'static str, Option<Moment>),
    pub(crate) end: (&'static str, Option<Moment>),
}

impl TimeRange {
    /// Refuses an empty range. Without the database's time, only two ages or two timestamps can be
    /// compared.
    pub(crate) fn check(self, now_ms: Option<i64>) -> Result<(), VerbError> {
        let Self { start: (from, Some(start)), end: (to, end) } = self else { return Ok(()) };
        let is_reversed = |end: &Moment| match (start, *end) {
            (Moment::Ago(start), Moment::Ago(end)) => start < end,
            (Moment::At(start), Moment::At(end)) => start > end,
            _ => now_ms.is_some_and(|now| start.in_ms(now) > end.in_ms(now)),
        };

        let problem = if let Some(end) = end.filter(is_reversed) {
            format!(
                "the start time (`{from}` {start}) is after the end time (`{to}` {end}): swap them. \
                 An age counts back from now"
            )
        } else if end == Some(start) && start.is_approximate() {
            format!("`{from}` and `{to}` are both {start}, so the range is empty: end it later")
        } else if let Some(now) = now_ms.filter(|&now| start.in_ms(now) > now + CLOCK_SKEW_MS) {
            format!(
                "the start time (`{from}` {start}) is in the future: it is now {}. A time without \
                 an offset is in UTC",
                time(now)
            )
        } else {
            return Ok(());
        };
        Err(VerbError::Usage(problem))
    }

    /// The whole check. It reads the database's clock only for a timestamp.
    pub(crate) async fn check_now(self, store: &Store) -> Result<(), VerbError> {
        let has_timestamp =
            [self.start.1, self.end.1].iter().any(|it| matches!(it, Some(Moment::At(_))));
        self.check(if has_timestamp { Some(clock_ms(store).await?) } else { None })
    }
}
