//! What relays and purges did lately, for the console's charts. It reads `outbox.run`, and no
//! message.

use macro_rules_attribute::derive;
use outbox_store::Store;
use outbox_store::statement::{FromRow, FromRows, sql};
use serde::{Deserialize, Serialize};

use crate::failure::VerbError;
use crate::limits::MAX_DESTINATION_CHARS;
use crate::moment::time;

/// `outbox.run` keeps seven days.
const MAX_HOURS: u32 = 168;

/// With steps of a minute, the chart shows an hour.
const N_STEPS: i32 = 60;

/// The period to report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ActivityOptions {
    /// Its length; one hour if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hours: Option<u32>,
    /// Count only the messages of this destination. The list of runs stays the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
}

/// The reply to `activity`. Times are in UTC, by the database's clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct ActivityReport {
    /// The end of the period.
    pub now: String,
    /// The time that one point covers.
    pub step_seconds: u32,
    /// Sixty points, the oldest first.
    pub points: Vec<ActivityPoint>,
    /// The latest runs.
    pub runs: Vec<ActivityRun>,
    /// The end of the latest run in the period that failed, or had a failed message.
    pub last_trouble_at: Option<String>,
    /// The start of the first relay run in the period.
    pub recorded_since: Option<String>,
    /// Whether the destination's points may be too low. A run records about 100 destinations, and
    /// old rows of `outbox.run` have none.
    pub is_partial: bool,
}

/// The relays' runs in one step of the period.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct ActivityPoint {
    /// When the step began.
    #[derive_args(column = "at_ms", map = time)]
    pub at: String,
    /// Messages that were sent.
    pub published: i64,
    /// Attempts that failed.
    pub failed: i64,
    /// The age of the oldest message that a run left waiting.
    pub waiting_seconds: Option<f64>,
}

/// One run of a relay or a purge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct ActivityRun {
    /// `relay` or `purge`.
    pub function: String,
    /// The function or process.
    pub run_by: String,
    /// When it ended.
    #[derive_args(column = "ended_ms", map = time)]
    pub ended_at: String,
    /// How long it took.
    pub duration_ms: i64,
    /// Set if it failed.
    pub error_code: Option<String>,
    /// Messages that it sent or purged.
    #[derive_args(column = "n_messages")]
    pub messages: i64,
    /// The digest of a relay's destinations, their options and its endpoints. A purge has none, and
    /// neither has an old row of `outbox.run`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<String>,
}

impl ActivityOptions {
    /// Checks the period and the destination's name.
    pub fn check(&self) -> Result<(), VerbError> {
        let is_name = |name: &str| {
            (1..=MAX_DESTINATION_CHARS).contains(&name.chars().count()) && !name.contains('\0')
        };
        if !self.destination.as_deref().is_none_or(is_name) {
            return Err(VerbError::Usage(format!(
                "the destination's name is invalid; allowed: 1 to {MAX_DESTINATION_CHARS} characters, \
                 for example \"orders\""
            )));
        }
        match self.hours {
            Some(hours) if !(1..=MAX_HOURS).contains(&hours) => Err(VerbError::Usage(format!(
                "{hours} hours are not allowed; allowed: 1 to {MAX_HOURS}, for example 24"
            ))),
            _ => Ok(()),
        }
    }

    pub(crate) async fn run(&self, store: &Store) -> Result<ActivityReport, VerbError> {
        self.check()?;
        store.check_version().await?;
        let step_seconds = self.hours.unwrap_or(1) * 60;
        let step = i64::from(step_seconds);
        let steps = sql!("activity/activity.sql", step, N_STEPS, self.destination);
        let [steps, runs] = store.guarded_each([steps, sql!("activity/recent_runs.sql")]).await?;
        let time_of = |column: &str| steps[0].get::<_, Option<i64>>(column).map(time);
        Ok(ActivityReport {
            now: time(steps[0].get("now_ms")),
            step_seconds,
            last_trouble_at: time_of("last_trouble_ms"),
            recorded_since: time_of("recorded_since_ms"),
            is_partial: steps[0].get("is_partial"),
            points: Vec::from_rows(steps),
            runs: Vec::from_rows(runs),
        })
    }
}
