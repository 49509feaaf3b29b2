//! Waiting messages that have failed. A failure that needs a person is a problem at once, long
//! before a breaker opens or a message is overdue. Any other is a note until then.

use super::Facts;
use super::waiting::{Waiting, first_of};
use crate::advice::show;
use crate::meaning::{fix_for, if_aws_fails, is_lasting, is_like};
use crate::next_step::NextStep;
use crate::status::code::Code;
use crate::status::counted::DestinationStatus;
use crate::status::problem::Problem;
use crate::status::problem::ProblemSeverity::{Critical, Warning};

/// How many failures the note names.
const MOST_NOTED: usize = 5;

/// A title for each code and for those with the same cause.
const TITLES: [(&str, &str); 10] = [
    ("ResourceNotFound", "Target does not exist"),
    ("InvalidState", "Event bus is not active"),
    ("AccessDenied", "Relay may not send to the target"),
    ("NotAuthorizedForDetailType", "Relay may not send this detail type"),
    ("KMSAccessDenied", "Target's KMS key is unusable"),
    ("connect_failed", "Relay can't connect to AWS"),
    ("InvalidAction", "Relay's AWS endpoint is wrong"),
    ("timeout", "Target does not answer"),
    ("Throttling", "AWS is throttling"),
    ("S3.AccessDenied", "Large bodies can't be uploaded"),
];

/// The cause of a failed request in a few words.
pub(super) fn title(code: &str) -> Option<&'static str> {
    match code {
        "NonExistentQueue" | "QueueDoesNotExist" | "QueueDeletedRecently" => {
            Some("Queue does not exist")
        }
        _ => TITLES.iter().find(|(like, _)| is_like(code, like)).map(|(_, title)| *title),
    }
}

/// A symptom of a missing target. The problem ends once the target is back, but the loss remains.
pub(super) fn possible_loss(code: &str) -> Option<String> {
    let is_missing = is_like(code, "ResourceNotFound") || code == "S3.NoSuchBucket";
    is_missing.then(|| "unread messages may be lost".to_owned())
}

/// Adds a problem for each lasting failure whose cause is not among the problems yet.
pub(super) fn add_lasting(problems: &mut Vec<Problem>, facts: &Facts) {
    for (of, code, id) in unexplained(facts).filter(|(_, code, _)| is_lasting(code)) {
        let problem = failing(&of.backlog.destination, id, Some(code), "", facts)
            .showing(Waiting::at(of).symptoms())
            .showing(possible_loss(code));
        let is_same =
            |it: &Problem| it.destination == problem.destination && it.cause() == problem.cause();
        if !problems.iter().any(is_same) {
            problems.push(problem);
        }
    }
}

/// The problem of a message that has failed. `details` continue its sentence.
pub(super) fn failing(
    name: &str,
    id: i64,
    code: Option<&str>,
    details: &str,
    facts: &Facts,
) -> Problem {
    let title = code.and_then(title).unwrap_or("Messages keep failing");
    let text =
        format!("{name}: message {id} failed with {}{details}", code.unwrap_or("an unknown code"));

    let problem = match code.filter(|code| is_lasting(code)) {
        Some(code) => {
            let NextStep { doctor, words, .. } = fix_for(code);
            let words = format!(
                "{words}. Once the cause is fixed, the waiting messages go out at their next \
                 attempt, and this problem ends. To see the error"
            );
            Problem::new(Critical, Code::Retrying, title, text + &its_target(name, facts))
                .advise(NextStep { doctor, ..NextStep::new(words, show(id)) })
        }
        None if code.is_some_and(|code| is_like(code, "InternalError")) => {
            Problem::new(Warning, Code::Retrying, title, text)
                .advise(NextStep::new(concat!(if_aws_fails!(), ". To see the error"), show(id)))
        }
        None => Problem::new(Warning, Code::Retrying, title, text)
            .advise(NextStep::new("see the error and its fix", show(id))),
    };
    Problem { message_id: Some(id), ..problem.about(name) }
}

/// A sentence to append, which shows a misspelt target. It is empty if no relay has recorded one.
pub(super) fn its_target(name: &str, facts: &Facts) -> String {
    let known = facts.targets.iter().find(|known| known.name == name);
    known.map_or_default(|known| format!(". Its target is now {}", known.target))
}

/// The failures that may pass by themselves.
pub(super) fn note(facts: &Facts) -> Option<Problem> {
    let passing: Vec<_> = unexplained(facts).filter(|(_, code, _)| !is_lasting(code)).collect();
    let (.., first_id) = *passing.first()?;
    let named: Vec<_> = passing
        .iter()
        .map(|(of, code, _)| format!("{} ({code})", of.backlog.destination))
        .collect();
    let text =
        format!("messages have failed, and will be tried again: {}", first_of(&named, MOST_NOTED));
    Some(Problem::note(Code::Retrying, text).advise(NextStep::run(show(first_id))))
}

/// Each destination and code, with the first message. An open breaker or a missing setting is the
/// better explanation.
fn unexplained(facts: &Facts) -> impl Iterator<Item = (&DestinationStatus, &str, i64)> {
    let tried = facts.destinations.iter().filter(|of| {
        let name = &of.backlog.destination;
        let lacks_relay = facts.unknown.contains(name) || super::refused::stops(name, facts);
        !(of.backlog.breaker_open || facts.has_listed_breaker(name) || lacks_relay)
    });
    tried.flat_map(|of| {
        let failures = facts.failures.get(&of.backlog.destination).into_iter().flatten();
        failures.map(move |(code, id)| (of, code.as_str(), *id))
    })
}
