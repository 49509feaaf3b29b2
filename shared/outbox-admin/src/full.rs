//! The released commands and replies with the options that [`Command`] and [`Reply`] have no field
//! for.

use outbox_ops::{Migrate, is_default};
use outbox_store::{Login, PendingCount, Progress, Reach, Store, TimeLimits};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, from_str, json};

use crate::command::{Command, Reply, not_a_command, read_event};
use crate::convert::convert;
use crate::error::Error;
use crate::status::status;
use crate::via::Lookup;

/// A [`Command`] and the options that it has no field for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FullCommand {
    /// The command.
    pub command: Command,
    /// For a redrive or a discard.
    pub reach: Reach,
    /// For the doctor; overrides [`Doctor::role`](crate::Doctor::role).
    pub login: Option<Login>,
    /// Makes a redrive or a discard do one step from there. See [`FullReply::progress`].
    pub progress: Option<Progress>,
}

/// Like [`crate::Request`], for a [`FullCommand`].
#[derive(Debug)]
#[non_exhaustive]
pub struct FullRequest {
    /// The command, or why there is none.
    pub command: Result<FullCommand, Error>,
    /// The person who asks, for the audit.
    pub operator: Option<String>,
    /// Set for `migrate`. A store can't run that, so `command` is an error then.
    pub migrate: Option<Migrate>,
    /// Set for a lookup. `command` is an error then too.
    pub lookup: Option<Lookup>,
    /// Whether the answer goes into a [`crate::via::Envelope`].
    pub is_via: bool,
}

/// A [`Reply`] and the results that it has no field for; one object in JSON.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct FullReply {
    /// The reply.
    #[serde(flatten)]
    pub reply: Reply,
    /// Messages that a redrive did not move because the other destination already has their message
    /// id.
    #[serde(skip_serializing_if = "is_default")]
    pub already_there: u64,
    /// The pending messages that a dry run matched, by destination.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pending: Vec<PendingCount>,
    /// Set if a step has left work to do. Repeat the command with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
}

/// The fields of a [`FullReply`] beside its reply.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Extras {
    already_there: u64,
    pending: Vec<PendingCount>,
    progress: Option<Progress>,
}

impl<'de> Deserialize<'de> for FullRequest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (command, operator) = read_event(deserializer);
        let mut migrate = None;
        let mut lookup = None;
        let mut is_via = false;
        let command = command.and_then(|mut value| {
            is_via =
                value.as_object_mut().and_then(|object| object.remove("via")) == Some(json!(true));
            lookup = Lookup::from_json(&value)?;
            migrate = read_migrate(&value)?;
            FullCommand::from_json(value)
        });
        Ok(Self { command, operator, migrate, lookup, is_via })
    }
}

fn read_migrate(event: &Value) -> Result<Option<Migrate>, Error> {
    if event["command"] != "migrate" {
        return Ok(None);
    }
    let mut options = event.as_object().cloned().unwrap_or_default();
    options.remove("command");
    serde_json::from_value(options.into()).map_err(|problem| not_a_command(&problem))
}

impl FullCommand {
    /// A command with that reach.
    pub fn new(command: Command, reach: Reach) -> Self {
        Self { command, reach, login: None, progress: None }
    }

    /// Reads a command.
    pub fn from_json(mut value: Value) -> Result<Self, Error> {
        let names: &[&str] = match value["command"].as_str() {
            // Once it is read, an empty list looks like no list, and the other filters would select
            // everything.
            Some("redrive" | "discard") if value["ids"] == json!([]) && value["all"] != true => {
                let advice =
                    "name at least one, for example [7], or leave ids out to select by filter";
                return Err(Error::Usage(format!("ids is empty: {advice}")));
            }
            Some("redrive" | "discard") => &["pending", "tried", "to", "progress"],
            Some("doctor") => &["as"],
            _ => &[],
        };
        let options: Value =
            names.iter().filter_map(|name| value.as_object_mut()?.remove_entry(*name)).collect();
        Ok(Self {
            command: Command::from_json(value)?,
            reach: Reach::deserialize(&options).map_err(|problem| not_a_command(&problem))?,
            login: Option::deserialize(&options["as"])
                .map_err(|problem| not_a_command(&problem))?,
            progress: Option::deserialize(&options["progress"])
                .map_err(|problem| not_a_command(&problem))?,
        })
    }

    /// The JSON that [`FullCommand::from_json`] reads.
    pub fn to_json(&self) -> Value {
        let Self { command, reach, login, progress } = self;
        let mut value = json!(command);
        for (name, option) in [
            ("pending", json!(reach.pending)),
            ("tried", json!(reach.tried)),
            ("to", json!(reach.to)),
            ("as", json!(login)),
            ("progress", json!(progress)),
        ] {
            if !matches!(option, Value::Null | Value::Bool(false)) {
                value[name] = option;
            }
        }
        value
    }

    /// Reads the reply to this command. Fields that JSON leaves out get their defaults.
    ///
    /// # Errors
    /// If the text is not such a reply.
    pub fn read_reply(&self, text: &str) -> serde_json::Result<FullReply> {
        let reply = match &self.command {
            Command::Status(_) => Reply::Status(from_str(text)?),
            Command::Doctor(_) => Reply::Diagnosis(from_str(text)?),
            Command::List(_) => Reply::Page(from_str(text)?),
            Command::Show(_) => Reply::Shown(from_str(text)?),
            Command::Redrive(operation) | Command::Discard(operation) if operation.dry_run => {
                Reply::Preview(from_str(text)?)
            }
            Command::Redrive(_) => Reply::Redriven(from_str(text)?),
            Command::Discard(_) => Reply::Discarded(from_str(text)?),
            Command::Pause(_) => Reply::Paused(from_str(text)?),
            Command::Resume(_) => Reply::Resumed(from_str(text)?),
        };
        let Extras { already_there, pending, progress } = from_str(text)?;
        Ok(FullReply { reply, already_there, pending, progress })
    }

    /// Carries it out; see [`crate::execute`].
    pub async fn execute(
        &self,
        store: &Store,
        actor: &str,
        limits: TimeLimits,
    ) -> Result<FullReply, Error> {
        let mut applicable = Self::new(self.command.clone(), Reach::default());
        match self.command {
            // This call keeps the fields that JSON leaves out.
            Command::Status(options) => {
                let reply = Reply::Status(status(store, options).await?.into());
                return Ok(FullReply {
                    reply,
                    already_there: 0,
                    pending: Vec::new(),
                    progress: None,
                });
            }
            Command::Doctor(_) => applicable.login = self.login,
            Command::Redrive(_) | Command::Discard(_) => {
                applicable.reach = self.reach.clone();
                applicable.progress.clone_from(&self.progress);
            }
            _ => {}
        }

        let request: outbox_ops::Request = convert(&applicable.to_json());
        let reply = Box::pin(request.run(store, actor, limits)).await.map_err(Error::of)?;
        Ok(self.read_reply(reply.json()).expect("the reply has the released JSON"))
    }
}

/// Runs a command. `actor` is who asks, for the audit. A redrive or a discard stops at the limits,
/// and each other statement has a time limit of its own.
///
/// # Errors
/// [`Error::Usage`] if the command makes no sense, [`Error::Store`] if the database fails.
/// [`Error::Interrupted`] says how much of a redrive or a discard was done.
pub async fn execute(
    store: &Store,
    command: &Command,
    actor: &str,
    limits: TimeLimits,
) -> Result<Reply, Error> {
    let command = FullCommand::new(command.clone(), Reach::default());
    Ok(command.execute(store, actor, limits).await?.reply)
}
