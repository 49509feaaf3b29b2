//! The released ways to call a redrive or a discard. Each fills in some arguments of the one method
//! that does the work.

#[cfg(doc)]
use crate::error::Error;
use crate::operator::messages::batches::{Done, Interrupted, Progress};
use crate::operator::messages::change::{Change, ChangeRequest, Reach};
use crate::operator::messages::discard::Discard;
use crate::operator::messages::redrive::{Redrive, Rerouted};
use crate::store::Store;
use crate::time_limits::TimeLimits;

impl Store {
    /// Makes dead messages pending again, and resets their attempts. They keep their message id,
    /// payload and group, so a consumer that already has a copy drops this one. To avoid that, see
    /// [`Redrive::new_dedup_id`].
    ///
    /// A message that held its group becomes the group's first again. If the group went on without
    /// it, it arrives after the messages that were sent meanwhile. The group's unsent messages wait
    /// for it, even if a rate delays it. A FIFO target drops a duplicate within five minutes of the
    /// first copy.
    ///
    /// If two operations select the same message at once, only one of them gets it.
    ///
    /// # Errors
    /// [`Interrupted`]. The finished batches stay redriven, and have their rows in `outbox.audit`.
    /// Repeat the redrive for the rest. Its rate then starts again.
    ///
    /// # Cancellation
    /// If the future is dropped, the current batch may or may not be redriven. The rest stays dead.
    pub async fn redrive(&self, redrive: &Redrive) -> Result<Done, Interrupted> {
        self.redrive_within(redrive, TimeLimits::default()).await
    }

    /// [`Store::redrive`] with time limits. It starts no batch too late, and abandons one that is
    /// still running at the end.
    ///
    /// # Errors
    /// As [`Store::redrive`], and with [`Error::OutOfTime`] or [`Error::Timeout`] if the time did
    /// not suffice.
    pub async fn redrive_within(
        &self,
        redrive: &Redrive,
        limits: TimeLimits,
    ) -> Result<Done, Interrupted> {
        Ok(self.redrive_with(redrive, &Reach::default(), limits).await?.done)
    }

    /// Like [`Store::redrive_within`], but it can also select pending messages, and move messages
    /// to another destination. A message is not moved if that destination already has its message
    /// id. Pending messages keep their times, whatever the rate. They also keep their group's
    /// order: if one is not moved, neither are those behind it.
    pub async fn redrive_with(
        &self,
        redrive: &Redrive,
        reach: &Reach,
        limits: TimeLimits,
    ) -> Result<Rerouted, Interrupted> {
        self.run_change(&redrive_request(redrive, reach), limits, None).await
    }

    /// Does about two seconds of [`Store::redrive_with`], at least one batch, and updates
    /// `progress`. All steps are one operation with one rate. Returns their totals.
    ///
    /// # Errors
    /// As [`Store::redrive_within`]. After [`Error::OutOfTime`], call it again with the same
    /// arguments.
    pub async fn redrive_step(
        &self,
        redrive: &Redrive,
        reach: &Reach,
        limits: TimeLimits,
        progress: &mut Progress,
    ) -> Result<Rerouted, Interrupted> {
        self.run_change(&redrive_request(redrive, reach), limits, Some(progress)).await
    }

    /// Deletes messages for good. Only their message ids are kept, in `outbox.audit`. A group that
    /// one of them held resumes.
    ///
    /// If two operations select the same message at once, only one of them gets it.
    ///
    /// # Errors
    /// [`Interrupted`]. The finished batches stay deleted, and have their rows in `outbox.audit`.
    /// Repeat the discard for the rest.
    ///
    /// # Cancellation
    /// If the future is dropped, the current batch may or may not be deleted. The rest stays dead.
    pub async fn discard(&self, discard: &Discard) -> Result<Done, Interrupted> {
        self.discard_within(discard, TimeLimits::default()).await
    }

    /// [`Store::discard`] with time limits, which work as in [`Store::redrive_within`].
    pub async fn discard_within(
        &self,
        discard: &Discard,
        limits: TimeLimits,
    ) -> Result<Done, Interrupted> {
        self.discard_with(discard, &Reach::default(), limits).await
    }

    /// Like [`Store::discard_within`], for pending messages too. [`Reach::to`] is ignored.
    pub async fn discard_with(
        &self,
        discard: &Discard,
        reach: &Reach,
        limits: TimeLimits,
    ) -> Result<Done, Interrupted> {
        Ok(self.run_change(&discard_request(discard, reach), limits, None).await?.done)
    }

    /// Does one step of [`Store::discard_with`], like [`Store::redrive_step`].
    pub async fn discard_step(
        &self,
        discard: &Discard,
        reach: &Reach,
        limits: TimeLimits,
        progress: &mut Progress,
    ) -> Result<Done, Interrupted> {
        Ok(self.run_change(&discard_request(discard, reach), limits, Some(progress)).await?.done)
    }
}

fn redrive_request(redrive: &Redrive, reach: &Reach) -> ChangeRequest {
    let Redrive { selection, rate, new_dedup_id, actor, reason } = redrive.clone();
    ChangeRequest {
        // A `Selection` has no status.
        change: Change::for_redrive(reach, None),
        criteria: (&selection).into(),
        reach: reach.clone(),
        rate,
        new_dedup_id,
        actor,
        reason,
    }
}

fn discard_request(discard: &Discard, reach: &Reach) -> ChangeRequest {
    let Discard { selection, actor, reason } = discard.clone();
    ChangeRequest {
        change: Change::Discard(reach.into()),
        criteria: (&selection).into(),
        reach: Reach { to: None, ..*reach },
        rate: None,
        new_dedup_id: false,
        actor,
        reason,
    }
}
