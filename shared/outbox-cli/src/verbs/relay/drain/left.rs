//! What is left in words: how much, where, why, and what to do about it.

use outbox_ops::{ASK_BEFORE_RESUMING, IF_DESTINATION_UNKNOWN, age_in_words};
use outbox_runtime::advice::Command;
use outbox_store::{NotSent, NotSentReason as Reason, RefusedTarget};

use crate::output::{messages, width, wrapped};

/// `2 messages for orders are behind the dead message 7 of their group (AccessDenied)`.
pub(super) fn sentence(of: &NotSent) -> String {
    let code = of.error_code.as_deref().unwrap_or("an unknown error");
    let in_time = |seconds: Option<f64>| {
        seconds.map_or("an infinite time".to_owned(), |it| age_in_words(it.max(0.1)))
    };
    let next = in_time(of.next_seconds);
    let last = in_time(of.last_seconds);
    let id = of.id;

    let why = match of.reason {
        Reason::NotInSettings => "this relay's settings don't have the destination".to_owned(),
        Reason::Paused => "the destination is paused".to_owned(),
        Reason::AllPaused => "all destinations are paused".to_owned(),
        Reason::BreakerOpen => format!("requests fail with {code}, next try in {next}"),
        Reason::BehindDead => format!("behind the dead message {id} of their group ({code})"),
        Reason::BehindScheduled => {
            format!("behind message {id} of their group, which is due in {next}")
        }
        Reason::Scheduled => format!("scheduled, the first is due in {next}"),
        Reason::Newer => "enqueued since this relay started".to_owned(),
        Reason::Claimed => format!("claimed by another relay, for up to {last}"),
        Reason::Retrying => format!("message {id} failed with {code}, next attempt in {next}"),
        Reason::Due => "due, but not claimed".to_owned(),
        other => format!("{other:?}"),
    };
    with_count(of, &why)
}

/// The sentence and the next step for a destination that has refused the relay.
pub(super) fn refused(of: &NotSent, refused: &RefusedTarget) -> (String, String) {
    let (target, kept_target) = (refused.target_in_words(), &refused.kept_target);
    let why =
        format!("the destination keeps the target {kept_target}, but this relay has {target}");
    (with_count(of, &why), Command::new("status").to_string())
}

fn with_count(of: &NotSent, why: &str) -> String {
    let at_least = if of.is_bounded { "at least " } else { "" };
    format!("{at_least}{} for {}: {why}", messages(of.messages.unsigned_abs()), of.destination)
}

/// What a person can do, as a command where there is one.
pub(super) fn next_step(of: &NotSent) -> Option<String> {
    let on_message = |verb| Command::new(verb).arg(of.id);
    let in_lines = |advice: &str| wrapped(advice, width().saturating_sub(4)).join("\n");
    Some(match of.reason {
        Reason::NotInSettings => {
            in_lines(&format!("start the relay that serves it, or {IF_DESTINATION_UNKNOWN}"))
        }
        Reason::Paused | Reason::AllPaused => {
            let advice = in_lines(&format!("{ASK_BEFORE_RESUMING}. To see who that is:"));
            format!("{advice}\n{}", Command::new("status"))
        }
        Reason::BreakerOpen => Command::new("doctor").to_string(),
        Reason::BehindDead => on_message("redrive").because("cause fixed").to_string(),
        Reason::BehindScheduled | Reason::Retrying | Reason::Due => on_message("show").to_string(),
        _ => return None,
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn left(reason: Reason, next_seconds: Option<f64>) -> NotSent {
        let left = serde_json::json!({
            "destination": "customer orders", "reason": reason, "error_code": "AccessDenied", "messages": 2, "id": 7,
            "next_seconds": next_seconds, "last_seconds": next_seconds,
        });
        serde_json::from_value(left).unwrap()
    }

    #[test]
    fn unsent_messages_are_reported_with_count_destination_and_cause() {
        let text = |reason| sentence(&left(reason, Some(90.0)));
        for (reason, cause) in [
            (Reason::BreakerOpen, "AccessDenied"),
            (Reason::BehindDead, "message 7"),
            (Reason::BehindScheduled, "1 min 30 s"),
            (Reason::Claimed, "1 min 30 s"),
            (Reason::Retrying, "AccessDenied"),
        ] {
            let text = text(reason);
            assert!(text.starts_with("2 messages for customer orders: "), "{text}");
            assert!(text.contains(cause), "{text}");
        }
        let mut many = left(Reason::Due, Some(0.0));
        many.is_bounded = true;
        assert!(sentence(&many).starts_with("at least 2 messages"));
    }

    #[test]
    fn the_next_step_is_a_command_that_can_be_copied() {
        let next = |reason| next_step(&left(reason, None));
        assert!(next(Reason::Paused).unwrap().ends_with("\noutbox status"));
        assert!(
            next(Reason::BehindDead)
                .unwrap()
                .starts_with("outbox redrive 7 --reason \"cause fixed\"")
        );
        assert_eq!(next(Reason::Scheduled), None);
    }
}
