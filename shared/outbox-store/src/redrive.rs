//! Redrive: dead messages become pending again, or messages go to another destination, because a person says so.

use std::num::NonZeroU32;

use tokio_postgres::types::Type;

use crate::connection;
use crate::dead::Selection;
use crate::error::Error;
use crate::operation::{Batch, Done, Interrupted, Operation, Progress, Reach};
use crate::store::Store;
use crate::time_limits::TimeLimits;

/// A redrive as an operator asks for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Redrive {
    /// Which messages.
    pub selection: Selection,
    /// How many messages of each destination fall due a second; all at once if `None`.
    pub rate: Option<NonZeroU32>,
    /// Whether each message gets a fresh message id. To every consumer it is then a message never seen before, copies that
    /// went out earlier notwithstanding; the audit keeps the old and the new id.
    pub new_dedup_id: bool,
    /// Who asks.
    pub actor: String,
    /// Why; kept in `outbox.audit`.
    pub reason: String,
}

/// What [`Store::redrive_with`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rerouted {
    /// What it changed and skipped.
    pub done: Done,
    /// Messages that were not moved because the other destination already has their message id.
    pub n_already_there: u64,
}

impl Store {
    /// Makes dead messages pending again, with their attempts started anew. Identity, payload and group stay, so a consumer
    /// that has taken a copy before discards this one; but see [`Redrive::new_dedup_id`].
    ///
    /// A message that held its group is the group's head again. One whose group went on without it goes out after those
    /// that are dispatched by now; those of its group that are not wait for it, also for its time at a rate.
    /// A FIFO target discards a copy of its own accord within five minutes of the first.
    ///
    /// Messages that somebody redrives or discards at the same time are each taken by one of them.
    ///
    /// # Errors
    /// [`Interrupted`]: messages redriven by then stay so, with their rows in `outbox.audit`. The same redrive goes on with
    /// the rest, though its rate starts anew.
    ///
    /// # Cancellation
    /// A dropped future leaves the batch in hand redriven or not, and the rest dead.
    pub async fn redrive(&self, redrive: &Redrive) -> Result<Done, Interrupted> {
        self.redrive_within(redrive, TimeLimits::default()).await
    }

    /// The same within a time: no batch is begun too late, and one that is under way at the end is given up.
    ///
    /// # Errors
    /// As [`Store::redrive`], and with [`Error::OutOfTime`] or [`Error::Timeout`] if the time did not suffice.
    ///
    /// # Cancellation
    /// As [`Store::redrive`].
    pub async fn redrive_within(
        &self,
        redrive: &Redrive,
        limits: TimeLimits,
    ) -> Result<Done, Interrupted> {
        Ok(self.redrive_with(redrive, &Reach::default(), limits).await?.done)
    }

    /// The same to another destination, and for pending messages too. A message stays as it is if one with its message id was
    /// enqueued there before. Pending messages keep their times, whatever the rate, and the order of their group: one stays
    /// behind an earlier one that stays.
    ///
    /// # Errors
    /// As [`Store::redrive_within`].
    ///
    /// # Cancellation
    /// As [`Store::redrive`].
    pub async fn redrive_with(
        &self,
        redrive: &Redrive,
        reach: &Reach,
        limits: TimeLimits,
    ) -> Result<Rerouted, Interrupted> {
        let mut operation = Operation::new(&redrive.selection, reach, limits);
        let ended = self.redrive_all(redrive, &mut operation).await;
        let n_already_there = operation.progress.n_already_there;
        Ok(Rerouted { n_already_there, done: operation.outcome(ended)? })
    }

    /// Does about two seconds of [`Store::redrive_with`], at least one batch, and updates `progress`. All steps are one
    /// operation with one rate. Returns their totals.
    ///
    /// # Errors
    /// As [`Store::redrive_within`]. After [`Error::OutOfTime`], call it again with the same arguments.
    ///
    /// # Cancellation
    /// As [`Store::redrive`].
    pub async fn redrive_step(
        &self,
        redrive: &Redrive,
        reach: &Reach,
        limits: TimeLimits,
        progress: &mut Progress,
    ) -> Result<Rerouted, Interrupted> {
        let mut operation = Operation::new(&redrive.selection, reach, limits).step_from(progress);
        let ended = self.redrive_all(redrive, &mut operation).await;
        progress.clone_from(&operation.progress);
        Ok(Rerouted { n_already_there: progress.n_already_there, done: operation.outcome(ended)? })
    }

    async fn redrive_all(
        &self,
        redrive: &Redrive,
        operation: &mut Operation<'_>,
    ) -> Result<(), Error> {
        operation.begin(self).await?;
        while let Some(batch) = operation.next(self).await? {
            let (n_messages, n_already_there) =
                self.redrive_batch(redrive, operation, &batch).await?;
            operation.progress.pass(batch, n_messages);
            operation.progress.n_already_there += n_already_there.unsigned_abs();
        }
        operation.end(self).await;
        Ok(())
    }

    /// How many it took, and how many stay because they are there already. What goes elsewhere goes first, in the same
    /// transaction, and is redriven there.
    async fn redrive_batch(
        &self,
        redrive: &Redrive,
        operation: &Operation<'_>,
        batch: &Batch,
    ) -> Result<(i64, i64), Error> {
        let (reach, to) = (operation.reach, operation.reach.to.as_deref());
        let rate = redrive.rate.map(|rate| i32::try_from(rate.get()).unwrap_or(i32::MAX));
        let n_before = operation.progress.n_before(batch);
        let as_asked = operation.as_asked();
        let destination = to.unwrap_or(&batch.destination);
        let dead_until = (!reach.pending).then_some(operation.progress.began_us);
        let reroute = [
            (&batch.ids as _, Type::INT8_ARRAY),
            (&destination as _, Type::TEXT),
            (&dead_until as _, Type::INT8),
            (&reach.tried as _, Type::BOOL),
            (&redrive.actor as _, Type::TEXT),
            (&as_asked as _, Type::JSONB),
            (&redrive.reason as _, Type::TEXT),
        ];
        let params = [
            (&batch.ids as _, Type::INT8_ARRAY),
            (&operation.progress.began_us as _, Type::INT8),
            (&rate as _, Type::INT4),
            (&n_before as _, Type::INT8),
            (&redrive.new_dedup_id as _, Type::BOOL),
            (&redrive.actor as _, Type::TEXT),
            (&as_asked as _, Type::JSONB),
            (&redrive.reason as _, Type::TEXT),
            (&to as _, Type::TEXT),
        ];
        let reroute = (self.sql.reroute.as_str(), &reroute[..]);
        let revive = (self.sql.redrive.as_str(), &params[..]);
        let statements = match (reach.pending, to) {
            (true, _) => vec![reroute],
            (false, Some(_)) => vec![reroute, revive],
            (false, None) => vec![revive],
        };
        let batch = connection::guarded_all(&self.pool, &statements);
        let answers = operation.limits.in_time(batch).await?;
        let (first, last) = (&answers[0][0], &answers[answers.len() - 1][0]);
        let is_rerouted = reach.pending || to.is_some();
        let n_already_there = if is_rerouted { first.get("n_there") } else { 0 };
        Ok((last.get("n_messages"), n_already_there))
    }
}
