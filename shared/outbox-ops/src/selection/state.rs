//! A message's state, as operators select it.

use serde::{Deserialize, Serialize};

/// A message's state. `due`, `retrying` and `scheduled` are kinds of `pending`, as in
/// `outbox.backlog`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// Neither claimed nor finished.
    Pending,
    /// Pending, and ready to send.
    Due,
    /// Pending, and waiting for another attempt.
    Retrying,
    /// Pending, and scheduled for later. It has not failed.
    Scheduled,
    /// Held by a relay.
    Claimed,
    /// Accepted by its target, and marked.
    #[serde(alias = "sent")]
    Dispatched,
    /// Given up. It stays until an operator redrives or discards it.
    Dead,
}

impl State {
    /// The state's name, as users type it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Due => "due",
            Self::Retrying => "retrying",
            Self::Scheduled => "scheduled",
            Self::Claimed => "claimed",
            Self::Dispatched => "dispatched",
            Self::Dead => "dead",
        }
    }
}
