//! The released commands and replies, and how they are read.

use std::fmt;

use outbox_ops::{Diagnosis, EXAMPLES, StatusOptions, operator_name};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::doctor::Doctor;
use crate::error::Error;
use crate::options::{List, Operation, Pause, Resume, Show};
use crate::replies::{Discarded, Page, Paused, Preview, Redriven, Resumed, Shown};
use crate::status::Status;

/// What an operator asks for; in JSON an object with the verb as its `command`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    /// The backlog, the latest runs, and whether an operator must act.
    Status(StatusOptions),
    /// Whether the database and the login are as they should be.
    Doctor(Doctor),
    /// The messages that match, a page at a time.
    List(Box<List>),
    /// All about one message.
    Show(Show),
    /// Make dead messages pending again.
    Redrive(Operation),
    /// Delete dead messages for good.
    Discard(Operation),
    /// Leave a destination, or all, out of all claims.
    Pause(Pause),
    /// Resume a destination, or a message group that a dead message holds.
    Resume(Resume),
}

/// A function's event: a command, or why it is none.
///
/// Reading never fails, even for an empty text. Otherwise Lambda's runtime would answer, and not
/// list the commands.
#[derive(Debug)]
pub struct Request {
    /// The command, or why there is none.
    pub command: Result<Command, Error>,
    /// The person who asks, if the field `operator` says so; for the audit.
    pub operator: Option<String>,
}

/// Verbs of the command line that are no [`Command`]. `FullRequest` reads `migrate`.
const ONLY_TYPED: [&str; 5] = ["tail", "migrate", "enqueue", "relay", "bench"];

/// A command's result. In JSON it is that verb's object.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Reply {
    /// Of [`Command::Status`].
    Status(Box<Status>),
    /// Of [`Command::Doctor`].
    Diagnosis(Diagnosis),
    /// Of [`Command::List`].
    Page(Page),
    /// Of [`Command::Show`].
    Shown(Box<Shown>),
    /// Of [`Command::Redrive`].
    Redriven(Redriven),
    /// Of [`Command::Discard`].
    Discarded(Discarded),
    /// Of either, as a dry run.
    Preview(Preview),
    /// Of [`Command::Pause`].
    Paused(Paused),
    /// Of [`Command::Resume`].
    Resumed(Resumed),
}

impl Command {
    /// Reads a command. [`FullCommand::from_json`](crate::FullCommand::from_json) accepts more
    /// options.
    ///
    /// # Errors
    /// [`Error::Usage`] says what is wrong and shows every command there is.
    pub fn from_json(value: Value) -> Result<Self, Error> {
        if let Some(verb) = value["command"].as_str().filter(|verb| ONLY_TYPED.contains(verb)) {
            let instead = if verb == "tail" { "; use list instead" } else { "" };
            return Err(Error::Usage(format!(
                "{verb} needs the program outbox on the command line{instead}"
            )));
        }
        serde_json::from_value(value).map_err(|problem| not_a_command(&problem))
    }
}

impl Reply {
    /// Whether the command may have made messages ready to send. A discard can, by freeing their
    /// group.
    pub fn needs_wake(&self) -> bool {
        matches!(
            self,
            Self::Redriven(Redriven { redriven: 1.., .. })
                | Self::Discarded(Discarded { discarded: 1.., .. })
                | Self::Resumed(Resumed { resumed: true, .. })
        )
    }
}

impl<'de> Deserialize<'de> for Request {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (command, operator) = read_event(deserializer);
        Ok(Self { command: command.and_then(Command::from_json), operator })
    }
}

/// Splits an event into its command and its operator.
pub(crate) fn read_event<'de>(
    deserializer: impl Deserializer<'de>,
) -> (Result<Value, Error>, Option<String>) {
    let mut event = match Value::deserialize(deserializer) {
        Ok(event) => event,
        Err(problem) => return (Err(not_a_command(&problem)), None),
    };
    let operator = event.as_object_mut().and_then(|object| object.remove("operator"));
    let operator = operator.map(|name| match name {
        Value::String(name) => operator_name(&name),
        other => Err(format!(
            "the operator {other} is not allowed; allowed: 1 to 128 characters, for example \"ada\""
        )),
    });
    match operator.transpose() {
        Ok(operator) => (Ok(event), operator),
        Err(problem) => (Err(Error::Usage(problem)), None),
    }
}

pub(crate) fn not_a_command(problem: &dyn fmt::Display) -> Error {
    Error::Usage(format!("not a command: {problem}; allowed: {}", EXAMPLES.join(" or ")))
}
