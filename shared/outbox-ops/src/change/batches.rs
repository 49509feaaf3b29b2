//! Cuts a redrive or a discard into batches. Each batch is one transaction with its own audit row,
//! so no transaction is long, and the audit is right wherever the operation stops.
//!
//! ```text
//! begin: a cutoff ──▶ next batch: find, lock nothing ──▶ its statement (run.rs): lock, recheck, change
//!                           ▲                                       │
//!                           └──────── until nothing is left ────────┘
//! ```
//!
//! Messages that arrive or die after the cutoff are left alone, so a redrive ends even if its
//! messages die again. The cutoff is that of the operator's count, or else the beginning.
//! [`Progress`] carries the beginning and the position from one step to the next, so this also holds
//! across processes.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use outbox_store::{Error, Store, TimeLimits};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use thiserror::Error as ThisError;
use uuid::Uuid;

use crate::change::dead::{SortKey, count_dead, dead_among, next_dead};
use crate::change::kind::{ChangeRequest, Takes};
use crate::change::pending::{count_unfinished, next_pending};
use crate::selection::criteria::Criteria;
use crate::selection::cutoff::{Cutoff, read_cutoff};

/// The most messages in one transaction, which is about 0.2 s of work for the server.
const BATCH_SIZE: usize = 5_000;

/// How many waiting messages one search finds. Each search reads all scheduled and retrying messages
/// without a group, so there must be few searches.
const WAITING_PER_SEARCH: usize = 50_000;

/// A step starts no further batch after this time, so that its caller can show progress.
const STEP_TIME: Duration = Duration::from_secs(2);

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
    /// committed. [`Error::OutOfTime`] means that it stopped between two batches.
    pub source: Error,
}

/// How far an operation has come. The default starts a new one. See [`Store::redrive_step`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The operation's id in `outbox.audit`.
    pub operation: Uuid,
    /// Messages changed so far.
    pub n_messages: u64,
    /// Messages that were not moved, because the new destination has their message id.
    pub(crate) n_already_there: u64,
    /// When it began, by the database's clock. It is 0 before the first step.
    pub(crate) began_us: i64,
    /// The highest id at that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_id: Option<i64>,
    /// Messages that could not be made due, because they were locked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    n_locked: Option<u64>,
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
            last_id: None,
            n_locked: None,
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
    pub(crate) fn record(&mut self, batch: IdBatch, result: BatchResult) {
        self.n_of_destination = self.n_before(&batch) + result.changed;
        self.n_messages += result.changed.unsigned_abs();
        self.n_already_there += result.already_there.unsigned_abs();
        if let Some(n_locked) = result.locked {
            *self.n_locked.get_or_insert(0) += n_locked.unsigned_abs();
        }
        self.after = batch.last;
    }

    /// The cutoff of an operation that had no count.
    fn beginning(&self) -> Cutoff {
        Cutoff::ArrivedBy { at_us: self.began_us, last_id: self.last_id.unwrap_or(i64::MAX) }
    }
}

/// What one batch's transaction did, in numbers of messages. [`Progress`] adds them up.
#[derive(Clone, Copy)]
pub(crate) struct BatchResult {
    pub(crate) changed: i64,
    pub(crate) already_there: i64,
    /// Only `send_now.sql` counts these.
    pub(crate) locked: Option<i64>,
}

impl BatchResult {
    pub(crate) fn new(changed: i64) -> Self {
        Self { changed, already_there: 0, locked: None }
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
pub(crate) struct Batches<'a> {
    pub(crate) request: &'a ChangeRequest,
    pub(crate) limits: TimeLimits,
    pub(crate) progress: Progress,
    /// Set if the caller continues with another step.
    step_until: Option<Instant>,
    /// The batches of the last search that have not been started.
    queue: VecDeque<IdBatch>,
    /// The first message after those batches.
    next_id: Option<i64>,
    /// Whether another search may find more.
    has_more: bool,
    /// Whether this call has started a batch.
    has_started_batch: bool,
}

/// What one search has found.
struct Found {
    messages: Vec<SortKey>,
    /// The message after those, if there is one.
    next_id: Option<i64>,
}

impl Found {
    /// A search fetches one message more than its limit, to learn whether any follow.
    fn up_to(limit: usize, mut messages: Vec<SortKey>) -> Self {
        let next_id = messages.get(limit).map(|next| next.id);
        messages.truncate(limit);
        Self { messages, next_id }
    }
}

impl<'a> Batches<'a> {
    /// With `step_from`, it does one step that continues from there.
    pub(crate) fn new(
        request: &'a ChangeRequest,
        limits: TimeLimits,
        step_from: Option<&Progress>,
    ) -> Self {
        Self {
            request,
            limits,
            progress: step_from.cloned().unwrap_or_default(),
            step_until: step_from.map(|_| Instant::now() + STEP_TIME),
            queue: VecDeque::new(),
            next_id: None,
            has_more: true,
            has_started_batch: false,
        }
    }

    /// The selection for the audit row of the batch that has just been started.
    pub(crate) fn for_audit(&self) -> Value {
        let next_id = self.queue.front().map(|batch| batch.ids[0]).or(self.next_id);
        self.request.for_audit(self.progress.operation, next_id)
    }

    /// Notes the beginning in the first step. Later steps keep it.
    pub(crate) async fn begin(&mut self, store: &Store) -> Result<(), Error> {
        if self.progress.began_us == 0 {
            let now = self.limits.in_time(read_cutoff(store)).await?;
            (self.progress.began_us, self.progress.last_id) = (now.at_us(), now.last_id());
        }
        Ok(())
    }

    /// The next batch; `None` if nothing is left.
    ///
    /// # Errors
    /// [`Error::OutOfTime`] if work is left, but must stop here. That has three causes: the step's
    /// normal end, the caller's time limit, and the operator's Ctrl-C. Only the last can stop a call
    /// before it has made progress.
    pub(crate) async fn next(&mut self, store: &Store) -> Result<Option<IdBatch>, Error> {
        if self.queue.is_empty() && self.has_more {
            if self.has_started_batch && self.is_step_over() {
                return Err(Error::OutOfTime);
            }
            self.fill_queue(store).await?;
        }
        let Some(batch) = self.queue.pop_front() else { return Ok(None) };

        let is_interrupted = store.is_interrupted();
        let is_late = self.limits.is_late() || self.is_step_over();
        if is_interrupted || (is_late && self.has_made_progress()) {
            return Err(Error::OutOfTime);
        }
        self.has_started_batch = true;
        Ok(Some(batch))
    }

    fn is_step_over(&self) -> bool {
        self.step_until.is_some_and(|until| Instant::now() >= until)
    }

    /// Whether the next call would get further than this one. The next step continues after a batch
    /// that changed nothing, but a new operation would repeat that batch.
    fn has_made_progress(&self) -> bool {
        self.has_started_batch && (self.step_until.is_some() || self.progress.n_messages > 0)
    }

    async fn fill_queue(&mut self, store: &Store) -> Result<(), Error> {
        let started = Instant::now();
        let Found { messages, next_id } = self.limits.in_time(self.search(store)).await?;
        // The next step repeats this search, so a slow one gets more time for its batches.
        self.step_until = self.step_until.map(|until| until + 3 * started.elapsed());
        self.next_id = next_id;
        self.has_more = next_id.is_some();
        self.queue = into_batches(messages);
        Ok(())
    }

    /// Finds the messages after the last finished batch.
    async fn search(&self, store: &Store) -> Result<Found, Error> {
        // A claimed message matches no status here: its claim may end in any of them.
        let criteria = &self.criteria();
        let after = &self.progress.after;
        if self.request.change.takes() != Takes::Dead {
            let messages = next_pending(store, criteria, after, WAITING_PER_SEARCH + 1).await?;
            return Ok(Found::up_to(WAITING_PER_SEARCH, messages));
        }

        let after = (after.destination.as_str(), after.id);
        if criteria.ids.is_some() {
            // Ids are looked up by the primary key, which doesn't give the order of a search.
            let mut messages = dead_among(store, criteria).await?;
            messages.retain(|message| (message.destination.as_str(), message.id) > after);
            return Ok(Found { messages, next_id: None });
        }
        Ok(Found::up_to(BATCH_SIZE, next_dead(store, criteria, after, BATCH_SIZE + 1).await?))
    }

    /// Counts the messages that still match after the last batch. That reads the whole selection and
    /// may time out. It then returns `None`, because the operation itself has succeeded.
    pub(crate) async fn count_skipped(&self, store: &Store) -> Option<u64> {
        // Messages that were made due still match, because their status is judged at the cutoff. So
        // their batches have counted the skipped ones.
        if let Some(n_locked) = self.progress.n_locked {
            return Some(n_locked);
        }
        let n_left = self.limits.in_time(self.count_left(store)).await.ok()?;
        Some(n_left.saturating_sub(self.progress.n_already_there))
    }

    async fn count_left(&self, store: &Store) -> Result<u64, Error> {
        let ChangeRequest { change, criteria, reach, .. } = self.request;
        let with_claimed = change.reports_claimed(criteria.status);
        let criteria = Criteria { with_claimed, ..self.criteria() };
        if change.takes() == Takes::Dead {
            let left = count_dead(store, &criteria, false).await?.by_code;
            return Ok(left.iter().map(|count| count.messages.unsigned_abs()).sum());
        }
        // A moved message still matches by its id, so the new destination is left out.
        count_unfinished(store, &criteria, reach.to.as_deref()).await
    }

    /// With the same cutoff in every step, so that all select the same messages.
    fn criteria(&self) -> Criteria {
        let criteria = &self.request.criteria;
        criteria.up_to(criteria.cutoff.unwrap_or_else(|| self.progress.beginning()))
    }
}

/// Cuts the found messages into batches, each of one destination.
fn into_batches(found: Vec<SortKey>) -> VecDeque<IdBatch> {
    let mut batches: VecDeque<IdBatch> = VecDeque::new();
    for message in found {
        let destination = message.destination.clone();
        let id = message.id;
        match batches.back_mut() {
            Some(batch) if batch.destination == destination && batch.ids.len() < BATCH_SIZE => {
                batch.ids.push(id);
                batch.last = message;
            }
            _ => batches.push_back(IdBatch { destination, ids: vec![id], last: message }),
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
        let batches = into_batches(found.chain([sort_key("orders", 3)]).collect());
        let cut: Vec<_> = batches.iter().map(|b| (b.destination.as_str(), b.ids.len())).collect();
        assert_eq!(cut, [("events", 5_000), ("events", 1), ("orders", 1)]);
        assert_eq!(batches[1].ids, [5_001]);
    }
}
