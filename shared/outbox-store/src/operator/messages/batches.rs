//! Cuts a redrive or a discard into batches. Each batch is one transaction with its own audit row,
//! so no transaction is long, and the audit is right wherever the operation stops.
//!
//! ```text
//! begin: the database's time ──▶ next batch: find, lock nothing ──▶ redrive.sql or discard.sql: lock, recheck, change
//!                                      ▲                                                       │
//!                                      └────────────────── until nothing is left ──────────────┘
//! ```
//!
//! Messages that die after the beginning are left alone, so a redrive ends even if its messages die
//! again. [`Progress`] carries the beginning and the position from one step to the next, so this
//! also holds across processes.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use thiserror::Error as ThisError;
use uuid::Uuid;

use crate::error::Error;
use crate::operator::messages::criteria::{Condition, Criteria};
use crate::operator::messages::dead::SortKey;
use crate::store::Store;
use crate::time_limits::TimeLimits;

/// The most messages in one transaction, which is about 0.2 s of work for the server.
const BATCH_SIZE: usize = 5_000;

/// Pending messages to find at once. Each search reads all scheduled and retrying messages without
/// a group, so it is large.
const PENDING_AT_ONCE: usize = 50_000;

/// A step starts no further search after this time, so that its caller can show progress.
const STEP: Duration = Duration::from_secs(2);

/// Extends a redrive or a discard to pending messages or another destination. The default does
/// neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Reach {
    /// Pending messages instead of dead ones: those that no relay has tried to send since they were
    /// enqueued or redriven.
    pub pending: bool,
    /// With `pending`: also those that a relay has tried, once their lease is over. Their
    /// destination may have them.
    pub tried: bool,
    /// For a redrive: the destination to move them to.
    pub to: Option<String>,
}

/// What an operation did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Done {
    /// The operation's id. Each of its rows in `outbox.audit` has it in `selection`.
    pub operation: Uuid,
    /// Messages that it changed.
    pub n_messages: u64,
    /// Messages that match but were left alone. A dead one was locked by another transaction, so a
    /// repeat takes it. A pending one may also have been attempted, or wait behind such a message
    /// in its group. `None` if they could not be counted.
    pub n_skipped: Option<u64>,
}

/// An operation that failed or ran out of time. Its finished batches stay committed, and are in the
/// audit.
#[derive(Debug, ThisError)]
#[error("{source}")]
pub struct Interrupted {
    /// The operation's id.
    pub operation: Uuid,
    /// Messages that it had changed before the failed batch.
    pub n_messages: u64,
    /// Why it stopped. After [`Error::Timeout`] or a lost connection, the last batch may have
    /// committed. [`Error::OutOfTime`] means that there was no time for another batch.
    pub source: Error,
}

/// How far an operation has come. The default starts a new one. See [`Store::redrive_step`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Progress {
    /// The operation's id in `outbox.audit`.
    pub operation: Uuid,
    /// Messages changed so far.
    pub n_messages: u64,
    pub(crate) n_already_there: u64,
    /// By the database's clock; 0 before the first step.
    pub(crate) began_us: i64,
    /// The last message of the last finished batch.
    after: SortKey,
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
            began_us: 0,
            after: SortKey::default(),
            n_of_destination: 0,
        }
    }
}

impl Progress {
    /// How many messages of the batch's destination were changed before it. A rate applies per
    /// destination.
    pub(crate) fn n_before(&self, batch: &IdBatch) -> i64 {
        if self.after.destination == batch.destination { self.n_of_destination } else { 0 }
    }

    /// Moves past a finished batch.
    pub(crate) fn pass(&mut self, batch: IdBatch, n_messages: i64) {
        self.n_of_destination = self.n_before(&batch) + n_messages;
        self.n_messages += n_messages.unsigned_abs();
        self.after = batch.last;
    }
}

/// Messages of one destination.
#[derive(Debug, Default)]
pub(crate) struct IdBatch {
    pub(crate) destination: String,
    /// In ascending order.
    pub(crate) ids: Vec<i64>,
    /// The message that was found last.
    last: SortKey,
}

/// The batches of an operation that is under way.
#[derive(Debug)]
pub(crate) struct Batches<'a> {
    criteria: &'a Criteria,
    pub(crate) reach: &'a Reach,
    pub(crate) limits: TimeLimits,
    pub(crate) progress: Progress,
    /// Set if the caller continues with another step.
    step_until: Option<Instant>,
    waiting: VecDeque<IdBatch>,
    /// The first message after those batches.
    next_id: Option<i64>,
    /// Whether another search may find more.
    has_more: bool,
    /// Whether this call has started a batch.
    has_worked: bool,
    n_skipped: Option<u64>,
}

impl<'a> Batches<'a> {
    /// With `step_from`, it does one step that continues from there.
    pub(crate) fn new(
        criteria: &'a Criteria,
        reach: &'a Reach,
        limits: TimeLimits,
        step_from: Option<&Progress>,
    ) -> Self {
        Self {
            criteria,
            reach,
            limits,
            progress: step_from.cloned().unwrap_or_default(),
            step_until: step_from.map(|_| Instant::now() + STEP),
            waiting: VecDeque::new(),
            next_id: None,
            has_more: true,
            has_worked: false,
            n_skipped: None,
        }
    }

    /// The requested selection and the operation's id, for the audit. Every batch but the last also
    /// has `next_id`, the id of a message of the next batch. `stopped_operations.sql` reads that.
    pub(crate) fn for_audit(&self) -> Value {
        let mut asked = self.criteria.for_audit();
        asked["operation"] = self.progress.operation.to_string().into();
        for (name, is_set) in [("pending", self.reach.pending), ("tried", self.reach.tried)] {
            if is_set {
                asked[name] = true.into();
            }
        }
        if let Some(to) = self.reach.to.as_deref() {
            asked["to"] = to.into();
        }
        if let Some(id) = self.waiting.front().map(|batch| batch.ids[0]).or(self.next_id) {
            asked["next_id"] = id.into();
        }
        asked
    }

    pub(crate) async fn begin(&mut self, store: &Store) -> Result<(), Error> {
        if self.progress.began_us == 0 {
            self.progress.began_us = self.limits.in_time(store.now_us()).await?;
        }
        Ok(())
    }

    /// The next batch; `None` if nothing is left.
    ///
    /// # Errors
    /// [`Error::OutOfTime`] if it is too late for another batch. That never happens before the call
    /// has made progress.
    pub(crate) async fn next(&mut self, store: &Store) -> Result<Option<IdBatch>, Error> {
        if self.waiting.is_empty() && self.has_more {
            if self.has_worked && self.step_until.is_some_and(|until| Instant::now() >= until) {
                return Err(Error::OutOfTime);
            }
            let (mut found, n_most) = self.limits.in_time(self.search(store)).await?;
            self.next_id = found.get(n_most).map(|next| next.id);
            self.has_more = self.next_id.is_some();
            found.truncate(n_most);
            self.waiting = cut(found);
        }
        // The next step continues after a batch that changed nothing. A new operation would repeat
        // it.
        let has_advanced =
            self.has_worked && (self.step_until.is_some() || self.progress.n_messages > 0);
        self.has_worked = true;
        match self.waiting.pop_front() {
            Some(_) if has_advanced && self.limits.is_late() => Err(Error::OutOfTime),
            next => Ok(next),
        }
    }

    /// Returns the next messages, and how many of them to take. It fetches one more, which shows
    /// whether any follow.
    async fn search(&self, store: &Store) -> Result<(Vec<SortKey>, usize), Error> {
        let condition = &self.condition();
        let after = &self.progress.after;
        if self.reach.pending {
            let found = store.next_pending(condition, after, PENDING_AT_ONCE + 1).await?;
            return Ok((found, PENDING_AT_ONCE));
        }
        let after = (after.destination.as_str(), after.id);
        if condition.ids.is_some() {
            let mut found = store.dead_among(condition).await?;
            found.retain(|sort_key| (sort_key.destination.as_str(), sort_key.id) > after);
            return Ok((found, usize::MAX));
        }
        Ok((store.next_dead(condition, after, BATCH_SIZE + 1).await?, BATCH_SIZE))
    }

    /// Counts the skipped messages. That reads the whole selection and may time out, which does not
    /// fail the operation.
    pub(crate) async fn end(&mut self, store: &Store) {
        let n_left = async {
            Ok(if self.reach.pending {
                let left = store.count_pending(&self.condition(), None).await?;
                let left = left.iter().filter(|of| Some(&of.destination) != self.reach.to.as_ref());
                left.map(|of| of.messages.unsigned_abs()).sum::<u64>()
            } else {
                let left = store.count_dead(&self.condition()).await?;
                left.iter().map(|of| of.messages.unsigned_abs()).sum()
            })
        };
        let n_left = self.limits.in_time(n_left).await;
        self.n_skipped =
            n_left.ok().map(|n_left| n_left.saturating_sub(self.progress.n_already_there));
    }

    /// Returns the result, and saves the position for the next step.
    pub(crate) fn outcome(
        self,
        ended: Result<(), Error>,
        next_step: Option<&mut Progress>,
    ) -> Result<Done, Interrupted> {
        let Self { progress, n_skipped, .. } = self;
        let Progress { operation, n_messages, .. } = progress;
        if let Some(next_step) = next_step {
            *next_step = progress;
        }
        match ended {
            Ok(()) => Ok(Done { operation, n_messages, n_skipped }),
            Err(source) => Err(Interrupted { operation, n_messages, source }),
        }
    }

    /// Ages count back from the operation's beginning, so all its steps select the same messages.
    fn condition(&self) -> Condition {
        let began_us = self.progress.began_us;
        if self.reach.pending {
            self.criteria.at(began_us)
        } else {
            self.criteria.dead_at(began_us)
        }
    }
}

/// Cuts the found messages into batches, each of one destination.
fn cut(found: Vec<SortKey>) -> VecDeque<IdBatch> {
    let mut batches: VecDeque<IdBatch> = VecDeque::new();
    for last in found {
        let destination = last.destination.clone();
        let id = last.id;
        match batches.back_mut() {
            Some(batch) if batch.destination == destination && batch.ids.len() < BATCH_SIZE => {
                batch.ids.push(id);
                batch.last = last;
            }
            _ => batches.push_back(IdBatch { destination, ids: vec![id], last }),
        }
    }
    for batch in &mut batches {
        batch.ids.sort_unstable();
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_holds_at_most_5000_messages_of_one_destination() {
        let sort_key = |destination: &str, id| SortKey {
            destination: destination.into(),
            id,
            ..SortKey::default()
        };
        let found = (1..=5_001).map(|id| sort_key("events", id));
        let batches = cut(found.chain([sort_key("orders", 3)]).collect());
        let cut: Vec<_> = batches.iter().map(|b| (b.destination.as_str(), b.ids.len())).collect();
        assert_eq!(cut, [("events", 5_000), ("events", 1), ("orders", 1)]);
        assert_eq!(batches[1].ids, [5_001]);
    }
}
