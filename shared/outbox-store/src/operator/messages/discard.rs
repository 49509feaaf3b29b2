//! Discard: deletes dead or pending messages for good, at an operator's request.

use crate::error::Error;
use crate::operator::messages::batches::{Batches, Done, IdBatch, Interrupted, Progress, Reach};
use crate::operator::messages::criteria::Criteria;
use crate::operator::messages::dead::Selection;
use crate::statement::sql;
use crate::store::Store;
use crate::time_limits::TimeLimits;

/// An operator's request to discard messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Discard {
    /// Which messages.
    pub selection: Selection,
    /// Who requested it.
    pub actor: String,
    /// The reason, which `outbox.audit` records.
    pub reason: String,
}

impl Store {
    /// Discards batch after batch. With `progress` it does one step from there, and updates it.
    /// `criteria` takes the place of the request's released `selection`.
    #[doc(hidden)]
    pub async fn run_discard(
        &self,
        discard: &Discard,
        criteria: &Criteria,
        reach: &Reach,
        limits: TimeLimits,
        progress: Option<&mut Progress>,
    ) -> Result<Done, Interrupted> {
        let reach = Reach { to: None, ..*reach };
        let mut batches = Batches::new(criteria, &reach, limits, progress.as_deref());
        let ended = Box::pin(self.discard_all(discard, &mut batches)).await;
        batches.outcome(ended, progress)
    }

    async fn discard_all(&self, discard: &Discard, batches: &mut Batches<'_>) -> Result<(), Error> {
        batches.begin(self).await?;
        while let Some(batch) = batches.next(self).await? {
            let n_messages = self.discard_batch(discard, batches, &batch).await?;
            batches.progress.pass(batch, n_messages);
        }
        batches.end(self).await;
        Ok(())
    }

    async fn discard_batch(
        &self,
        discard: &Discard,
        batches: &Batches<'_>,
        batch: &IdBatch,
    ) -> Result<i64, Error> {
        let for_audit = batches.for_audit();
        let Discard { actor, reason, .. } = discard;
        let statement = if batches.reach.pending {
            sql!("discard_pending.sql", batch.ids, batches.reach.tried, actor, for_audit, reason)
        } else {
            sql!("discard.sql", batch.ids, batches.progress.began_us, actor, for_audit, reason)
        };
        batches.limits.in_time(self.guarded(statement)).await
    }
}
