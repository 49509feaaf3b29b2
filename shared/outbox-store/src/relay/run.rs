//! Runs: the database records when the last one was and how it ended. Idle runs of a relay share a
//! row.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::atomic::Ordering;
use std::time::Duration;

use macro_rules_attribute::derive;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio_postgres::Row;
use tokio_postgres::types::Json;

use super::figures::{Figures, StoredFigures};
use crate::error::Error;
use crate::statement::{FromRow, milliseconds, sql};
use crate::store::Store;
use crate::time_limits::within;

/// Recording a run isn't worth a longer wait, because the log has the same facts.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);

/// A kind of run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Function {
    /// Sends messages.
    Relay,
    /// Deletes dispatched messages after their retention.
    Purge,
}

/// A run that has just ended.
#[derive(Clone, Copy, Debug)]
pub struct EndedRun<'a, R> {
    /// What ran.
    pub function: Function,
    /// Who ran it, as operators will see it.
    pub run_by: &'a str,
    /// How long it took.
    pub duration: Duration,
    /// Code of the error that ended it.
    pub error_code: Option<&'a str>,
    /// Its report, which must serialize to a JSON object.
    pub report: &'a R,
}

/// The latest run of a function, by the database's clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct LastRun {
    /// Who ran it.
    pub run_by: String,
    /// When it ended, in UTC: `2026-11-30T18:00:00.123456Z`.
    pub ended_at: String,
    /// How long ago that was.
    pub ended_seconds_ago: f64,
    /// How long it took.
    pub duration_seconds: f64,
    /// The code of the error that ended it, or `None` if it succeeded.
    pub error_code: Option<String>,
    /// The numbers of its report.
    #[cfg_attr(feature = "_typescript", ts(type = "Record<string, unknown>"))]
    pub report: Value,
}

/// The latest run of each kind, if there is one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct LastRuns {
    /// Of the relay.
    pub relay: Option<LastRun>,
    /// Of the purge.
    pub purge: Option<LastRun>,
}

/// A report, and what a relay's row adds to it.
#[derive(Debug, Serialize)]
struct ExtendedReport<'a, R> {
    #[serde(flatten)]
    report: &'a R,
    #[serde(skip_serializing_if = "Option::is_none")]
    interval_seconds: Option<u64>,
    /// See [`Store::with_settings_digest`].
    #[serde(skip_serializing_if = "Option::is_none")]
    settings: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    woken: bool,
    /// Why the relay could not renew its connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    renewal_error: Option<&'static str>,
    #[serde(flatten)]
    figures: StoredFigures<'a>,
}

impl LastRun {
    /// The longest expected gap until the next run, if one was recorded. See
    /// [`Store::with_run_interval`].
    pub fn interval_seconds(&self) -> Option<f64> {
        self.report["interval_seconds"].as_f64()
    }
}

impl Function {
    fn name(self) -> &'static str {
        match self {
            Self::Relay => "relay",
            Self::Purge => "purge",
        }
    }
}

impl Store {
    /// Records the longest expected gap between runs with each relay run, so that `outbox status`
    /// knows it on any machine.
    #[must_use]
    pub fn with_run_interval(self, run_interval: Option<Duration>) -> Self {
        Self { run_interval, ..self }
    }

    /// Records this digest of a relay's settings with each run, so that `outbox status` finds
    /// relays that differ.
    #[must_use]
    pub fn with_settings_digest(self, digest: &str) -> Self {
        Self { settings_digest: Some(digest.into()), ..self }
    }

    /// Says whether something other than the timer starts the next runs, also those of this store's
    /// clones. `outbox verify` needs that.
    pub fn record_runs_as_woken(&self, is_woken: bool) {
        self.is_woken.store(is_woken, Ordering::Relaxed);
    }

    /// Records a run that has just ended, by the database's clock. Returns `false` on a read-only
    /// database.
    ///
    /// It takes at most two seconds. Callers don't retry, and no run should fail because its row
    /// could not be written.
    ///
    /// # Errors
    /// After an error, the row may still have been written.
    pub async fn record_run<R>(
        &self,
        run: &EndedRun<'_, R>,
        figures: &BTreeMap<String, Figures>,
    ) -> Result<bool, Error>
    where
        R: Debug + Serialize + Sync,
    {
        let interval = self.run_interval.filter(|_| run.function == Function::Relay);
        let report = Json(ExtendedReport {
            report: run.report,
            interval_seconds: interval.map(|interval| interval.as_secs()),
            settings: self.settings_digest.as_deref(),
            woken: self.is_woken.load(Ordering::Relaxed),
            renewal_error: self.unrenewed().map(|it| it.code),
            figures: StoredFigures::beside(run.report, figures),
        });
        let duration_ms = milliseconds(run.duration);
        let function = run.function.name();
        let record =
            sql!("record_run.sql", function, run.run_by, duration_ms, run.error_code, report);
        let [rows] = within(WRITTEN_WITHIN, self.prepared([record])).await?;
        Ok(rows[0].get("recorded"))
    }

    /// Looks up the latest run of the relay and of the purge.
    pub async fn last_runs(&self) -> Result<LastRuns, Error> {
        let rows: Vec<Row> = self.query(sql!("last_runs.sql")).await?;
        let mut runs = LastRuns::default();
        for row in rows {
            let run = LastRun::from_row(&row);
            match row.get("function") {
                "relay" => runs.relay = Some(run),
                _ => runs.purge = Some(run),
            }
        }
        Ok(runs)
    }
}
