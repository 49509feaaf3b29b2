//! Helps after a wrong guess. clap suggests similar spellings, and these hints go by meaning.

use clap::Command;
use clap::error::{ContextKind, ContextValue, Error, ErrorKind};

/// Words that are no command, and what to use instead.
const COMMANDS: &[(&str, &str)] = &[
    ("resend requeue republish", "'redrive' for dead messages, or 'replay' for sent ones"),
    ("dlq dead failed", "'list --status dead'"),
    ("delete remove rm drop cancel", "'discard' for unsent messages, or 'purge' for sent ones"),
    ("clean cleanup prune", "'purge'"),
    ("init install setup upgrade", "'migrate'"),
    ("run start serve worker", "'relay'"),
    ("drain flush", "'relay --until-drained'"),
    ("send publish add", "'enqueue'"),
    ("get inspect describe", "'show'"),
    ("search find", "'list'"),
    ("logs watch follow", "'tail'"),
    ("reschedule", "'redrive --status scheduled' to send a message now"),
    ("move reroute", "'redrive --to'"),
    ("skip ignore abandon", "'give-up' for a message that fails in a consumer"),
    ("stop", "'pause'"),
    ("unpause", "'resume'"),
    ("check", "'doctor'"),
    ("console dashboard web", "'ui'"),
    ("config env", "'settings'"),
    ("version", "'--version'"),
];

/// Flags that a command lacks, and the flag to suggest if it has that one.
const FLAGS: &[(&str, &str)] = &[
    ("--contains", "payload-contains"),
    ("--payload --grep --search", "payload-matches"),
    ("--sent-after", "sent-since"),
    ("--sent-before", "sent-until"),
    ("--from --after", "since"),
    ("--to --before --older-than", "until"),
    ("--queue --topic", "destination"),
    ("--force -f -y", "yes"),
    ("-n", "limit"),
];

/// Replaces clap's suggestion if there is a better one. `verb` is the command that was typed.
pub(crate) fn improve(mut error: Error, verb: Option<&Command>) -> Error {
    use ContextKind::{Suggested, SuggestedArg, SuggestedSubcommand, SuggestedValue};
    let Some(hint) = hint(&error, verb) else { return error };
    for kind in [SuggestedSubcommand, SuggestedArg, SuggestedValue] {
        error.remove(kind);
    }
    error.insert(Suggested, ContextValue::StyledStrs(vec![format!("use {hint}").into()]));
    error
}

fn hint(error: &Error, verb: Option<&Command>) -> Option<String> {
    let typed = |kind| error.get(kind).map(ToString::to_string);
    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            look_up(COMMANDS, &typed(ContextKind::InvalidSubcommand)?).next().map(str::to_owned)
        }
        ErrorKind::UnknownArgument => for_argument(&typed(ContextKind::InvalidArg)?, verb?),
        // It was read as an id.
        ErrorKind::ValueValidation if typed(ContextKind::InvalidValue)? == "dead" => {
            for_argument("dead", verb?)
        }
        ErrorKind::InvalidValue if typed(ContextKind::InvalidArg)?.starts_with("--status") => {
            for_status(&typed(ContextKind::InvalidValue)?, verb?)
        }
        _ => None,
    }
}

fn for_argument(typed: &str, verb: &Command) -> Option<String> {
    let has = |flag: &&str| verb.get_arguments().any(|arg| arg.get_long() == Some(flag));
    match (typed, verb.get_name()) {
        ("--json" | "--format" | "-o", "tail") => Some("'--output ndjson'".to_owned()),
        ("--json" | "--format" | "-o", _) => Some("'--output json'".to_owned()),
        ("--destination", "commit-order") => Some("the name alone, after on or off".to_owned()),
        ("--before" | "--older-than", "redrive" | "discard") => {
            Some("'--dead-before' for the time of death, or '--until' for the enqueue".to_owned())
        }
        ("--after", "redrive" | "discard") => {
            Some("'--dead-after' for the time of death, or '--since' for the enqueue".to_owned())
        }
        ("--payload-contains" | "--payload-matches", "redrive" | "discard" | "replay") => {
            Some(format!("the ids that 'list {typed}' finds"))
        }
        ("dead" | "--dead", "list" | "tail") => Some("'--status dead'".to_owned()),
        (_, "tail") if !typed.starts_with('-') => {
            Some("a flag for each filter, such as '--destination NAME'".to_owned())
        }
        _ => look_up(FLAGS, typed).find(has).map(|flag| format!("'--{flag}'")),
    }
}

fn for_status(typed: &str, verb: &Command) -> Option<String> {
    let retrying = if verb.get_name() == "tail" { "pending" } else { "retrying" };
    Some(match typed {
        "failed" | "failing" | "error" | "dlq" => {
            format!("'dead' if the relay gave up, or '{retrying}' if it will try again")
        }
        "delivered" | "published" | "done" => "'sent'".to_owned(),
        "waiting" | "queued" | "unsent" | "stuck" => "'pending'".to_owned(),
        _ => return None,
    })
}

fn look_up(table: &[(&str, &'static str)], typed: &str) -> impl Iterator<Item = &'static str> {
    let rows = table.iter().filter(move |(words, _)| words.split(' ').any(|word| word == typed));
    rows.map(|(_, hint)| *hint)
}

/// Puts flags in place of the fields that a usage error names in backticks. It works on the text,
/// because the error may come from the admin function.
pub(crate) fn with_flags(message: String, verb: &Command) -> String {
    let own = verb.get_arguments().filter(|arg| !arg.is_global_set());
    let flags = own.filter_map(|arg| Some((arg.get_id(), arg.get_long()?)));
    flags.fold(message, |text, (field, flag)| {
        text.replace(&format!("`{field}`"), &format!("--{flag}"))
    })
}
