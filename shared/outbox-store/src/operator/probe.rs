//! What `outbox verify` needs from the database.

use macro_rules_attribute::derive;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::statement::{FromRow, sql};
use crate::store::Store;

/// The destination in `sql/schema/probe.sql`.
pub const PROBE_DESTINATION: &str = "_outbox_verify";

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

#[doc(hidden)]
impl Store {
    /// Enqueues a message for [`PROBE_DESTINATION`].
    pub async fn enqueue_probe(&self) -> Result<Probe, Error> {
        self.guarded(sql!("probe/enqueue_probe.sql")).await
    }

    /// The runs that show whether the schedules and wakes of that stack work.
    pub async fn timer_runs(&self, stack: &str) -> Result<TimerRuns, Error> {
        self.guarded(sql!("probe/timer_runs.sql", stack)).await
    }
}
