//! What `outbox verify` needs from the database.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

/// A probe that was enqueued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
pub struct Probe {
    /// Its row.
    pub id: i64,
    /// No other probe has the same.
    pub payload: String,
    /// When it was enqueued, in milliseconds since 1970.
    pub created_ms: i64,
}

/// How many seconds ago some runs ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, FromRow!)]
pub struct TimerRuns {
    /// The relay's latest run that no wake started.
    pub relay_seconds: Option<f64>,
    /// Its latest run that a wake started.
    pub woken_seconds: Option<f64>,
    /// The latest purge.
    pub purge_seconds: Option<f64>,
    /// The relay's oldest recorded run. The outbox has worked at least that long.
    pub first_seconds: Option<f64>,
}

impl Probe {
    /// Enqueues a message for [`outbox_store::PROBE_DESTINATION`].
    pub(crate) async fn enqueue(store: &Store) -> Result<Self, Error> {
        store.check_version().await?;
        store.guarded(sql!("verify/enqueue_probe.sql")).await
    }
}

impl TimerRuns {
    /// The runs that show whether the schedules and wakes of that stack work.
    pub async fn of(store: &Store, stack: &str) -> Result<Self, Error> {
        store.guarded(sql!("verify/timer_runs.sql", stack)).await
    }
}
