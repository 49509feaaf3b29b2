//! Redrive: makes dead messages pending again (`redrive.sql`), makes waiting ones due
//! (`send_now.sql`), or moves messages to another destination (`reroute.sql`).
//!
//! The search for a batch locks nothing, so these statements check each row again under its lock.

use outbox_store::statement::{Param, Row, params, sql};
use outbox_store::{Error, Store};
use serde_json::Value;

use crate::change::batches::{BatchResult, Batches, Done, IdBatch};
use crate::change::kind::{ChangeRequest, Takes};

/// What [`Store::run_change`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rerouted {
    /// What it changed and skipped.
    pub done: Done,
    /// Messages that were not moved because the other destination already has their message id.
    pub n_already_there: u64,
}

pub(crate) async fn redrive_dead(
    store: &Store,
    batches: &Batches<'_>,
    batch: &IdBatch,
) -> Result<BatchResult, Error> {
    let values = RedriveValues::new(batches, batch);
    Ok(BatchResult::new(store.guarded((REDRIVE, &values.for_redrive())).await?))
}

/// Moves and redrives in one transaction, so that no relay sends a message to its old
/// destination, and none is left dead in the new one.
pub(crate) async fn move_dead(
    store: &Store,
    batches: &Batches<'_>,
    batch: &IdBatch,
) -> Result<BatchResult, Error> {
    let values = RedriveValues::new(batches, batch);
    let (for_reroute, for_redrive) = (values.for_reroute(), values.for_redrive());
    let [moved, redriven] =
        store.guarded_each([(REROUTE, &for_reroute), (REDRIVE, &for_redrive)]).await?;
    Ok(BatchResult {
        already_there: moved[0].get("n_there"),
        ..BatchResult::new(redriven[0].get("n_messages"))
    })
}

pub(crate) async fn move_waiting(
    store: &Store,
    batches: &Batches<'_>,
    batch: &IdBatch,
) -> Result<BatchResult, Error> {
    let values = RedriveValues::new(batches, batch);
    let moved: Row = store.guarded((REROUTE, &values.for_reroute())).await?;
    Ok(BatchResult {
        already_there: moved.get("n_there"),
        ..BatchResult::new(moved.get("n_messages"))
    })
}

pub(crate) async fn send_now(
    store: &Store,
    batches: &Batches<'_>,
    batch: &IdBatch,
) -> Result<BatchResult, Error> {
    let ChangeRequest { actor, reason, .. } = batches.request;
    let for_audit = batches.for_audit();
    let send_now = sql!("redrive/send_now.sql", batch.ids, actor, for_audit, reason);
    let (n_messages, n_locked) = store.guarded(send_now).await?;
    Ok(BatchResult { locked: Some(n_locked), ..BatchResult::new(n_messages) })
}

const REDRIVE: &str = include_str!("redrive/redrive.sql");
const REROUTE: &str = include_str!("redrive/reroute.sql");

/// The parameters of `redrive.sql` and `reroute.sql` for one batch.
struct RedriveValues<'a> {
    request: &'a ChangeRequest,
    batch: &'a IdBatch,
    began_us: i64,
    /// Makes `reroute.sql` take dead messages instead of waiting ones.
    dead_until: Option<i64>,
    with_tried: bool,
    /// The messages' destination after the change.
    destination: &'a str,
    rate: Option<i32>,
    /// The rate goes on where the destination's last batch ended.
    n_before: i64,
    for_audit: Value,
}

impl<'a> RedriveValues<'a> {
    fn new(batches: &Batches<'a>, batch: &'a IdBatch) -> Self {
        let request = batches.request;
        let began_us = batches.progress.began_us;
        let takes = request.change.takes();
        let rate = request.rate.map(|rate| i32::try_from(rate.get()).unwrap_or(i32::MAX));

        let mut for_audit = batches.for_audit();
        if let Some(rate) = rate {
            for_audit["rate"] = rate.into();
        }
        // After an interruption, `status` builds the command for the rest from this row.
        if request.new_dedup_id && for_audit.get("next_id").is_some() {
            for_audit["new_dedup_id"] = true.into();
        }

        Self {
            request,
            batch,
            began_us,
            dead_until: (takes == Takes::Dead).then_some(began_us),
            with_tried: takes == Takes::Unclaimed,
            destination: request.reach.to.as_deref().unwrap_or(&batch.destination),
            rate,
            n_before: batches.progress.n_before(batch),
            for_audit,
        }
    }

    fn for_reroute(&self) -> Vec<Param<'_>> {
        let ChangeRequest { actor, reason, .. } = self.request;
        let Self { batch, destination, dead_until, with_tried, for_audit, .. } = self;
        params![batch.ids, *destination, *dead_until, *with_tried, *actor, *for_audit, *reason]
            .to_vec()
    }

    fn for_redrive(&self) -> Vec<Param<'_>> {
        let ChangeRequest { reach, new_dedup_id, actor, reason, .. } = self.request;
        let Self { batch, began_us, rate, n_before, for_audit, .. } = self;
        // With `to`, it takes only the messages that were moved. The others must stay dead.
        params![
            batch.ids,
            *began_us,
            *rate,
            *n_before,
            *new_dedup_id,
            *actor,
            *for_audit,
            *reason,
            reach.to
        ]
        .to_vec()
    }
}
