//! Reads the options that take an id. The parsers' own errors don't say what such an option takes.

use clap::Command;
use uuid::Uuid;

pub(super) fn with_id_parsers(verb: Command) -> Command {
    verb.mut_args(|arg| match arg.get_long() {
        Some("message-id") => arg.value_parser(message_id),
        Some("replay" | "continue" | "cancel") => arg.value_parser(replay_id),
        Some("after") => arg.value_parser(row_id),
        _ => arg,
    })
}

fn message_id(text: &str) -> Result<Uuid, &'static str> {
    text.parse().map_err(|_| match text.parse::<i64>() {
        Ok(_) => "that is a row id. Pass it without --message-id",
        Err(_) => "a message id is a UUID, such as 6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d",
    })
}

fn replay_id(text: &str) -> Result<i64, &'static str> {
    text.parse().map_err(|_| "a replay's id is a number from `outbox replay --list`")
}

fn row_id(text: &str) -> Result<i64, &'static str> {
    text.parse().map_err(|_| "an id is a number from `outbox list`. For a time, use --since")
}
