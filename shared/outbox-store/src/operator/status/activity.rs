//! Activity: what relays and purges did lately, from their reports in `outbox.run`. It reads no
//! message.
//!
//! Times are in milliseconds since 1970, by the database's clock.

use macro_rules_attribute::derive;

use crate::error::Error;
use crate::statement::{FromRow, FromRows, Row, sql};
use crate::store::Store;

/// With steps of a minute, the chart shows an hour.
const N_STEPS: i32 = 60;

/// What the recorded runs did. A run is recorded when it ends.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Activity {
    /// The present, which is in the last step.
    pub now_ms: i64,
    /// Oldest first.
    pub steps: Vec<ActivityStep>,
    /// The latest ten relay runs and three purges, however old, newest first.
    pub runs: Vec<RecentRun>,
    /// End of the latest run in these steps that failed or had a failed message.
    pub last_trouble_ms: Option<i64>,
    /// Start of the first relay run in these steps.
    pub recorded_since_ms: Option<i64>,
    /// Whether a run may have left out the destination that was asked for. Never set for the sums
    /// of all.
    pub is_partial: bool,
}

/// What all relays did in one step of time.
#[derive(Clone, Debug, PartialEq, FromRow!)]
#[non_exhaustive]
pub struct ActivityStep {
    /// Its start.
    pub at_ms: i64,
    /// Messages dispatched.
    pub published: i64,
    /// Attempts that ended in a retry or a dead letter.
    pub failed: i64,
    /// The greatest age of a due message at the end of a run, if any run reported one.
    pub waiting_seconds: Option<f64>,
}

/// A run of the relay or the purge.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the columns of outbox.run, where each has its comment")]
pub struct RecentRun {
    pub function: String,
    pub run_by: String,
    pub ended_ms: i64,
    pub duration_ms: i64,
    pub error_code: Option<String>,
    /// Messages dispatched or purged.
    pub n_messages: i64,
}

impl Store {
    /// Sums the recorded runs in 60 steps of that length, which is at least a second.
    pub async fn activity(&self, step_seconds: u32) -> Result<Activity, Error> {
        let [steps, runs] = self.activity_rows(None, step_seconds).await?;
        Ok(Activity {
            now_ms: steps[0].get("now_ms"),
            last_trouble_ms: steps[0].get("last_trouble_ms"),
            recorded_since_ms: steps[0].get("recorded_since_ms"),
            is_partial: steps[0].get("is_partial"),
            steps: Vec::from_rows(steps),
            runs: Vec::from_rows(runs),
        })
    }

    /// The steps and the runs of [`Store::activity`]. With a destination, the steps count only its
    /// messages.
    #[doc(hidden)]
    pub async fn activity_rows(
        &self,
        destination: Option<&str>,
        step_seconds: u32,
    ) -> Result<[Vec<Row>; 2], Error> {
        let step_seconds = i64::from(step_seconds.max(1));
        let steps = sql!("activity.sql", step_seconds, N_STEPS, destination);
        self.guarded_each([steps, sql!("recent_runs.sql")]).await
    }
}
