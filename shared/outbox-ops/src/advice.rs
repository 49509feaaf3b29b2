//! The commands that `status` and `show` suggest, and which of them helps a dead message.
//!
//! Advice proposes a change that can't be undone only if it knows the cause. So it proposes to
//! discard only messages that have expired or were erased.
//!
//! Advice gives a command that changes something only if that command is the whole procedure. If it
//! is safe only after another step, such as a pause, the advice names the runbook's section instead.

use outbox_runtime::advice::Command;

use crate::meaning::{can_be_redriven, class_of, if_misspelt};
use crate::selection::state::State;

/// The code of messages that outlived their destination's `max_age`.
pub const EXPIRED: &str = "expired";

/// For a message id that matches nothing. AWS's own ids are UUIDs too.
pub const MAY_BE_AWS_ID: &str = "if the id comes from a consumer's log, it may be AWS's own, such \
    as SQS's MessageId. Use the message_id that the message carries \
    (docs/reference/received-messages.md#find-the-message-id)";

/// For messages whose destination a relay doesn't have.
pub const IF_DESTINATION_UNKNOWN: &str = if_misspelt!("add it to OUTBOX_DESTINATIONS");

/// A pause may be a colleague's, or one step of a procedure.
pub const ASK_BEFORE_RESUMING: &str =
    "ask the pause's owner before you end it (docs/operations.md#long-pause)";

/// The first step towards sending messages again that a target has lost. It only counts, and shows
/// how to choose the time. That is the time of sending, because a delayed message is much older.
#[cfg(any(feature = "destinations", feature = "receivers"))]
pub(crate) fn count_replay(destination: &str) -> Command {
    Command::new("replay")
        .option("destination", destination)
        .option("sent-since", "1d")
        .flag("dry-run")
}

/// What helps a dead message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeadCure {
    /// The failure may have passed.
    Redrive,
    /// A redrive fails again until a setting or the target changes.
    FixFirst,
    /// Its destination was unknown. Only stored rows have this code: a relay now leaves them pending.
    AddDestination,
    /// The message itself is wrong.
    Correct,
    /// It is too late to send it, or it was erased.
    Discard,
}

impl DeadCure {
    pub(crate) fn of(code: Option<&str>) -> Self {
        match code.unwrap_or_default() {
            EXPIRED | "erased" => Self::Discard,
            "no_route" => Self::AddDestination,
            "payload_not_json" => Self::Correct,
            code if !can_be_redriven(code) => Self::Correct,
            code => match class_of(code) {
                Some("Defect" | "Permanent" | "Lost claims") => Self::FixFirst,
                _ => Self::Redrive,
            },
        }
    }
}

/// The reason of a redrive that is suggested for after a fix.
pub(crate) const CAUSE_FIXED: &str = "cause fixed";

/// The reason of a discard for a code whose cure is [`DeadCure::Discard`].
pub(crate) fn discard_reason(code: Option<&str>) -> &'static str {
    if code == Some(EXPIRED) { "too late" } else { "erased" }
}

/// Makes an open breaker try at once. It leaves a pause alone that begins before it is pasted.
pub(crate) fn retry_now(destination: &str) -> Command {
    Command::new("resume").arg(destination).flag("mine").because("retry now")
}

/// Lets a group continue without the dead message that holds it.
pub(crate) fn resume_group(destination: &str, group: &str) -> Command {
    Command::new("resume").arg(destination).option("group", group).because("not needed first")
}

/// Makes a scheduled or retrying message due.
pub(crate) fn send_now(id: i64, status: State) -> Command {
    Command::new("redrive").arg(id).option("status", status.as_str()).because("send it now")
}

pub(crate) fn show(id: i64) -> Command {
    Command::new("show").arg(id)
}

pub(crate) fn drain() -> Command {
    Command::new("relay").flag("until-drained")
}

/// Adds the current source to the `migrate` command in a message of the store, which knows no
/// source.
pub(crate) fn from_store(text: &str) -> String {
    Command::new("migrate").fill_in_backticks(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_redrive_is_suggested_only_for_errors_that_may_be_transient() {
        for (code, cure) in [
            ("InternalError", DeadCure::Redrive),
            ("timeout", DeadCure::Redrive),
            ("Nonesuch", DeadCure::Redrive),
            ("too_large", DeadCure::FixFirst),
            ("InvalidParameterValue", DeadCure::FixFirst),
            ("no_outcome", DeadCure::FixFirst),
            ("no_route", DeadCure::AddDestination),
            ("payload_not_json", DeadCure::Correct),
            ("invalid_character", DeadCure::Correct),
            ("expired", DeadCure::Discard),
        ] {
            assert_eq!(DeadCure::of(Some(code)), cure, "{code}");
        }
    }
}
