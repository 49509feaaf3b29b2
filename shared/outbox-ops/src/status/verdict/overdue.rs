//! Finds the cause of overdue messages at destinations that are not stopped as a whole.
//!
//! A dead or scheduled message explains those behind it. If no relay can work, that explains all
//! others. An age becomes a problem of its own only if nothing explains it.

use outbox_store::NotSentReason::{BehindDead, BehindScheduled, Claimed, Due, Retrying};

use super::destinations::{is_stopped, may_be_overdue, when};
use super::runs::{self, or_send_now};
use super::waiting::Waiting;
use super::{Facts, database, exceeds, failures};
use crate::advice::{self, show};
use crate::meaning::class_of;
use crate::next_step::NextStep;
use crate::selection::state::State;
use crate::status::code::Code;
use crate::status::counted::DestinationStatus;
use crate::status::database::DatabaseStatus;
use crate::status::problem::Problem;
use crate::status::problem::ProblemSeverity::{Critical, Warning};
use crate::status::waits::Wait;
use crate::words::age_in_words;

/// A destination's overdue messages that a working relay would try to send.
struct Late<'a> {
    of: &'a DestinationStatus,
    /// Empty if the sample has no overdue message.
    waits: Vec<&'a Wait>,
    waiting: Waiting<'a>,
}

pub(super) fn problems(facts: &Facts, limit: f64) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut late = Vec::new();
    for of in facts.destinations.iter().filter(|of| may_be_overdue(of, limit)) {
        let overdue =
            |reason| facts.wait(of, reason).filter(|wait| exceeds(wait.oldest_seconds, limit));
        let scheduled = overdue(BehindScheduled);
        problems.extend(scheduled.map(|wait| behind_scheduled(of, wait, facts)));
        let is_held = of.backlog.held_groups > 0 && overdue(BehindDead).is_some();
        let waits: Vec<_> = [Retrying, Due, Claimed].into_iter().filter_map(overdue).collect();
        let is_explained =
            waits.is_empty() && (is_held || scheduled.is_some()) && !of.age_is_bounded;
        if !is_explained && !is_stopped(of, facts) {
            let waiting =
                if waits.is_empty() { Waiting::at(of) } else { Waiting::among(of, &waits, facts) };
            late.push(Late { of, waits, waiting });
        }
    }

    if let Some(cause) = stops_everything(facts, !late.is_empty()) {
        let waiting = Waiting::sum(late.into_iter().map(|late| late.waiting));
        let text = cause.text.clone() + &waiting.sentence();
        problems.push(Problem { text, ..cause }.showing(waiting.symptoms()));
        return problems;
    }

    let last_run = facts.last_runs.relay.as_ref();
    let (unseen, seen): (Vec<_>, Vec<_>) = late.into_iter().partition(|late| {
        let is_newer =
            last_run.is_some_and(|run| run.ended_seconds_ago > late.waiting.oldest_seconds);
        // A claim or a failed attempt shows that a run is under way.
        let is_untouched = late.of.backlog.claimed == 0 && late.of.backlog.retrying == 0;
        is_newer && is_untouched && exceeds(late.waiting.oldest_seconds, limit)
    });
    if let Some(last_run) = last_run.filter(|_| !unseen.is_empty()) {
        let waiting = Waiting::sum(unseen.into_iter().map(|late| late.waiting));
        problems.push(runs::waiting_for_run(last_run, &waiting));
    }

    problems.extend(seen.iter().flat_map(|late| despite_a_relay(late, facts, limit)));
    problems
}

/// The cause that keeps every relay from working. If it is the database, the relay's trouble is one
/// of its symptoms.
fn stops_everything(facts: &Facts, has_overdue: bool) -> Option<Problem> {
    let relay = runs::relay_is_down(facts, has_overdue);
    let Some(database) = database::stops_relays(facts) else { return relay };
    Some(database.showing(relay.and_then(|relay| relay.title).map(|title| title.to_lowercase())))
}

fn despite_a_relay(late: &Late<'_>, facts: &Facts, limit: f64) -> Vec<Problem> {
    let Late { of, waits, waiting } = late;
    if waits.is_empty() {
        let is_explained =
            |reason| facts.wait(of, reason).is_some_and(|wait| exceeds(wait.oldest_seconds, limit));
        let is_overdue = exceeds(of.backlog.oldest_due_seconds, limit)
            && !(is_explained(BehindDead) || is_explained(BehindScheduled));
        let is_unsure = of.age_is_bounded && !is_overdue;
        return vec![if is_unsure {
            too_many(of, &facts.schema)
        } else {
            due_too_long(of, None, waiting, facts)
        }];
    }

    let (failing, others): (Vec<&Wait>, Vec<&Wait>) =
        waits.iter().partition(|wait| wait.reason == Retrying);
    let mut problems = Vec::new();
    if let Some(wait) = failing.first() {
        // The relay slows down when it is throttled, which delays the other messages too.
        if wait.error_code.as_deref().and_then(class_of) == Some("Throttled") {
            return vec![retrying(wait, waiting, facts)];
        }
        problems.push(retrying(wait, &Waiting::among(of, &failing, facts), facts));
    }
    if let Some(wait) = others.first() {
        problems.push(due_too_long(of, Some(wait), &Waiting::among(of, &others, facts), facts));
    }
    problems
}

/// Points the problem at the message that the oldest one waits for.
fn pointing_at(wait: &Wait, problem: Problem) -> Problem {
    Problem { message_id: Some(wait.id), message_group: wait.message_group.clone(), ..problem }
}

fn behind_scheduled(of: &DestinationStatus, wait: &Wait, facts: &Facts) -> Problem {
    let Wait { destination: name, id, next_seconds, .. } = wait;
    let group = wait.message_group.as_deref().unwrap_or_default();
    let due = if next_seconds.is_finite() {
        format!("is scheduled to go out {}", when(*next_seconds))
    } else {
        "is scheduled for infinity".to_owned()
    };
    let text =
        format!("{name}: message {id} {due}, and the rest of its group {group} waits for it");

    let problem = Problem::new(
        Warning,
        Code::BehindScheduled,
        "Scheduled message holds its group",
        text,
    )
    .about(name)
    .showing(Waiting::among(of, &[wait], facts).symptoms())
    .advise(NextStep::new(
        "if a redrive with --rate has set that time, wait. Otherwise give scheduled messages a group \
         of their own. If this message may go out early",
        advice::send_now(*id, State::Scheduled)
    ));
    pointing_at(wait, problem)
}

fn retrying(wait: &Wait, waiting: &Waiting<'_>, facts: &Facts) -> Problem {
    let group = wait.message_group.as_ref().map(|group| format!(" and holds its group {group}"));
    let details = format!("{}; next try {}", group.unwrap_or_default(), when(wait.next_seconds));
    let problem =
        failures::failing(&wait.destination, wait.id, wait.error_code.as_deref(), &details, facts);
    let loss = wait.error_code.as_deref().and_then(failures::possible_loss);
    pointing_at(wait, problem.showing(waiting.symptoms()).showing(loss))
}

fn due_too_long(
    of: &DestinationStatus,
    wait: Option<&Wait>,
    waiting: &Waiting<'_>,
    facts: &Facts,
) -> Problem {
    let name = &of.backlog.destination;
    let is_behind = facts.last_runs.relay.as_ref().is_some_and(|run| {
        run.report["drained"] == false && run.report["dispatched"].as_u64() > Some(0)
    });

    let (title, why, next) = match wait {
        Some(Wait { reason: Claimed, id, .. }) => (
            "Claimed, but not sent yet",
            "a relay has claimed it",
            NextStep::new("see which relay, and when its lease ends", show(*id)),
        ),
        _ if is_behind => (
            "Relay is behind",
            "the relay's last run ended with messages left",
            or_send_now(
                "raise a function's MemorySize, which buys CPU. Otherwise raise OUTBOX_CONCURRENCY, \
                 add a relay",
            ),
        ),
        _ => (
            "Messages are overdue",
            "no relay has sent it",
            or_send_now(&format!(
                "{}. Otherwise check that a running relay has this destination",
                may_be_locked(&facts.database)
            )),
        ),
    };

    let age = age_in_words(waiting.oldest_seconds);
    let text = format!("{name}: a message has been due for {age}; {why}");
    let problem = Problem::new(Critical, Code::DueTooLong, title, text);
    let problem = problem.about(name).showing(waiting.symptoms()).advise(next);
    match wait {
        Some(wait) => pointing_at(wait, problem),
        None => problem,
    }
}

/// The relay skips a locked row and the rest of its group. Postgres lists no row locks, so this can
/// only name a suspect.
fn may_be_locked(database: &DatabaseStatus) -> String {
    let open = database.oldest_transaction.as_ref();
    let open = open.map(|it| (it.age_seconds, format!("that of pid {}", it.pid)));
    let prepared = database.prepared_transaction.as_ref();
    let prepared = prepared.map(|it| (it.age_seconds, "a prepared one".to_owned()));
    let oldest = open.into_iter().chain(prepared).max_by(|a, b| a.0.total_cmp(&b.0));
    let suspect = oldest
        .map(|(age, which)| format!(" (the oldest is {which}, open for {})", age_in_words(age)));
    format!(
        "if an open transaction has locked the message, end that transaction{}",
        suspect.unwrap_or_default()
    )
}

/// The scan stopped before it found the oldest message, which may be overdue.
fn too_many(of: &DestinationStatus, schema: &str) -> Problem {
    let name = &of.backlog.destination;
    let text =
        format!("{name}: the backlog is too large to scan, so its oldest message may be overdue");
    Problem::new(Warning, Code::TooManyDue, "Backlog is too large to scan", text)
        .about(name)
        .showing(Waiting::at(of).symptoms())
        .advise(NextStep::new(
            "for exact figures (slow)",
            format!("SELECT * FROM {schema}.backlog"),
        ))
}
