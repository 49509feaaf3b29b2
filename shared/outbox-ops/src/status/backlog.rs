//! Exact counts of each destination's backlog.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

/// One destination's unfinished and dead messages.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Backlog {
    /// The destination's logical name.
    pub destination: String,
    /// Messages that are ready to send, even if their group's order or a pause holds them back.
    pub due: i64,
    /// Messages that failed and wait for their next attempt.
    pub retrying: i64,
    /// Messages that are scheduled for later, and have not failed.
    pub scheduled: i64,
    /// Messages that a relay holds.
    pub claimed: i64,
    /// Messages that were given up, and wait for an operator.
    pub dead: i64,
    /// How long the oldest due or claimed message has been due, in seconds; 0 if there is none.
    pub oldest_due_seconds: f64,
    /// Whether the destination is paused, or all are.
    pub paused: bool,
    /// Whether its breaker is open, so that relays only send it a trial request now and then.
    pub breaker_open: bool,
    /// Message groups that wait behind a dead message, because the destination is set to
    /// `on_dead: hold`.
    pub held_groups: i64,
    /// Messages in those groups. They also count as due, retrying or scheduled.
    pub held: i64,
}

/// Counts the backlog of every destination that has one. It reads the index entry of every
/// unfinished or dead row, so it is too slow for a relay's run.
pub async fn read_backlog(store: &Store) -> Result<Vec<Backlog>, Error> {
    store.query(sql!("backlog.sql")).await
}
