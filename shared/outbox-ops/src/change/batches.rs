//! Cuts a redrive or a discard into batches. Each batch is one transaction with its own audit row,
//! so no transaction is long, and the audit is right wherever the operation stops.
//!
//! ```text
//! begin: a cutoff ──▶ next batch: find, lock nothing ──▶ the verb's statement: lock, recheck, change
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

use outbox_store::statement::sql;
use outbox_store::{Error, Store, TimeLimits};
use serde_json::Value;

use crate::change::Operation;
use crate::change::action::Action;
use crate::change::count::{count_already_there, count_expired, count_matches};
use crate::change::kind::{Change, Takes};
use crate::change::progress::{IdBatch, Progress, SortKey};
use crate::failure::VerbError;
use crate::selection::criteria::{Criteria, select};
use crate::selection::cutoff::read_cutoff;

/// The most messages in one transaction, which is about 0.2 s of work for the server.
const BATCH_SIZE: usize = 5_000;

/// How many waiting messages one search finds. Each search reads all scheduled and retrying messages
/// without a group, so there must be few searches.
const WAITING_PER_SEARCH: usize = 50_000;

/// A step starts no further batch after this time, so that its caller can show progress.
const STEP_TIME: Duration = Duration::from_secs(2);

/// The batches of an operation that is under way. If two operations select the same message at
/// once, only one of them gets it.
pub(super) struct Batches<'a> {
    pub(super) store: &'a Store,
    pub(super) operation: &'a Operation,
    pub(super) change: Change,
    pub(super) actor: &'a str,
    pub(super) progress: Progress,
    action: Action,
    limits: TimeLimits,
    /// With the same cutoff in every step, so that all select the same messages.
    criteria: Criteria,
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
    /// Whether this step has ended with work left.
    needs_another_step: bool,
}

impl<'a> Batches<'a> {
    /// Checks the operation, and notes its beginning unless an earlier step has done so.
    pub(super) async fn begin(
        operation: &'a Operation,
        action: Action,
        store: &'a Store,
        actor: &'a str,
        limits: TimeLimits,
    ) -> Result<Self, VerbError> {
        operation.check(action)?;
        store.check_version().await?;
        operation.selection.check_now(store).await?;

        let step_until = operation.progress.as_ref().map(|_| Instant::now() + STEP_TIME);
        let mut progress = operation.progress.clone().unwrap_or_default();
        let is_first_step = progress.began_us == 0;
        if is_first_step {
            let now = limits.in_time(read_cutoff(store)).await?;
            (progress.began_us, progress.last_id) = (now.at_us(), now.last_id());
        }
        let cutoff = operation.counted.unwrap_or_else(|| progress.beginning());
        let (change, criteria) =
            (operation.change(action), operation.criteria_for(action).up_to(cutoff));
        if is_first_step {
            // Later, the moved messages can't be told from these.
            progress.n_there_before =
                Box::pin(count_already_there(store, &criteria, change)).await?;
        }
        Ok(Self {
            store,
            operation,
            change,
            actor,
            progress,
            action,
            limits,
            criteria,
            step_until,
            queue: VecDeque::new(),
            next_id: None,
            has_more: true,
            has_started_batch: false,
            needs_another_step: false,
        })
    }

    /// The next batch, or `None` at the end of the operation or of this step.
    pub(super) async fn next(&mut self) -> Result<Option<IdBatch>, VerbError> {
        match self.find_next().await {
            // A step that stops between two batches has not failed.
            Err(Error::OutOfTime) if self.step_until.is_some() => {
                self.needs_another_step = true;
                Ok(None)
            }
            found => found.map_err(|error| self.failure(error)),
        }
    }

    /// Runs a batch's statement within the time limit.
    pub(super) async fn in_time<T>(
        &self,
        statement: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, VerbError> {
        self.limits.in_time(statement).await.map_err(|error| self.failure(error))
    }

    /// The selection for the audit row of the batch that has just been started.
    pub(super) fn for_audit(&self) -> Value {
        let next_id = self.queue.front().map(|batch| batch.ids[0]).or(self.next_id);
        self.operation.for_audit(self.progress.operation, next_id)
    }

    /// Where the next step continues, if work is left.
    pub(super) fn next_step(&self) -> Option<Progress> {
        self.needs_another_step.then(|| self.progress.clone())
    }

    fn failure(&self, error: Error) -> VerbError {
        match self.progress {
            Progress { n_messages: 0, .. } => VerbError::Store(error),
            Progress { operation, n_messages, .. } => {
                VerbError::Interrupted { action: self.action, operation, n_messages, error }
            }
        }
    }

    /// # Errors
    /// [`Error::OutOfTime`] if work is left, but must stop here. That has three causes: the step's
    /// normal end, the caller's time limit, and the operator's Ctrl-C. Only the last can stop a call
    /// before it has made progress.
    async fn find_next(&mut self) -> Result<Option<IdBatch>, Error> {
        if self.queue.is_empty() && self.has_more {
            if self.has_started_batch && self.is_step_over() {
                return Err(Error::OutOfTime);
            }
            self.fill_queue().await?;
        }
        let Some(batch) = self.queue.pop_front() else { return Ok(None) };

        let is_interrupted = self.store.is_interrupted();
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

    async fn fill_queue(&mut self) -> Result<(), Error> {
        let started = Instant::now();
        let (mut found, limit) = self.limits.in_time(self.search()).await?;
        // The next step repeats this search, so a slow one gets more time for its batches.
        self.step_until = self.step_until.map(|until| until + 3 * started.elapsed());
        self.next_id = found.get(limit).map(|next| next.id);
        self.has_more = self.next_id.is_some();
        found.truncate(limit);
        self.queue = into_batches(found);
        Ok(())
    }

    /// Finds the messages after the last finished batch, and returns how many of them to take. It
    /// fetches one more than that, to learn whether any follow.
    async fn search(&self) -> Result<(Vec<SortKey>, usize), Error> {
        // A claimed message matches no status here: its claim may end in any of them.
        let Self { store, criteria, .. } = self;
        let SortKey { destination, message_group, id } = &self.progress.after;
        let is_dead = self.change.takes() == Takes::Dead;
        let limit = if is_dead { BATCH_SIZE } else { WAITING_PER_SEARCH };
        let n_rows = i64::try_from(limit + 1).unwrap_or(i64::MAX);
        if !is_dead {
            let next = sql!("batches/next_pending.sql", destination, message_group, id, n_rows);
            return Ok((select(store, criteria, next).await?, limit));
        }

        let sort_keys = |found: Vec<(String, i64)>| {
            let key = |(destination, id)| SortKey { destination, id, ..SortKey::default() };
            found.into_iter().map(key).collect()
        };
        if criteria.selection.row_ids.is_none() {
            let next = sql!("batches/next_dead.sql", destination, id, n_rows);
            return Ok((sort_keys(select(store, criteria, next).await?), limit));
        }
        // Ids are looked up by the primary key, which doesn't give the order of a search.
        let mut found: Vec<(String, i64)> =
            select(store, criteria, sql!("batches/dead_among.sql")).await?;
        found.retain(|it| (&it.0, &it.1) > (destination, id));
        found.sort_unstable();
        Ok((sort_keys(found), usize::MAX))
    }

    /// Counts the messages that still match after the last batch. That reads the whole selection and
    /// may time out. It then returns `None`, because the operation itself has succeeded. So does every
    /// step but the last.
    pub(super) async fn count_skipped(&self) -> Option<u64> {
        if self.needs_another_step {
            return None;
        }
        // Messages that were made due still match, because their status is judged at the cutoff. So
        // their batches have counted the skipped ones.
        if let Some(n_locked) = self.progress.n_locked {
            return Some(n_locked);
        }
        let n_left = self.limits.in_time(self.count_left()).await.ok()?;
        Some(n_left.saturating_sub(self.progress.n_already_there))
    }

    /// Counts the expired matches that a redrive has left out. Like [`Self::count_skipped`], it may
    /// return `None`.
    pub(super) async fn count_expired(&self) -> Option<u64> {
        if self.needs_another_step {
            return None;
        }
        self.limits.in_time(Box::pin(count_expired(self.store, &self.criteria))).await.ok()
    }

    async fn count_left(&self) -> Result<u64, Error> {
        let with_claimed = self.change.reports_claimed(self.operation.selection.status);
        let criteria = Criteria { with_claimed, ..self.criteria.clone() };
        count_matches(self.store, &criteria, self.change).await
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
