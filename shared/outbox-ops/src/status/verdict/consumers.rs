//! Failures in consumers. One is only a note. A repeated one is a problem once it is old.

use std::collections::BTreeMap;

use super::{CUT_NOTES, Facts, exceeds};
use crate::next_step::NextStep;
use crate::status::code::Code;
use crate::status::failing::{FailingCount, MOST_GROUPS};
use crate::status::problem::Problem;
use crate::status::problem::ProblemSeverity::Warning;
use crate::words::{age_in_words, messages_in_words, name_in_words};

/// For how long the group has kept failing, if that is over the limit.
fn lasting_seconds(of: &FailingCount, limit: f64) -> Option<f64> {
    of.repeated_seconds.filter(|seconds| exceeds(*seconds, limit))
}

pub(super) fn problems(facts: &Facts, limit: f64) -> impl Iterator<Item = Problem> {
    facts.failing.iter().filter_map(move |of| Some(problem(of, lasting_seconds(of, limit)?)))
}

fn problem(of: &FailingCount, seconds: f64) -> Problem {
    let kind = of.message_type.as_ref().map_or_default(|name| format!(" of type {name}"));
    let how = of.error_type.as_ref().map_or_else(
        || "without an error, as after a crash or a timeout".to_owned(),
        |error| format!("with {error}"),
    );
    let text = format!(
        "{} has been failing for {}: {}{kind}, {how}",
        name_in_words(&of.consumer),
        age_in_words(seconds),
        at_least(of.messages, of.is_cut)
    );
    let symptoms = [
        format!("last tried {} ago", age_in_words(of.latest_seconds.max(0.1))),
        format!("oldest message {}", of.message_id),
    ];
    let which = match of.selection.message_id {
        None => "the messages",
        Some(_) if of.messages > 1 => "the oldest message",
        Some(_) => "the message",
    };
    let words = format!(
        "fix the handler (docs/operations.md#a-consumer-keeps-failing). Or give {which} up"
    );
    let problem = Problem::new(Warning, Code::ConsumerFailing, "Consumer keeps failing", text);
    Problem { consumer: Some(of.consumer.clone()), ..problem }
        .showing(symptoms)
        .advise(NextStep::new(words, of.selection.command()))
}

/// A note for each consumer with failures that are no problem yet, and one if counts are cut.
pub(super) fn notes(facts: &Facts, limit: f64) -> Vec<Problem> {
    let mut passing = BTreeMap::<&str, (i64, bool)>::new();
    for of in facts.failing.iter().filter(|of| lasting_seconds(of, limit).is_none()) {
        passing.entry(&of.consumer).or_insert((0, of.is_cut)).0 += of.messages;
    }
    let note = |(consumer, (n_messages, is_cut)): (&str, (i64, bool))| {
        let text = format!(
            "{} has not finished {}, which a later delivery may still handle",
            name_in_words(consumer),
            at_least(n_messages, is_cut)
        );
        Problem {
            consumer: Some(consumer.to_owned()),
            ..Problem::note(Code::ConsumerFailing, text)
        }
    };
    let mut notes: Vec<_> = passing.into_iter().map(note).collect();

    if facts.failing.len() >= MOST_GROUPS || facts.failing.iter().any(|of| of.is_cut) {
        let [.., more_failures] = CUT_NOTES;
        let text = format!(
            "only the consumers' oldest failures were counted; the view {}.failing has all",
            facts.schema
        );
        notes.push(Problem::note(more_failures, text));
    }
    notes
}

fn at_least(n_messages: i64, is_cut: bool) -> String {
    let least = if is_cut { "at least " } else { "" };
    format!("{least}{}", messages_in_words(n_messages.unsigned_abs()))
}
