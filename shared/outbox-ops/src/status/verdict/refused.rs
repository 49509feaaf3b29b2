//! A refused relay is a problem if no other relay serves the destination, and otherwise a note.

use outbox_runtime::advice::Command;
use outbox_store::RefusedTarget;

use super::Facts;
use super::waiting::Waiting;
use crate::next_step::{NextStep, destination};
use crate::status::code::Code;
use crate::status::problem::Problem;
use crate::status::problem::ProblemSeverity::{Critical, Warning};
use crate::status::refusals::Refusal;
use crate::words::{age_in_words, name_in_words};

const EMULATORS_ACCOUNT: &str = "000000000000";

pub(super) fn problems(facts: &Facts) -> impl Iterator<Item = Problem> {
    facts.refusals.iter().filter(|it| is_problem(it, facts)).map(|refusal| {
        let name = &refusal.refused.destination;
        let of = facts.destinations.iter().find(|of| of.backlog.destination == *name);
        let symptoms = of.map_or_default(|of| Waiting::at(of).symptoms());
        let severity = if symptoms.is_empty() { Warning } else { Critical };
        Problem::new(severity, Code::TargetRefused, "Relay has another target", text(refusal))
            .about(name)
            .showing(symptoms)
            .advise(if_target_refused(&refusal.refused))
    })
}

pub(super) fn notes(facts: &Facts) -> impl Iterator<Item = Problem> {
    facts.refusals.iter().filter(|it| !is_problem(it, facts)).map(|refusal| {
        let text = format!("{}. Another relay has served it since", text(refusal));
        // No working destination should move to an emulator, so no command offers that.
        let advice = if refusal.refused.target.contains(EMULATORS_ACCOUNT) {
            "that relay sends to an emulator, so stop it, or give it a database of its own".into()
        } else {
            if_target_refused(&refusal.refused)
        };
        Problem::note(Code::TargetRefused, text).about(&refusal.refused.destination).advise(advice)
    })
}

fn if_target_refused(refused: &RefusedTarget) -> NextStep {
    let words = "if that relay is on the wrong database, stop it. In a copy of another database, \
        first discard the waiting messages (docs/operating/restore.md#a-clone-for-staging). To send \
        them to the new target";
    let values = [destination(&refused.destination), (refused.target.as_str(), "TARGET")];
    NextStep::about(words, values, |[name, target]| {
        Command::new("resume").arg(name).option("target", target).because("new target")
    })
}

/// Whether one of [`problems`] explains why this destination's messages wait.
pub(super) fn stops(name: &str, facts: &Facts) -> bool {
    facts.refusals.iter().any(|it| it.refused.destination == name && is_problem(it, facts))
}

/// The other relay may have stopped since, as at the end of a rolling deploy. The destination is
/// then unknown to every relay that runs.
fn is_problem(refusal: &Refusal, facts: &Facts) -> bool {
    refusal.lacks_relay || facts.unknown.contains(&refusal.refused.destination)
}

fn text(Refusal { refused, seconds_ago, .. }: &Refusal) -> String {
    let RefusedTarget { destination, target, kept_target } = refused;
    format!(
        "{} keeps the target {kept_target}, and refused a relay with {target} {} ago",
        name_in_words(destination),
        age_in_words(*seconds_ago)
    )
}
