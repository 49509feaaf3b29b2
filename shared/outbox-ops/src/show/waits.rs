//! Describes what a message waits for, and suggests the next commands.

use outbox_runtime::advice::{Command, for_a_shell};

use crate::advice::{
    ASK_BEFORE_RESUMING, CAUSE_FIXED, DeadCure, discard_reason, resume_group, retry_now, send_now,
    show,
};
use crate::meaning::{is_lasting, is_like, meaning};
use crate::moment::time;
use crate::selection::state::State;
use crate::show::message::{BreakerOf, GroupHead, MessageState, PauseOf};
use crate::status::Status;
use crate::status::code::Code;
use crate::status::problem::{Problem, ProblemSeverity};

/// Returns what it waits for, and the commands. `status` supplies the causes that are not in the
/// message's own row.
pub(super) fn judge(message: &MessageState, status: Option<&Status>) -> (Vec<String>, Vec<String>) {
    let id = message.id;
    match message.status.as_str() {
        "dispatched" => (Vec::new(), Vec::new()),
        "dead" => {
            let code = message.last_error_code.as_deref();
            let redrive = Command::new("redrive").arg(id).because(CAUSE_FIXED);
            let after_the_fix = format!("{redrive}   # after the fix, or it dies again");
            let (task, mut next) = match DeadCure::of(code) {
                DeadCure::Redrive => ("redrive it", vec![redrive.to_string()]),
                DeadCure::FixFirst => ("fix the cause and redrive it", vec![after_the_fix]),
                DeadCure::Correct => ("correct and redrive it", vec![after_the_fix]),
                DeadCure::AddDestination => {
                    ("redrive it", vec![format!("{redrive}   # after fixing OUTBOX_DESTINATIONS")])
                }
                DeadCure::Discard => (
                    "discard it",
                    vec![Command::new("discard").arg(id).because(discard_reason(code)).to_string()],
                ),
            };
            let mut waits = vec![format!("an operator to {task}")];

            if let (true, Some(group)) = (message.holds_group, &message.message_group) {
                waits.push("for now it blocks the rest of its group".to_owned());
                next.push(resume_group(&message.destination, group).to_string());
            }
            (waits, next)
        }
        "claimed" => (vec![claimed(message)], vec![show(id).to_string()]),
        _ => pending(message, status),
    }
}

fn claimed(message: &MessageState) -> String {
    let relay = message.claimed_by.as_deref().unwrap_or("a relay");
    let until = message.locked_until_ms.map_or_default(time);
    format!("{relay}, which is publishing it. If that relay dies, another takes over after {until}")
}

fn pending(message: &MessageState, status: Option<&Status>) -> (Vec<String>, Vec<String>) {
    let mut waits = Vec::new();
    let mut next = Vec::new();
    let destination = for_a_shell(&message.destination);

    if let Some(PauseOf { name, paused_ms, paused_by, reason }) = &message.pause {
        let what = if name == "*" { "all destinations" } else { &message.destination };
        let since = time(*paused_ms);
        let why = reason.as_ref().map_or_default(|reason| format!(": {reason}"));
        waits.push(format!(
            "the end of a pause of {what}, since {since} by {paused_by}{why}; {ASK_BEFORE_RESUMING}"
        ));
    }

    if let Some(BreakerOf { opened_ms, probe_ms, code }) = &message.breaker {
        let code = code.as_deref().unwrap_or("no code");
        let since = time(*opened_ms);
        let next_trial = probe_ms.map(|ms| format!("; the next try is at {}", time(ms)));
        waits.push(format!(
            "its destination to recover: requests fail ({code}), and the breaker opened at \
             {since}{}{}",
            next_trial.unwrap_or_default(),
            explanation(code, message)
        ));
        if message.pause.is_none() {
            let retry = retry_now(&message.destination);
            next.push(format!("{retry}   # fix the cause first"));
        }
    }

    if let Some(GroupHead { id, is_dead }) = message.head {
        let what = if is_dead { ", which is dead and blocks the group" } else { "" };
        waits.push(format!("the earlier message {id} of its group{what}"));
        next.push(show(id).to_string());
    }

    if let Some(at) = message.available_ms.filter(|&at| at > message.now_ms) {
        let (what, status, remark) = if message.first_failed_ms.is_some() {
            ("its next attempt", State::Retrying, "makes it due now")
        } else {
            ("its scheduled time", State::Scheduled, "only if it may go out early")
        };
        waits.push(format!("{what}, at {}", time(at)));
        next.push(format!("{}   # {remark}", send_now(message.id, status)));
    }

    let mut causes = status.map_or_default(|it| causes(message, it, waits.is_empty()));
    if waits.is_empty() && causes.is_empty() {
        causes.push(format!(
            "the next run of a relay that has {destination} in its settings: it is due"
        ));
    }
    if !causes.is_empty() || message.pause.is_some() {
        next.push(Command::new("status").to_string());
    }
    waits.append(&mut causes);
    (waits, next)
}

/// Sentences that explain the breaker's code, unless the message's own last error does.
fn explanation(code: &str, message: &MessageState) -> String {
    let is_explained = message.last_error_code.as_deref().is_some_and(|own| is_like(own, code));
    if is_explained || !is_lasting(code) {
        return String::new();
    }
    let (meaning, advice) = meaning(code);
    format!(". It means that {meaning}. What to do: {advice}")
}

/// The problems of the status that hold this message up. Lesser causes count only if it `is_free`
/// to go.
fn causes(message: &MessageState, status: &Status, is_free: bool) -> Vec<String> {
    let concerns_it =
        |it: &&Problem| it.destination.as_ref().is_none_or(|name| *name == message.destination);
    let sentence = |problem: &Problem| {
        let is_critical = problem.severity == Some(ProblemSeverity::Critical);
        let what = match problem.kind()? {
            Code::ReadOnly | Code::RightsMissing => "the database to be repaired",
            Code::RelayNotRunning | Code::RelayFailed if is_critical || is_free => {
                "a working relay"
            }
            Code::UnknownDestination => "a relay that has its destination",
            Code::TargetRefused if problem.severity.is_some() => "a relay with the right target",
            Code::WaitingForRun if is_free => "the relay's next run",
            Code::Retrying if is_critical && message.last_error_code.is_none() => {
                "its destination to recover"
            }
            _ => return None,
        };
        Some(format!("{what}: {}", problem.text))
    };
    status.problems.iter().chain(&status.notes).filter(concerns_it).filter_map(sentence).collect()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn judge(message: &MessageState) -> (Vec<String>, Vec<String>) {
        super::judge(message, None)
    }

    fn message(status: &str) -> MessageState {
        MessageState {
            id: 7,
            message_id: Uuid::nil(),
            destination: "orders".into(),
            message_group: Some("customer 7".into()),
            status: status.into(),
            created_ms: 0,
            available_ms: None,
            first_failed_ms: None,
            locked_until_ms: None,
            now_ms: 60_000,
            claimed_by: None,
            last_error_code: None,
            holds_group: false,
            pause: None,
            breaker: None,
            head: None,
        }
    }

    #[test]
    fn every_reason_why_a_pending_message_waits_is_listed() {
        let pause = |name: &str| {
            let reason = Some("repair".into());
            Some(PauseOf { name: name.into(), paused_ms: 1_000, paused_by: "ada".into(), reason })
        };
        let breaker = Some(BreakerOf {
            opened_ms: 1_000,
            probe_ms: Some(2_000),
            code: Some("NotFound".into()),
        });
        for (waiting, said, typed) in [
            (
                message("pending"),
                "a relay that has orders in its settings: it is due",
                "outbox status",
            ),
            (
                MessageState { pause: pause("orders"), ..message("pending") },
                "a pause of orders, since 1970-01-01T00:00:01.000Z by ada: repair; ask",
                "outbox status",
            ),
            (
                MessageState { pause: pause("*"), ..message("pending") },
                "a pause of all destinations",
                "outbox status",
            ),
            (
                MessageState { breaker, ..message("pending") },
                "(NotFound)",
                "outbox resume orders --mine --reason",
            ),
            (
                MessageState {
                    head: Some(GroupHead { id: 5, is_dead: true }),
                    ..message("pending")
                },
                "5 of its group, which is dead",
                "outbox show 5",
            ),
            (
                MessageState {
                    head: Some(GroupHead { id: 6, is_dead: false }),
                    ..message("pending")
                },
                "message 6",
                "outbox show 6",
            ),
        ] {
            let (waits, next) = judge(&waiting);
            assert_eq!(waits.len(), 1, "{waits:?}");
            assert!(waits[0].contains(said), "{waits:?}");
            assert!(next[0].starts_with(typed), "{next:?}");
        }
        let later = MessageState { available_ms: Some(61_000), ..message("pending") };
        assert_eq!(judge(&later).0, ["its scheduled time, at 1970-01-01T00:01:01.000Z"]);
        let failed = MessageState { first_failed_ms: Some(1), ..later };
        assert!(judge(&failed).0[0].starts_with("its next attempt"));
        let both = MessageState { pause: pause("*"), ..failed };
        assert_eq!(judge(&both).0.len(), 2);
    }

    #[test]
    fn a_dead_message_gets_the_commands_for_its_code_and_for_a_held_group() {
        let (waits, next) = judge(&message("dead"));
        assert_eq!(waits, ["an operator to redrive it"]);
        assert_eq!(next, ["outbox redrive 7 --reason \"cause fixed\""]);
        let of =
            |code: &str| MessageState { last_error_code: Some(code.into()), ..message("dead") };
        let (_, next) = judge(&of("no_route"));
        assert!(next.len() == 1 && next[0].contains("OUTBOX_DESTINATIONS"), "{next:?}");
        let (_, next) = judge(&of("invalid_character"));
        assert!(next[0].starts_with("outbox redrive 7") && next[0].contains("after the fix"));
        assert_eq!(judge(&of("erased")).1, ["outbox discard 7 --reason \"erased\""]);
        let (_, next) = judge(&MessageState { holds_group: true, ..message("dead") });
        assert_eq!(
            next[1],
            "outbox resume orders --group 'customer 7' --reason \"not needed first\""
        );
    }

    #[test]
    fn only_an_expired_or_erased_message_gets_the_advice_to_discard_it() {
        let rows = crate::meaning::CLASSES.iter().flat_map(|class| class.rows);
        for code in rows.flat_map(|row| row.codes.split_whitespace()) {
            for status in ["pending", "dead"] {
                let failed = MessageState { last_error_code: Some(code.into()), ..message(status) };
                let advice = format!("{:?} {}", judge(&failed), meaning(code).1);
                let is_useless = ["expired", "erased"].contains(&code);
                assert_eq!(advice.contains("discard"), is_useless, "{code}: {advice}");
            }
        }
    }

    #[test]
    fn a_claimed_message_waits_for_its_relay_and_a_dispatched_one_for_nothing() {
        let claimed = MessageState {
            claimed_by: Some("host/12".into()),
            locked_until_ms: Some(90_000),
            ..message("claimed")
        };
        let (waits, _) = judge(&claimed);
        assert!(waits[0].starts_with("host/12, ") && waits[0].contains("00:01:30"), "{waits:?}");
        assert_eq!(judge(&message("dispatched")), (vec![], vec![]));
    }

    #[test]
    fn shell_metacharacters_are_quoted() {
        for (text, quoted) in [
            ("customer-7", "customer-7"),
            ("a b", "'a b'"),
            ("$(rm)", "'$(rm)'"),
            ("it's", r"'it'\''s'"),
            ("-x", "'-x'"),
            ("", "''"),
        ] {
            assert_eq!(for_a_shell(text), quoted);
        }
    }
}
