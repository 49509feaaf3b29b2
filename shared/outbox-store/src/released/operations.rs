//! The released ways to call a redrive or a discard. Each fills in some arguments of the one method that does the work.

#[cfg(doc)]
use crate::error::Error;
use crate::operator::messages::batches::{Done, Interrupted, Progress, Reach};
use crate::operator::messages::discard::Discard;
use crate::operator::messages::redrive::{Redrive, Rerouted};
use crate::store::Store;
use crate::time_limits::TimeLimits;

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
        self.run_redrive(redrive, reach, limits, None).await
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
        self.run_redrive(redrive, reach, limits, Some(progress)).await
    }

    /// Deletes messages for good; nothing but their message ids is kept, in `outbox.audit`. A group that one of them
    /// held goes on.
    ///
    /// Messages that somebody redrives or discards at the same time are each taken by one of them.
    ///
    /// # Errors
    /// [`Interrupted`]: messages discarded by then are gone, with their rows in `outbox.audit`. The same discard goes on with
    /// the rest.
    ///
    /// # Cancellation
    /// A dropped future leaves the batch in hand discarded or not, and the rest dead.
    pub async fn discard(&self, discard: &Discard) -> Result<Done, Interrupted> {
        self.discard_within(discard, TimeLimits::default()).await
    }

    /// The same within a time: no batch is begun too late, and one that is under way at the end is given up.
    ///
    /// # Errors
    /// As [`Store::discard`], and with [`Error::OutOfTime`] or [`Error::Timeout`] if the time did not suffice.
    ///
    /// # Cancellation
    /// As [`Store::discard`].
    pub async fn discard_within(
        &self,
        discard: &Discard,
        limits: TimeLimits,
    ) -> Result<Done, Interrupted> {
        self.discard_with(discard, &Reach::default(), limits).await
    }

    /// The same, for pending messages too. [`Reach::to`] is ignored.
    ///
    /// # Errors
    /// As [`Store::discard_within`].
    ///
    /// # Cancellation
    /// As [`Store::discard`].
    pub async fn discard_with(
        &self,
        discard: &Discard,
        reach: &Reach,
        limits: TimeLimits,
    ) -> Result<Done, Interrupted> {
        self.run_discard(discard, reach, limits, None).await
    }

    /// Does one step of [`Store::discard_with`], like [`Store::redrive_step`].
    ///
    /// # Errors
    /// As [`Store::redrive_step`].
    ///
    /// # Cancellation
    /// As [`Store::discard`].
    pub async fn discard_step(
        &self,
        discard: &Discard,
        reach: &Reach,
        limits: TimeLimits,
        progress: &mut Progress,
    ) -> Result<Done, Interrupted> {
        self.run_discard(discard, reach, limits, Some(progress)).await
    }
}
