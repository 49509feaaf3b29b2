//! Redrive: makes dead messages pending again (`redrive.sql`), makes waiting ones due
//! (`send_now.sql`), or moves messages to another destination (`reroute.sql`).
//!
//! The search for a batch locks nothing, so these statements check each row again under its lock.

use std::collections::BTreeSet;

use outbox_store::statement::{Row, sql};
use outbox_store::{Error, Store, TimeLimits};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::change::Operation;
use crate::change::action::Action;
use crate::change::batches::Batches;
use crate::change::kind::{Change, Takes};
use crate::change::progress::{BatchResult, IdBatch, Progress};
use crate::failure::VerbError;
use crate::json::is_default;
use crate::pause::paused_among;

/// What a redrive did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Redriven {
    /// Messages that are pending again, are due now, or wait for another destination.
    pub redriven: u64,
    /// Messages that match but were left alone: locked, already attempted, or behind such a message
    /// in their group. `None` if they could not be counted.
    pub skipped: Option<u64>,
    /// The operation's id, as in the column `selection` of `outbox.audit`.
    pub operation: Uuid,
    /// Messages that were not moved, because the new destination already has their message id.
    #[serde(default, skip_serializing_if = "is_default")]
    pub already_there: u64,
    /// Matches that stay dead, because they have expired. `skipped` doesn't include them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expired: u64,
    /// The destinations where these messages now wait for a pause to end.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub paused_destinations: BTreeSet<String>,
    /// Set if this was a step, and work is left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(skip))]
    pub progress: Option<Progress>,
}

impl Operation {
    pub(crate) async fn redrive(
        &self,
        store: &Store,
        actor: &str,
        limits: TimeLimits,
    ) -> Result<Redriven, VerbError> {
        let mut batches = Batches::begin(self, Action::Redrive, store, actor, limits).await?;
        while let Some(batch) = batches.next().await? {
            let result = batches.in_time(redrive_batch(&batches, &batch)).await?;
            if result.changed > 0 {
                let destination = self.to.as_ref().unwrap_or(&batch.destination);
                batches.progress.waiting_at.insert(destination.clone());
            }
            batches.progress.record(batch, result);
        }
        let progress = batches.next_step();
        let n_there = batches.progress.n_already_there + batches.progress.n_there_before;
        // Unless both are counted, the reply must not say that nothing is left.
        let counts = batches.count_skipped().await.zip(batches.count_expired().await);
        let waiting_at =
            if progress.is_some() { BTreeSet::new() } else { batches.progress.waiting_at.clone() };
        let paused = Box::pin(async { Ok(paused_among(store, waiting_at).await) });
        let paused_destinations = batches.in_time(paused).await.unwrap_or_default();
        Ok(Redriven {
            redriven: batches.progress.n_messages,
            skipped: counts.map(|(n_skipped, _)| n_skipped),
            expired: counts.map_or(0, |(_, n_expired)| n_expired),
            operation: batches.progress.operation,
            // The last step reports the total.
            already_there: if progress.is_some() { 0 } else { n_there },
            paused_destinations,
            progress,
        })
    }
}

async fn redrive_batch(batches: &Batches<'_>, batch: &IdBatch) -> Result<BatchResult, Error> {
    let Batches { store, operation, change, actor, progress, .. } = batches;
    let Operation { to, new_dedup_id, .. } = operation;
    let (ids, reason) = (&batch.ids, operation.reason.trim());
    let rate = operation.rate.map(|rate| i32::try_from(rate).unwrap_or(i32::MAX));
    let mut audit = batches.for_audit();
    if let Some(rate) = rate {
        audit["rate"] = rate.into();
    }
    // After an interruption, `status` builds the command for the rest from this row.
    if *new_dedup_id && audit.get("next_id").is_some() {
        audit["new_dedup_id"] = true.into();
    }

    // The rate goes on where the destination's last batch ended.
    let (began_us, n_before) = (progress.began_us, progress.n_before(batch));
    // With `to`, it takes only the messages that were moved. The others must stay dead.
    let redrive = sql!(
        "redrive/redrive.sql",
        ids,
        began_us,
        rate,
        n_before,
        new_dedup_id,
        actor,
        audit,
        reason,
        to
    );
    // With `dead_until`, it takes dead messages instead of waiting ones.
    let dead_until = (change.takes() == Takes::Dead).then_some(began_us);
    let tried = change.takes() == Takes::Unclaimed;
    let reroute = sql!("redrive/reroute.sql", ids, to, dead_until, tried, actor, audit, reason);

    Ok(match change {
        Change::Redrive => BatchResult::new(store.guarded(redrive).await?),
        Change::SendNow => {
            let send_now = sql!("redrive/send_now.sql", ids, actor, audit, reason);
            let (n_messages, n_locked) = store.guarded(send_now).await?;
            BatchResult { locked: Some(n_locked), ..BatchResult::new(n_messages) }
        }
        // One transaction, so that no relay sends a message to its old destination, and none is left
        // dead in the new one.
        Change::Move(Takes::Dead) => {
            let [moved, redriven] = store.guarded_each([reroute, redrive]).await?;
            let already_there = moved[0].get("n_there");
            BatchResult { already_there, ..BatchResult::new(redriven[0].get("n_messages")) }
        }
        Change::Move(_) => {
            let moved: Row = store.guarded(reroute).await?;
            let already_there = moved.get("n_there");
            BatchResult { already_there, ..BatchResult::new(moved.get("n_messages")) }
        }
        Change::Discard(_) => unreachable!("a redrive deletes nothing"),
    })
}
