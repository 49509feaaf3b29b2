//! Replays, erasures, redrives and discards that have not reached their end.

use outbox_runtime::advice::Command;
use serde_json::Value;

use crate::moment::time;
use crate::next_step::{self, NextStep};
use crate::replay::{INTERRUPTED_AFTER_SECONDS, StoredReplay};
use crate::status::code::Code;
use crate::status::problem::Problem;
use crate::status::problem::ProblemSeverity::Warning;
use crate::status::unfinished::{StoppedOperation, Unfinished, UnfinishedErasure};
use crate::words::age_in_words;

/// A short erasure shouldn't make the outbox unhealthy. A long one can't be told from one that has
/// stopped.
const ERASURE_LIMIT_SECONDS: f64 = 60.0;

impl Unfinished {
    /// Those without a severity are notes.
    pub(super) fn findings(&self) -> impl Iterator<Item = Problem> {
        (self.replays.iter().map(replay))
            .chain(self.erasures.iter().map(erasure))
            .chain(self.operations.iter().map(operation))
    }
}

fn replay(replay: &StoredReplay) -> Problem {
    const CODE: Code = Code::ReplayUnfinished;
    let StoredReplay { id, actor, n_messages, idle_seconds, .. } = replay;
    let go_on = Command::new("replay").option("continue", id);
    if *idle_seconds <= INTERRUPTED_AFTER_SECONDS {
        let text =
            format!("replay {id} by {actor} is unfinished, and has copied {n_messages} so far");
        return Problem::note(CODE, text)
            .advise(NextStep::new("if its command has stopped", go_on));
    }
    let age = age_in_words(*idle_seconds);
    let kept = if replay.reads_table() { ". The purge keeps what it has yet to read" } else { "" };
    let text = format!(
        "replay {id} by {actor} was interrupted {age} ago, after copying {n_messages}{kept}"
    );
    let cancel = Command::new("replay").option("cancel", id).because("no longer needed");
    Problem::new(Warning, CODE, "A replay stopped half-way", text)
        .advise(NextStep::new(format!("end it with `{cancel}`, or finish it"), go_on))
}

/// The audit has only a digest of a group or correlation id, so the operator has to fill it in.
fn same_erasure(selection: &Value, destination: Option<&str>) -> Command {
    let listed = |key: &str| selection[key].as_array().into_iter().flatten();
    let mut erase = listed("ids").fold(Command::new("erase"), Command::arg);
    for (key, option, placeholder) in [
        ("message_group_sha256", "group", "GROUP"),
        ("correlation_id_sha256", "correlation-id", "ID"),
    ] {
        if selection[key].is_string() {
            erase = erase.option(option, placeholder);
        }
    }
    for (option, value) in
        [("message-id", selection["message_id"].as_str()), ("destination", destination)]
    {
        if let Some(value) = value {
            erase = erase.option(option, value);
        }
    }
    for name in listed("message_type").filter_map(Value::as_str) {
        erase = erase.option("type", name);
    }
    for (key, option) in [("since_ms", "since"), ("until_ms", "until")] {
        if let Some(ms) = selection[key].as_i64() {
            erase = erase.option(option, time(ms));
        }
    }
    erase.because("finish the erasure")
}

fn erasure(erasure: &UnfinishedErasure) -> Problem {
    const CODE: Code = Code::ErasureUnfinished;
    let UnfinishedErasure { id, selection, actor, reason, idle_seconds } = erasure;
    let words = "unless it is still running, repeat it until it exits 0";
    let next = match selection["destination"].as_str() {
        Some(name) => NextStep::about(words, [next_step::destination(name)], |[name]| {
            same_erasure(selection, Some(name))
        }),
        None => NextStep::new(words, same_erasure(selection, None)),
    };
    let age = age_in_words(*idle_seconds);
    let text =
        format!("an erasure by {actor} has not finished ({reason:?}, audit row {id}, {age} ago)");
    let found = if *idle_seconds > ERASURE_LIMIT_SECONDS {
        Problem::new(Warning, CODE, "An erasure has not finished", text)
    } else {
        Problem::note(CODE, text)
    };
    found.advise(next)
}

/// Only a note, because the operator may have stopped it on purpose. Dead or overdue messages are
/// problems of their own.
fn operation(operation: &StoppedOperation) -> Problem {
    let StoppedOperation { id, is_discard, selection, actor, idle_seconds } = operation;
    let verb = if *is_discard { "discard" } else { "redrive" };
    let kind = if selection["saved"] == true { "discard with --save" } else { verb };
    let age = age_in_words(*idle_seconds);
    let text = format!("a {kind} by {actor} has messages left (audit row {id}, {age} ago)");
    let words = "if it stopped by accident, run it again. Check the count first, because newer \
        messages match too";
    let command = same_command(verb, selection).map(|it| it.to_string());
    Problem::note("operation_unfinished", text).advise(NextStep { command, ..words.into() })
}

/// Returns `None` for a selection by ids, which may be thousands, or by age, which means other
/// messages by now. The same goes for an erased group or correlation id.
fn same_command(verb: &'static str, selection: &Value) -> Option<Command> {
    let mut command = Command::new(verb);
    let filters = [
        "status",
        "replay_id",
        "destination",
        "code",
        "message_type",
        "message_group",
        "correlation_id",
    ];
    if filters.iter().all(|key| selection[key].is_null()) {
        command = command.flag("all");
    }

    for (key, value) in selection.as_object()? {
        let unerased = value.as_str().filter(|it| !it.starts_with("erased:"));
        command = match key.as_str() {
            "operation" | "next_id" => command,
            "pending" | "tried" | "new_dedup_id" => command.flag(&key.replace('_', "-")),
            "status" | "destination" | "code" | "to" => command.option(key, value.as_str()?),
            "message_type" => {
                let types = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
                types
                    .iter()
                    .try_fold(command, |it, name| Some(it.option("type", name.as_str()?)))?
            }
            "message_group" => command.option("group", unerased?),
            "correlation_id" => command.option("correlation-id", unerased?),
            "since_ms" | "until_ms" | "dead_after_ms" | "dead_before_ms" => {
                let flag = key.trim_end_matches("_ms").replace('_', "-");
                command.option(&flag, time(value.as_i64()?))
            }
            "replay_id" => command.option("replay", value),
            "saved" => command.option("save", "NEW_FILE"),
            "rate" => command.option(key, value),
            _ => return None,
        };
    }
    Some(command.because("finish the rest"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_suggested_command_never_leaves_out_a_filter() {
        let same = |selection| same_command("discard", &selection).map(|it| it.to_string());
        assert_eq!(
            same(json!({"message_group": "a b", "next_id": 7, "pending": true})).unwrap(),
            r#"outbox discard --group 'a b' --pending --reason "finish the rest""#
        );
        assert_eq!(
            same(json!({"message_type": "t", "since_ms": 1})).unwrap(),
            r#"outbox discard --type t --since 1970-01-01T00:00:00.001Z --reason "finish the rest""#
        );
        assert_eq!(
            same(json!({"message_type": ["a", "b"]})).unwrap(),
            r#"outbox discard --type a --type b --reason "finish the rest""#
        );
        assert_eq!(same(json!({"ids": [1, 2]})), None);
        assert_eq!(same(json!({"destination": "a", "dead_before_seconds": 60})), None);
    }
}
