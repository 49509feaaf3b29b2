//! Dead messages. Those of a destination are one problem, together with the groups that they hold.
//! Expired ones are another.

use outbox_runtime::advice::Command;
use outbox_store::NotSentReason;

use super::Facts;
use super::destinations::has_pause;
use super::waiting::{at_least, first_of, oldest};
use crate::advice::{
    CAUSE_FIXED, DeadCure, EXPIRED, IF_DESTINATION_UNKNOWN, discard_reason, resume_group, show,
};
use crate::dead::DeadCount;
use crate::meaning::{correct, is_too_large, meaning};
use crate::next_step::{NextStep, destination};
use crate::status::backlog::Backlog;
use crate::status::code::Code;
use crate::status::counted::{DestinationStatus, latest_first};
use crate::status::problem::Problem;
use crate::status::problem::ProblemSeverity::{Critical, Info, Warning};
use crate::status::waits::Wait;
use crate::words::messages_in_words;

/// How many error codes a sentence names.
const MOST_CODES: usize = 5;

pub(super) fn problems(of: &DestinationStatus, facts: &Facts) -> impl Iterator<Item = Problem> {
    let mut counts = of.dead_letters.clone();
    latest_first(&mut counts, &facts.first_dead);
    let (expired, failed): (Vec<_>, Vec<_>) =
        counts.iter().partition(|count| count.code.as_deref() == Some(EXPIRED));
    let n_expired = expired.first().map_or(0, |count| count.messages);
    // Beside expired messages, those whose code was not read may have expired too.
    let n_failed = if n_expired > 0 {
        failed.iter().map(|count| count.messages).sum()
    } else {
        of.backlog.dead
    };
    // Every held group has a dead message, which the count may not have reached.
    let n_failed = of.backlog.held_groups.max(n_failed);
    let dead = (n_failed > 0).then(|| dead(of, n_failed, &failed, facts));
    let dead =
        dead.map(|dead| if of.backlog.held_groups > 0 { holding(dead, of, facts) } else { dead });
    dead.into_iter().chain((n_expired > 0).then(|| self::expired(of, n_expired, facts)))
}

/// Whether only the newest dead messages' codes were read. Their total may still be exact.
pub(super) fn are_codes_cut(of: &DestinationStatus) -> bool {
    let n_read: i64 = of.dead_letters.iter().map(|count| count.messages).sum();
    n_read > 0 && n_read != of.backlog.dead
}

/// `counts` has the latest cause first, and the advice is for that code.
fn dead(of: &DestinationStatus, n_dead: i64, counts: &[&DeadCount], facts: &Facts) -> Problem {
    let name = &of.backlog.destination;
    let codes = counts.iter().map(|DeadCount { code, messages, .. }| {
        let messages = at_least((*messages).min(n_dead), are_codes_cut(of));
        format!("{messages} {}", code.as_deref().unwrap_or("without a code"))
    });
    let codes = first_of(&codes.collect::<Vec<_>>(), MOST_CODES);
    let colon = if codes.is_empty() { "" } else { ": " };
    let is_cut = are_codes_cut(of) && (of.is_bounded || n_dead < of.backlog.dead);
    let least = if is_cut { "at least " } else { "" };
    let messages = messages_in_words(n_dead.unsigned_abs());
    let text = format!("{least}{messages} dead for {name}{colon}{codes}");
    let code = counts.first().and_then(|count| count.code.as_deref());
    let mut first = facts.first_dead.get(name).into_iter().flatten();
    let id = first.find(|first| first.code.as_deref() == code).map(|first| first.first_id);
    let problem = Problem::new(Warning, Code::Dead, "Dead messages", text)
        .about(name)
        .showing([format!("{} dead", at_least(n_dead, is_cut))])
        .advise(advice(of, code, id));
    Problem { message_id: id.filter(|_| n_dead == 1), ..problem }
}

fn advice(of: &DestinationStatus, code: Option<&str>, id: Option<i64>) -> NextStep {
    let name = destination(&of.backlog.destination);
    let those = |words: &str, verb, code, reason| {
        NextStep::about(words, [name], |[name]| with_code(verb, name, code).because(reason))
    };

    match (DeadCure::of(code), code, id) {
        (DeadCure::Redrive, Some(code), _) => {
            those("once the target works again", "redrive", code, "target works again")
        }
        (DeadCure::AddDestination, Some(code), _) => {
            let words = format!("{IF_DESTINATION_UNKNOWN}. If you have added it");
            those(&words, "redrive", code, CAUSE_FIXED)
        }
        (DeadCure::Discard, Some(code), _) => {
            those("", "discard", code, discard_reason(Some(code)))
        }
        (DeadCure::Correct, Some(code), _) => {
            let fix =
                correct!("a redrive alone would fail again. Fix the producer,", "the messages");
            those(&format!("{fix}, then"), "redrive", code, CAUSE_FIXED)
        }
        (_, Some(code), Some(id)) if is_too_large(code) => {
            let (cause, cure) = meaning(code);
            NextStep::new(format!("{cause}; {cure}. To see the first one"), show(id))
        }
        (_, _, Some(id)) => NextStep::new("see what to fix before a redrive", show(id)),
        (_, _, None) => NextStep::about("", [name], |[name]| {
            Command::new("list").option("status", "dead").option("destination", name)
        }),
    }
}

fn with_code(verb: &'static str, destination: &str, code: &str) -> Command {
    Command::new(verb).option("destination", destination).option("code", code)
}

/// Adds the held groups to the problem of the dead messages.
fn holding(dead: Problem, of: &DestinationStatus, facts: &Facts) -> Problem {
    let name = &of.backlog.destination;
    let wait = facts.wait(of, NotSentReason::BehindDead);
    let n_groups = of.backlog.held_groups;
    // A count that stopped early may not have reached the groups in which messages wait.
    let n_sampled = wait.filter(|_| of.is_bounded).map_or(0, |wait| wait.messages);
    let n_behind = of.backlog.held.max(n_sampled);

    let groups = at_least(n_groups, of.is_bounded && n_groups > 1);
    let groups = format!("{groups} {}", if n_groups == 1 { "group" } else { "groups" });
    let messages = messages_in_words(n_behind.unsigned_abs());
    let Backlog { due, retrying, scheduled, claimed, .. } = of.backlog;
    let behind = if of.is_bounded && n_behind > 0 {
        format!(" with at least {messages} waiting")
    } else if of.is_bounded && due + retrying + scheduled + claimed > 0 {
        ", in which messages may be waiting (counting stopped)".to_owned()
    } else {
        format!(" with {messages} waiting")
    };
    let mut problem = Problem {
        code: Code::GroupsHeld.to_string(),
        title: Some("Dead messages hold their groups".to_owned()),
        text: format!("{name}: dead messages block {groups}{behind}; {}", dead.text),
        ..dead
    };

    problem.symptoms.push(format!("{groups} held"));
    if n_behind > 0 {
        problem.severity = Some(Critical);
        problem.symptoms.push(format!("{} waiting", at_least(n_behind, of.is_bounded)));
    }

    // Resuming helps only a group in which a message is due.
    if let Some(wait) = wait
        && let Some(group) = &wait.message_group
    {
        problem.symptoms.push(oldest(wait.oldest_seconds));
        problem.message_id = Some(wait.id);
        problem.message_group = Some(group.clone());
        problem = problem.advise(release(wait, group, n_groups));
    }
    problem
}

/// How to release the held groups. `wait` has the dead message that holds `group`.
fn release(wait: &Wait, group: &str, n_groups: i64) -> NextStep {
    let (name, show) = (destination(&wait.destination), show(wait.id));
    let redrivable =
        wait.error_code.as_deref().filter(|code| DeadCure::of(Some(code)) != DeadCure::Discard);
    match redrivable {
        Some(code) if n_groups > 1 => {
            let words = format!(
                "for what to fix, and how a group can continue without its dead message, see \
                 `{show}`. After the fix, redrive all messages with that error, and their groups follow"
            );
            NextStep::about(words, [name], |[name]| {
                with_code("redrive", name, code).because(CAUSE_FIXED)
            })
        }
        _ => {
            let words = format!(
                "correct or redrive the dead message (see `{show}`). If consumers don't need it \
                 first, let its group continue without it"
            );
            NextStep::about(words, [name, (group, "GROUP")], |[name, group]| {
                resume_group(name, group)
            })
        }
    }
}

/// Expired messages are expected losses, unless there are so many that they may hide other dead
/// messages.
fn expired(of: &DestinationStatus, n_expired: i64, facts: &Facts) -> Problem {
    let name = &of.backlog.destination;
    let n_expired = n_expired.min(of.backlog.dead);
    let messages = messages_in_words(n_expired.unsigned_abs());
    let text = format!("{messages} for {name} passed its max_age unsent");
    let (severity, text) = if are_codes_cut(of) {
        (Warning, format!("at least {text}. Counting stopped, so there may be other dead messages"))
    } else {
        (Info, text)
    };
    let cause = if of.backlog.paused || has_pause(name, facts) {
        "the destination is paused, so more will expire until the pause ends"
    } else {
        "first find what delayed them: a pause, an outage, a blocked group or a stopped relay"
    };
    let words = format!("{cause}. If nobody needs the expired messages");
    Problem::new(severity, Code::Expired, "Messages expired", text)
        .about(name)
        .showing([format!("{} expired", at_least(n_expired, are_codes_cut(of)))])
        .advise(NextStep { words, ..advice(of, Some(EXPIRED), None) })
}
