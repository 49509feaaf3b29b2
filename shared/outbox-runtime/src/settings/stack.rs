//! What the functions know about their stack.

use std::time::{Duration, SystemTime};

use crate::settings::reader::Reader;
use crate::settings::table;

/// Whether `OUTBOX_METRICS` in the environment is `lean`.
pub(crate) fn has_lean_metrics() -> bool {
    Reader::from_env().word(&table::METRICS) == "lean"
}

/// `OUTBOX_FUNCTION_TIMEOUT_SECONDS` from the environment.
pub(crate) fn function_timeout() -> Option<Duration> {
    Reader::from_env().seconds_if_given(&table::FUNCTION_TIMEOUT)
}

pub(super) fn check(reader: &mut Reader) {
    reader.word(&table::METRICS);
}

/// `OUTBOX_STACK_CREATED_AT` from the environment.
///
/// AWS writes this value, so a user couldn't correct it. One that can't be read counts as unset and
/// doesn't stop the function.
pub(crate) fn stack_created_at() -> Option<SystemTime> {
    let reader = Reader::from_env();
    let created = humantime::parse_rfc3339_weak(reader.text(&table::STACK_CREATED_AT)?);
    if created.is_err() {
        tracing::warn!(
            "OUTBOX_STACK_CREATED_AT is not a time in UTC, so the stack doesn't count as new"
        );
    }
    created.ok()
}
