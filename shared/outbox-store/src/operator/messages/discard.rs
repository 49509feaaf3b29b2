//! Discard: deletes dead or waiting messages for good, at an operator's request.
//!
//! The search for a batch locks nothing, so both statements check each row again under its lock.

use crate::error::Error;
use crate::operator::messages::batches::{BatchResult, Batches, IdBatch};
use crate::operator::messages::change::{ChangeRequest, Takes};
use crate::statement::sql;
use crate::store::Store;

impl Store {
    pub(super) async fn discard_dead(
        &self,
        batches: &Batches<'_>,
        batch: &IdBatch,
    ) -> Result<BatchResult, Error> {
        let ChangeRequest { actor, reason, .. } = batches.request;
        // Somebody may have redriven a message since the search. If it has died again, it stays.
        let dead_until = batches.progress.began_us;
        let for_audit = batches.for_audit();
        let discard = sql!("discard.sql", batch.ids, dead_until, actor, for_audit, reason);
        Ok(BatchResult::new(self.guarded(discard).await?))
    }

    pub(super) async fn discard_waiting(
        &self,
        batches: &Batches<'_>,
        batch: &IdBatch,
    ) -> Result<BatchResult, Error> {
        let ChangeRequest { change, actor, reason, .. } = batches.request;
        let with_tried = change.takes() == Takes::Unclaimed;
        let for_audit = batches.for_audit();
        let discard = sql!("discard_pending.sql", batch.ids, with_tried, actor, for_audit, reason);
        Ok(BatchResult::new(self.guarded(discard).await?))
    }
}
