//! How far a redrive or a discard has come. It travels as JSON from one step to the next.

use std::collections::BTreeSet;

use macro_rules_attribute::derive;
use outbox_store::statement::FromRow;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::json::is_default;
use crate::selection::cutoff::Cutoff;

/// How far an operation has come. The default starts a new one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The operation's id in `outbox.audit`.
    pub operation: Uuid,
    /// Messages changed so far.
    pub n_messages: u64,
    /// Messages that were not moved, because the new destination has their message id.
    pub(super) n_already_there: u64,
    /// Messages that had the new destination before it began.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) n_there_before: u64,
    /// When it began, by the database's clock. It is 0 before the first step.
    pub(super) began_us: i64,
    /// The highest id at that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) last_id: Option<i64>,
    /// Messages that could not be made due, because they were locked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) n_locked: Option<u64>,
    /// The destinations in which a redrive has made messages wait.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) waiting_at: BTreeSet<String>,
    /// The last message of the last finished batch.
    pub(super) after: SortKey,
    /// Messages changed in the destination of `after`. Destinations are handled one after the
    /// other.
    n_of_destination: i64,
}

impl Default for Progress {
    fn default() -> Self {
        Self {
            operation: Uuid::new_v4(),
            n_messages: 0,
            n_already_there: 0,
            n_there_before: 0,
            began_us: 0,
            last_id: None,
            n_locked: None,
            waiting_at: BTreeSet::new(),
            after: SortKey::default(),
            n_of_destination: 0,
        }
    }
}

impl Progress {
    /// How many messages of the batch's destination were changed before it. A rate applies per
    /// destination.
    pub(super) fn n_before(&self, batch: &IdBatch) -> i64 {
        if self.after.destination == batch.destination { self.n_of_destination } else { 0 }
    }

    /// Moves past a finished batch.
    pub(super) fn record(&mut self, batch: IdBatch, result: BatchResult) {
        self.n_of_destination = self.n_before(&batch) + result.changed;
        self.n_messages += result.changed.unsigned_abs();
        self.n_already_there += result.already_there.unsigned_abs();
        if let Some(n_locked) = result.locked {
            *self.n_locked.get_or_insert(0) += n_locked.unsigned_abs();
        }
        self.after = batch.last;
    }

    /// The cutoff of an operation that had no count.
    pub(super) fn beginning(&self) -> Cutoff {
        Cutoff::ArrivedBy { at_us: self.began_us, last_id: self.last_id.unwrap_or(i64::MAX) }
    }
}

/// What one batch's transaction did, in numbers of messages. [`Progress`] adds them up.
#[derive(Clone, Copy)]
pub(super) struct BatchResult {
    pub(super) changed: i64,
    pub(super) already_there: i64,
    /// Only `send_now.sql` counts these.
    pub(super) locked: Option<i64>,
}

impl BatchResult {
    pub(super) fn new(changed: i64) -> Self {
        Self { changed, already_there: 0, locked: None }
    }
}

/// Messages of one destination.
#[derive(Debug, Default)]
pub(super) struct IdBatch {
    pub(super) destination: String,
    /// In ascending order.
    pub(super) ids: Vec<i64>,
    /// The message that was found last.
    pub(super) last: SortKey,
}

/// A message's position in the order in which an operation finds messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
pub(super) struct SortKey {
    pub(super) destination: String,
    /// Empty if the message has no group. Also empty for dead messages, which are found in order of
    /// id.
    pub(super) message_group: String,
    pub(super) id: i64,
}
