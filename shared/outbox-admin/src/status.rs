//! The released status.

use outbox_ops::{StatusOptions, advice_for_any, unknown_destination};
use outbox_store::{
    ActivePause, DatabaseStatus, DeadCount, DestinationStatus, LastRuns, OpenBreaker, Store,
};
use serde::ser::{SerializeMap, Serializer};
use serde::{Deserialize, Serialize};

use crate::convert::{FixedText, convert, fixed_text};
use crate::error::Error;

/// What an operator sees on one screen.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Status {
    /// Whether there are no problems.
    pub healthy: bool,
    /// What needs a person, each with a sentence and the next step.
    pub problems: Vec<Problem>,
    /// What is worth knowing, and no problem.
    pub notes: Vec<Problem>,
    /// Messages that are ready to send, even if their group's order or a pause holds them back.
    pub due: i64,
    /// Messages that failed and wait for their next attempt.
    pub retrying: i64,
    /// Messages that wait for their time, and have not failed.
    pub scheduled: i64,
    /// Messages that a relay holds.
    pub claimed: i64,
    /// Messages that wait for a person.
    pub dead: i64,
    /// How long the oldest due message has been due, in seconds.
    pub oldest_due_seconds: f64,
    /// Message groups that wait behind a dead message.
    pub held_groups: i64,
    /// Messages in those groups. They also count as due, retrying or scheduled.
    pub held: i64,
    /// The dead ones by destination and code.
    pub dead_letters: Vec<DeadCount>,
    /// What all this was taken from.
    #[serde(flatten)]
    pub facts: Facts,
}

/// What was found, by the database's clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Facts {
    /// The destinations that have unfinished or dead messages, by name.
    pub destinations: Vec<DestinationStatus>,
    /// The pauses, including those of destinations without messages. `*` pauses all.
    pub pauses: Vec<ActivePause>,
    /// The open circuit breakers.
    pub breakers: Vec<OpenBreaker>,
    /// The latest run of the relay and of the purge.
    pub last_runs: LastRuns,
    /// The state of the database.
    pub database: DatabaseStatus,
}

/// A problem, or a note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The kind of problem, as a label of few values.
    #[serde(deserialize_with = "fixed_text")]
    pub code: FixedText,
    /// One sentence.
    pub text: String,
    /// What to do next: a command, of a shell or of SQL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Gathers the facts and judges them. It does a limited amount of work however long the backlog is.
pub async fn status(store: &Store, options: StatusOptions) -> Result<Status, Error> {
    let store = &store.with_server_timeouts();
    let current = outbox_ops::status(store, options).await.map_err(Error::of)?;
    let mut status: Status = convert(&current);
    // They have fields that JSON leaves out.
    status.facts.destinations = current.destinations.into_iter().map(|row| row.counts).collect();
    Ok(status)
}

impl Problem {
    /// `next` with placeholders for destination and group, so that similar problems can share one
    /// piece of advice.
    pub fn next_of_any(&self) -> Option<String> {
        self.next.as_deref().map(advice_for_any)
    }
}

impl Serialize for Status {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let destinations =
            self.facts.destinations.iter().map(|counts| outbox_ops::DestinationRow {
                counts: counts.clone(),
                is_unknown: self.problems.contains(&convert(&unknown_destination(counts))),
            });

        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("healthy", &self.healthy)?;
        map.serialize_entry("problems", &self.problems)?;
        map.serialize_entry("notes", &self.notes)?;
        map.serialize_entry("due", &self.due)?;
        map.serialize_entry("retrying", &self.retrying)?;
        map.serialize_entry("scheduled", &self.scheduled)?;
        map.serialize_entry("claimed", &self.claimed)?;
        map.serialize_entry("dead", &self.dead)?;
        map.serialize_entry("oldest_due_seconds", &self.oldest_due_seconds)?;
        map.serialize_entry("held_groups", &self.held_groups)?;
        map.serialize_entry("held", &self.held)?;
        map.serialize_entry("dead_letters", &self.dead_letters)?;
        map.serialize_entry("destinations", &destinations.collect::<Vec<_>>())?;
        map.serialize_entry("pauses", &self.facts.pauses)?;
        map.serialize_entry("breakers", &self.facts.breakers)?;
        map.serialize_entry("last_runs", &self.facts.last_runs)?;
        map.serialize_entry("database", &self.facts.database)?;
        map.end()
    }
}
