//! Causes that stop a whole destination: no relay has it, its breaker is open, or it is paused.

use super::waiting::Waiting;
use super::{Facts, exceeds, failures, refused};
use crate::advice::{ASK_BEFORE_RESUMING, IF_DESTINATION_UNKNOWN, retry_now, show};
use crate::destinations::ALL_DESTINATIONS;
use crate::meaning::{class_of, fix_for, if_aws_fails, is_lasting, is_like};
use crate::next_step::{NextStep, destination};
use crate::status::backlog::Backlog;
use crate::status::code::Code;
use crate::status::counted::DestinationStatus;
use crate::status::problem::Problem;
use crate::status::problem::ProblemSeverity::{Critical, Info, Warning};
use crate::status::states::{ActivePause, OpenBreaker};
use crate::words::{age_in_words, messages_wait_in_words, name_in_words};

pub(super) fn problems(facts: &Facts, limit: f64) -> Vec<Problem> {
    let mut problems: Vec<_> = facts.breakers.iter().map(|open| breaker(open, facts)).collect();
    let mut under_pause_of_all = Vec::new();
    for of in &facts.destinations {
        let name = &of.backlog.destination;
        if facts.unknown.contains(name) {
            problems.push(unknown_destination(of));
        }
        // It opened between two queries, or the list of breakers was cut.
        if of.backlog.breaker_open && !facts.has_listed_breaker(name) {
            problems.push(breaker_open(name, None, "", facts));
        }

        if !may_be_overdue(of, limit) {
            continue;
        }
        if let Some(pause) = facts.pause_of(name) {
            problems.push(paused(of, &format!(" {}", who_and_why(pause))));
        } else if facts.pause_of(ALL_DESTINATIONS).is_some() {
            under_pause_of_all.push(Waiting::at(of));
        } else if of.backlog.paused {
            problems.push(paused(of, ""));
        }
    }

    problems.extend(pause_of_all(&Waiting::sum(under_pause_of_all), facts));
    problems
}

/// A backlog that is too large to scan may hide an overdue message.
pub(super) fn may_be_overdue(of: &DestinationStatus, limit: f64) -> bool {
    of.age_is_bounded || exceeds(of.backlog.oldest_due_seconds, limit)
}

/// Whether a refused target or one of [`problems`] explains all of this destination's overdue messages.
pub(super) fn is_stopped(of: &DestinationStatus, facts: &Facts) -> bool {
    let Backlog { destination: name, paused, breaker_open, .. } = &of.backlog;
    let is_paused = *paused || has_pause(name, facts);
    let lacks_relay = facts.unknown.contains(name) || refused::stops(name, facts);
    is_paused || *breaker_open || facts.has_listed_breaker(name) || lacks_relay
}

pub(super) fn has_pause(name: &str, facts: &Facts) -> bool {
    facts.pause_of(name).or_else(|| facts.pause_of(ALL_DESTINATIONS)).is_some()
}

/// The problem of a destination that no relay knows. It ends with the next deploy, unless the name
/// is mistyped.
pub fn unknown_destination(of: &DestinationStatus) -> Problem {
    let Backlog { destination: name, due, retrying, scheduled, claimed, .. } = &of.backlog;
    let n_waiting = due + retrying + scheduled + claimed;
    let messages_wait = messages_wait_in_words(n_waiting.unsigned_abs());
    let least = if of.is_bounded { "at least " } else { "" };
    let shown = name_in_words(name);
    let text = format!("{least}{messages_wait} for {shown}, which no relay has in its settings");
    Problem::new(Critical, Code::UnknownDestination, "No relay has this destination", text)
        .about(name)
        .showing(Waiting::at(of).symptoms())
        .advise(IF_DESTINATION_UNKNOWN)
}

fn paused(of: &DestinationStatus, details: &str) -> Problem {
    let name = &of.backlog.destination;
    let age = age_in_words(of.backlog.oldest_due_seconds);
    let text = format!("{name} has been paused{details}. A message has been due for {age}");
    Problem::new(Info, Code::Paused, "Paused", text)
        .about(name)
        .showing(Waiting::at(of).symptoms())
        .advise(ASK_BEFORE_RESUMING)
}

fn pause_of_all(waiting: &Waiting<'_>, facts: &Facts) -> Option<Problem> {
    let pause = facts.pause_of(ALL_DESTINATIONS).filter(|_| !waiting.destinations.is_empty())?;
    let text =
        format!("all destinations have been paused {}{}", who_and_why(pause), waiting.sentence());
    let problem = Problem::new(Info, Code::Paused, "All destinations are paused", text);
    Some(problem.showing(waiting.symptoms()).advise(ASK_BEFORE_RESUMING))
}

/// `for 2 h 0 min by ada@host (queue is repaired)`.
fn who_and_why(pause: &ActivePause) -> String {
    let reason = if pause.reason.is_empty() { "no reason given" } else { &pause.reason };
    format!("for {} by {} ({reason})", age_in_words(pause.seconds), pause.by)
}

fn breaker(breaker: &OpenBreaker, facts: &Facts) -> Problem {
    let OpenBreaker { destination, seconds, probe_in_seconds, error_code, .. } = breaker;
    let details = format!(
        ": requests have failed with {} for {}; next try {}",
        error_code.as_deref().unwrap_or("an unknown code"),
        age_in_words(*seconds),
        when(*probe_in_seconds)
    );
    breaker_open(destination, error_code.as_deref(), &details, facts)
}

fn breaker_open(name: &str, code: Option<&str>, details: &str, facts: &Facts) -> Problem {
    let of = facts.destinations.iter().find(|of| of.backlog.destination == name);
    let symptoms = of.map_or_default(|of| Waiting::at(of).symptoms());
    let severity = if symptoms.is_empty() { Warning } else { Critical };
    let title = code.and_then(failures::title).unwrap_or("Requests keep failing");
    let fix = match code {
        // The advice for other classes is about single messages.
        Some(code)
            if is_lasting(code)
                || matches!(class_of(code), Some("DestinationFault" | "Throttled")) =>
        {
            fix_for(code)
        }
        Some(code) if is_like(code, "InternalError") => if_aws_fails!().into(),
        _ => "check the target and the network".into(),
    };
    let failed_id = code.and_then(|code| facts.failures.get(name)?.get(code));
    let see_error = failed_id.map(|&id| format!("`{}` has the error's own text. ", show(id)));
    let words = format!("{}. {}", fix.words, see_error.unwrap_or_default());
    let next = if has_pause(name, facts) {
        NextStep::from(words + "The relay tries again after the pause")
    } else {
        let closes = "The breaker closes once a message is accepted \
            (docs/operations.md#breaker-open). To retry now";
        NextStep::about(words + closes, [destination(name)], |[name]| retry_now(name))
    };
    let text = format!("breaker open for {name}{details}{}", failures::its_target(name, facts));
    Problem::new(severity, Code::BreakerOpen, title, text)
        .about(name)
        .showing(symptoms)
        .showing(code.and_then(failures::possible_loss))
        .advise(NextStep { doctor: fix.doctor, ..next })
}

/// `in 12 s`, or `right now`.
pub(super) fn when(seconds: f64) -> String {
    if seconds.is_infinite() {
        "never".to_owned()
    } else if seconds > 0.0 {
        format!("in {}", age_in_words(seconds))
    } else {
        "right now".to_owned()
    }
}
