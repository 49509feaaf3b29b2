//! Discard: deletes dead or waiting messages for good, at an operator's request.
//!
//! The search for a batch locks nothing, so both statements check each row again under its lock.

pub(crate) mod save;

use outbox_store::statement::sql;
use outbox_store::{Error, Store};

use crate::change::batches::{BatchResult, Batches, IdBatch};
use crate::change::kind::{ChangeRequest, Takes};

pub(crate) async fn discard_dead(
    store: &Store,
    batches: &Batches<'_>,
    batch: &IdBatch,
) -> Result<BatchResult, Error> {
    let ChangeRequest { actor, reason, .. } = batches.request;
    // Somebody may have redriven a message since the search. If it has died again, it stays.
    let dead_until = batches.progress.began_us;
    let for_audit = batches.for_audit();
    let discard = sql!("discard/discard.sql", batch.ids, dead_until, actor, for_audit, reason);
    Ok(BatchResult::new(store.guarded(discard).await?))
}

pub(crate) async fn discard_waiting(
    store: &Store,
    batches: &Batches<'_>,
    batch: &IdBatch,
) -> Result<BatchResult, Error> {
    let ChangeRequest { change, actor, reason, .. } = batches.request;
    let with_tried = change.takes() == Takes::Unclaimed;
    let for_audit = batches.for_audit();
    let discard =
        sql!("discard/discard_pending.sql", batch.ids, with_tried, actor, for_audit, reason);
    Ok(BatchResult::new(store.guarded(discard).await?))
}
