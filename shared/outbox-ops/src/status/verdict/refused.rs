//! A refused relay is a problem if no other relay serves the destination, and otherwise a note.

use super::Facts;
use super::waiting::Waiting;
use crate::next_step::NextStep;
use crate::pause::if_target_is_right;
use crate::status::code::Code;
use crate::status::problem::Problem;
use crate::status::problem::ProblemSeverity::{Critical, Warning};
use crate::status::refusals::Refusal;
use crate::words::{age_in_words, name_in_words};

/// A relay that is still refused renews its record sooner, unless its timer is slow.
const SILENT_SECONDS: f64 = 180.0;

pub(super) fn problems(facts: &Facts) -> impl Iterator<Item = Problem> {
    facts.refusals.iter().filter(|it| is_problem(it, facts)).map(|refusal| {
        let symptoms = symptoms(refusal, facts);
        let severity = if symptoms.is_empty() { Warning } else { Critical };
        let text = format!("{}. No relay with the kept target has shown up lately", text(refusal));
        Problem::new(severity, Code::TargetRefused, "Relay has another target", text)
            .about(&refusal.refused.destination)
            .showing(symptoms)
            .advise(if_no_relay_serves(refusal))
    })
}

/// A destination that works needs no other target, so these offer no command.
pub(super) fn notes(facts: &Facts) -> impl Iterator<Item = Problem> {
    facts.refusals.iter().filter(|it| !is_problem(it, facts)).map(|refusal| {
        let text = format!("{}. A relay with the kept target runs too", text(refusal));
        let advice = format!(
            "stop the refused relay, or correct its {}. If the destination is to move, see \
             docs/operating/procedures.md#change-the-queue-of-a-destination",
            setting(refusal)
        );
        Problem::note(Code::TargetRefused, text).about(&refusal.refused.destination).advise(advice)
    })
}

fn if_no_relay_serves(refusal: &Refusal) -> NextStep {
    let mistake = if refusal.seconds_ago > SILENT_SECONDS {
        "the refused relay may have stopped. Start one with the kept target".to_owned()
    } else {
        format!(
            "if that is a mistake, correct the refused relay's {}, and restart or deploy it",
            setting(refusal)
        )
    };
    if_target_is_right(&mistake, &refusal.refused)
}

fn setting(refusal: &Refusal) -> &'static str {
    if refusal.refused.is_emulated {
        "AWS_ENDPOINT_URL, OUTBOX_DESTINATIONS or database"
    } else {
        "OUTBOX_DESTINATIONS or database"
    }
}

/// Whether one of [`problems`] explains why this destination's messages wait.
pub(super) fn stops(name: &str, facts: &Facts) -> bool {
    facts.refusals.iter().any(|it| it.refused.destination == name && is_problem(it, facts))
}

/// A refused function may not poll again for a minute. Waiting messages don't leave that much time.
fn is_problem(refusal: &Refusal, facts: &Facts) -> bool {
    refusal.lacks_relay || (refusal.is_relay_late && !symptoms(refusal, facts).is_empty())
}

fn symptoms(refusal: &Refusal, facts: &Facts) -> Vec<String> {
    let name = &refusal.refused.destination;
    let of = facts.destinations.iter().find(|of| of.backlog.destination == *name);
    of.map_or_default(|of| Waiting::at(of).symptoms())
}

fn text(Refusal { refused, relay, seconds_ago, .. }: &Refusal) -> String {
    format!(
        "{} keeps the target {}, and refused {} with {} {} ago",
        name_in_words(&refused.destination),
        refused.kept_target,
        relay.as_ref().map_or("a relay".to_owned(), |name| format!("the relay {name}")),
        refused.target_in_words(),
        age_in_words(*seconds_ago)
    )
}
