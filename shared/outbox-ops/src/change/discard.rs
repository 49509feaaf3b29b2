//! Discard: deletes dead or waiting messages for good, at an operator's request.
//!
//! The search for a batch locks nothing, so both statements check each row again under its lock.

pub(crate) mod save;

use outbox_store::statement::sql;
use outbox_store::{Error, Store, TimeLimits};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::change::Operation;
use crate::change::action::Action;
use crate::change::batches::Batches;
use crate::change::kind::Takes;
use crate::change::progress::{BatchResult, IdBatch, Progress};
use crate::failure::VerbError;

/// What a discard did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Discarded {
    /// Messages that are gone.
    pub discarded: u64,
    /// Messages that match but were left alone, as in a redrive. `None` if they could not be
    /// counted.
    pub skipped: Option<u64>,
    /// The operation's id, as in the column `selection` of `outbox.audit`.
    pub operation: Uuid,
    /// Set if this was a step, and work is left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(skip))]
    pub progress: Option<Progress>,
}

impl Operation {
    pub(crate) async fn discard(
        &self,
        store: &Store,
        actor: &str,
        limits: TimeLimits,
    ) -> Result<Discarded, VerbError> {
        let mut batches = Batches::begin(self, Action::Discard, store, actor, limits).await?;
        while let Some(batch) = batches.next().await? {
            let result = batches.in_time(discard_batch(&batches, &batch)).await?;
            batches.progress.record(batch, result);
        }
        Ok(Discarded {
            discarded: batches.progress.n_messages,
            skipped: batches.count_skipped().await,
            operation: batches.progress.operation,
            progress: batches.next_step(),
        })
    }
}

async fn discard_batch(batches: &Batches<'_>, batch: &IdBatch) -> Result<BatchResult, Error> {
    let Batches { store, operation, change, actor, progress, .. } = batches;
    let (ids, audit, reason) = (&batch.ids, batches.for_audit(), operation.reason.trim());
    // Somebody may have redriven a message since the search. If it has died again, it stays.
    let dead = sql!("discard/discard.sql", ids, progress.began_us, actor, audit, reason);
    let tried = change.takes() == Takes::Unclaimed;
    let waiting = sql!("discard/discard_pending.sql", ids, tried, actor, audit, reason);
    let discard = if change.takes() == Takes::Dead { dead } else { waiting };
    Ok(BatchResult::new(store.guarded(discard).await?))
}
