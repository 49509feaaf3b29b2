//! The commands that `status` and `show` suggest, and which of them helps a dead message.
//!
//! Advice proposes a change that can't be undone only if it knows the cause. So it proposes to
//! discard only messages that have expired or were erased.
//!
//! Advice gives a command that changes something only if that command is the whole procedure. If it
//! is safe only after another step, such as a pause, the advice names the runbook's section instead.

use outbox_runtime::advice::Command;
use outbox_store::{RefusedTarget, State};

use crate::meaning::{can_be_redriven, class_of, if_misspelt};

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

/// What to do about a relay whose target was refused.
pub(crate) fn if_target_refused(
    RefusedTarget { destination, target, .. }: &RefusedTarget,
) -> String {
    let accept = Command::new("resume").arg(destination).option("target", target);
    format!(
        "if that relay is on the wrong database, stop it. In a copy of another database, first discard \
         the waiting messages (docs/operating/restore.md#a-clone-for-staging). To send them to the \
         new target: {}",
        accept.because("new target")
    )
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

/// The advice with placeholders for its destination and group, so that similar problems can share
/// it.
pub fn advice_for_any(next: &str) -> String {
    let mut words = Vec::new();
    let mut rest = next;
    while !rest.is_empty() {
        let placeholder = match words[..] {
            [.., "--destination"] => Some("DESTINATION"),
            [.., "outbox", "resume"] | [.., "outbox", "--source", _, "resume"]
                if !rest.starts_with("--") =>
            {
                Some("DESTINATION")
            }
            [.., "--group"] => Some("GROUP"),
            [.., "--target"] => Some("TARGET"),
            _ => None,
        };

        let joined = ["--destination", "--group"]
            .into_iter()
            .find_map(|option| Some((option, rest.strip_prefix(option)?.strip_prefix('=')?)));
        let (word, after) = match (placeholder, joined) {
            (Some(placeholder), _) => (placeholder, after_shell_word(rest)),
            (None, Some(joined)) => joined,
            (None, None) => rest.split_once(' ').unwrap_or((rest, "")),
        };

        words.push(word);
        rest = after;
    }
    words.join(" ")
}

/// What follows the first word, which a [`Command`] wrote.
fn after_shell_word(text: &str) -> &str {
    let escapes_in_quotes = text.starts_with("$'");
    let mut is_quoted = false;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' if escapes_in_quotes || !is_quoted => _ = characters.next(),
            '\'' => is_quoted = !is_quoted,
            ' ' if !is_quoted => break,
            _ => {}
        }
    }
    characters.as_str()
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

    #[test]
    fn generic_advice_replaces_destination_and_group_names_with_placeholders() {
        for name in ["g7", "customer 7", "o'hara --group x", "-x", "a\\", "it's \u{1b}\\", ""] {
            assert_eq!(
                advice_for_any(&format!("it's held: {}", resume_group("orders", name))),
                "it's held: outbox resume DESTINATION --group GROUP --reason \"not needed first\"",
                "{name}"
            );
        }
        let of_all = "outbox resume --reason \"pause is over\"";
        assert_eq!(advice_for_any(of_all), of_all);
    }
}
