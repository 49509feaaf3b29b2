//! Purge: deletes dispatched messages after their retention, and first archives them if there is an
//! archive.
//!
//! Each transaction is one bounded statement that never waits for a row. So a purge delays no claim
//! or mark, and keeps its progress if it ends early.
//!
//! A message is deleted only after S3 has acknowledged the object that holds it. No transaction is
//! open in between, so a crash there only leaves an extra copy in the archive.
//!
//! It leaves the ids alone that an unfinished replay has yet to read.

pub(crate) mod archived;
mod batch_size;
pub(crate) mod delete;
pub(crate) mod deployed;
pub(crate) mod pass;
pub(crate) mod replays;
mod report;
mod retries;
mod run;
mod upload;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use deployed::Deployed;
use outbox_archive::Archive;
use outbox_store::{EndedRun, Function, Store, TimeLimits};
use pass::Pass;
pub use report::{PurgeError, PurgeFailure, PurgeRefusal, PurgeReport};
use run::PurgeRun;
use serde::Serialize;

use crate::limits::BEFORE_FIRST_ID;
use crate::meaning::PURGE_BEHIND;
use crate::purge::delete::{PurgeableCount, purge_preview, purge_window};

/// What to purge, and how.
pub struct Purge<'a> {
    /// Where the messages are.
    pub store: &'a Store,
    /// How long a dispatched message is kept.
    pub retention: Duration,
    /// The most messages to delete with one statement.
    pub batch_size: u32,
    /// Where to archive them first. With `None`, they are only deleted.
    pub archive: Option<&'a Archive>,
    /// The name that operators see in `outbox.run`.
    pub run_by: &'a str,
}

/// What a purge would delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PurgePreview {
    /// How many messages it would delete.
    pub matched: i64,
    /// Whether there are more than were counted.
    pub is_bounded: bool,
    /// The same by destination.
    pub destinations: Vec<PurgeableCount>,
    /// Where it would archive them first, if there is an archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<String>,
}

/// A run's report in `outbox.run`. `purge_history.sql` and `unfinished_runs.sql` read the fields
/// that it adds.
#[derive(Debug, Serialize)]
struct StoredPurgeReport<'a> {
    #[serde(flatten)]
    report: &'a PurgeReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    archive: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retention_seconds: Option<u64>,
    deployed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    unfinished_runs: Option<i64>,
}

/// The retention of a deployed purge until its run has chosen one.
pub(crate) const NOT_CHOSEN: Duration = Duration::MAX;

/// A deployed purge stops this much earlier, so that a run that uses up its time is still recorded.
const TIME_TO_RECORD: Duration = Duration::from_secs(1);

/// A preview stops after the window in which it passes this count, because a higher number helps
/// nobody. That takes a few seconds on a busy machine.
const PREVIEWED: i64 = 1_000_000;

const PREVIEW_WINDOW: u32 = 100_000;

impl Purge<'_> {
    /// Purges batch after batch, until nothing is left or the time is up. It calls `progress` with
    /// the totals after each batch.
    ///
    /// Messages that are already archived are still deleted after `start_until`. It starts no
    /// object if less time is left than the previous one took. Running out of time is no failure
    /// once it has deleted something, because the next purge continues. Once it has started, it
    /// retries transient errors of the database and of S3, until two minutes pass without a success.
    ///
    /// # Errors
    /// [`PurgeError`] says why it stopped, and what it had done by then. If an upload fails, none
    /// of that object's messages is deleted.
    ///
    /// # Cancellation
    /// If the future is dropped, the current batch may or may not be deleted. With an archive, no
    /// message is deleted before it is archived.
    pub async fn run(
        &self,
        limits: TimeLimits,
        progress: impl Fn(&PurgeReport),
    ) -> Result<PurgeReport, PurgeError> {
        self.run_as(None, &mut Pass::new(None), limits, |_| false, |_| (), progress).await
    }

    /// Continues the pass. A deployed purge first chooses its retention and records its settings.
    /// `waits_for` selects the errors to retry at the start, where a refused login must not be
    /// mistaken for an outage.
    pub(crate) async fn run_as(
        &self,
        deployed: Option<Deployed<'_>>,
        pass: &mut Pass,
        limits: TimeLimits,
        waits_for: impl Fn(&outbox_store::Error) -> bool,
        on_retry: impl Fn(&PurgeFailure),
        progress: impl Fn(&PurgeReport),
    ) -> Result<PurgeReport, PurgeError> {
        let reserve =
            deployed.map_or(Duration::ZERO, |_| TIME_TO_RECORD.min(limits.time_left() / 4));
        let end_by = limits.end_by.map(|end| end.checked_sub(reserve).unwrap_or(end));
        let mut run = PurgeRun::new(self, pass, TimeLimits { end_by, ..limits });
        let end = Box::pin(run.until_drained(deployed, waits_for, on_retry, progress)).await;
        let report = PurgeReport { duration_ms: milliseconds(run.started.elapsed()), ..run.report };
        let retention = Some(run.retention).filter(|it| *it != NOT_CHOSEN);
        pass.n_purged_in_last_turn = report.purged;

        self.record(&report, retention, pass, end.as_ref().err(), deployed.is_some(), limits).await;
        match end {
            Ok(()) => Ok(report),
            Err(failure) => Err(PurgeError { report, failure }),
        }
    }

    /// Counts what a purge would delete. Deletes, archives and writes nothing.
    pub async fn preview(&self) -> Result<PurgePreview, outbox_store::Error> {
        self.store.check_version().await?;

        let mut counts = BTreeMap::<String, PurgeableCount>::new();
        let mut matched = 0;
        let mut after = BEFORE_FIRST_ID;
        let mut is_bounded = false;
        loop {
            let window = purge_window(self.store, self.retention, after, PREVIEW_WINDOW).await?;
            let Some(last_id) = window.last_id else { break };
            if window.first_id.is_some() {
                for of in purge_preview(self.store, self.retention, after, last_id).await? {
                    matched += of.messages;
                    add(&mut counts, of);
                }
            }

            is_bounded = matched >= PREVIEWED && !window.is_last;
            if window.is_last || is_bounded {
                break;
            }
            after = last_id;
        }

        Ok(PurgePreview {
            matched,
            is_bounded,
            destinations: counts.into_values().collect(),
            archive: self.archive.map(|archive| archive.location().to_string()),
        })
    }

    /// Records the run for `outbox status`. If that fails or there is no time left, it only logs a
    /// warning.
    async fn record(
        &self,
        report: &PurgeReport,
        retention: Option<Duration>,
        pass: &Pass,
        failure: Option<&PurgeFailure>,
        deployed: bool,
        limits: TimeLimits,
    ) {
        let error_code = match failure {
            Some(PurgeFailure::Store(error)) if error.leaves_nothing_to_write_to() => return,
            Some(failure) => Some(failure.code()),
            None => pass.is_behind().then_some(PURGE_BEHIND),
        };

        let unfinished_runs = pass.n_unfinished().filter(|_| failure.is_none());
        let archive = self.archive.map(|archive| archive.location().to_string());
        let (retention, archive) = match failure {
            // The outbox would remember a refused archive as one of its places.
            Some(PurgeFailure::Refused(refusal)) => (refusal.retention, None),
            _ => (retention, archive),
        };
        let retention_seconds = retention.map(|it| it.as_secs());
        let run = EndedRun {
            function: Function::Purge,
            run_by: self.run_by,
            duration: Duration::from_millis(report.duration_ms),
            error_code,
            report: &StoredPurgeReport {
                report,
                archive,
                retention_seconds,
                deployed,
                unfinished_runs,
            },
        };

        if let Err(error) = limits.in_time(self.store.record_run(&run, &BTreeMap::new())).await {
            tracing::warn!(error.r#type = error.code(), "could not record the purge in outbox.run");
        }
    }
}

/// Adds one window's count of a destination to its total.
fn add(counts: &mut BTreeMap<String, PurgeableCount>, of: PurgeableCount) {
    match counts.entry(of.destination.clone()) {
        Entry::Vacant(first) => {
            first.insert(of);
        }
        Entry::Occupied(mut so_far) => {
            let so_far = so_far.get_mut();
            so_far.messages += of.messages;
            // Both times are in UTC and have the same format, so they sort as text.
            if of.oldest_at < so_far.oldest_at {
                so_far.oldest_at = of.oldest_at;
            }
        }
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
