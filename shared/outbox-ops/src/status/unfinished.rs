//! Finds the operators' work that has not reached its end.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};
use serde_json::Value;

use crate::replay::StoredReplay;

/// The latest ten of each kind.
#[derive(Clone, Debug, Default)]
pub(super) struct Unfinished {
    pub(super) replays: Vec<StoredReplay>,
    pub(super) erasures: Vec<UnfinishedErasure>,
    pub(super) operations: Vec<StoppedOperation>,
}

/// An erasure that stopped half-way, left something, or is still running.
#[derive(Clone, Debug, FromRow!)]
pub(super) struct UnfinishedErasure {
    pub(super) id: i64,
    pub(super) selection: Value,
    pub(super) actor: String,
    pub(super) reason: String,
    pub(super) idle_seconds: f64,
}

/// The last audit row of a redrive or discard that has messages left.
#[derive(Clone, Debug, FromRow!)]
pub(super) struct StoppedOperation {
    pub(super) id: i64,
    pub(super) is_discard: bool,
    pub(super) selection: Value,
    pub(super) actor: String,
    pub(super) idle_seconds: f64,
}

impl Unfinished {
    pub(super) async fn find(store: &Store) -> Result<Self, Error> {
        let mut replays = StoredReplay::find(store, None, None, 10).await?;
        replays.retain(|replay| replay.ended_ms.is_none());
        Ok(Self {
            replays,
            erasures: store.guarded(sql!("unfinished_erasures.sql")).await?,
            operations: store.guarded(sql!("stopped_operations.sql")).await?,
        })
    }
}
