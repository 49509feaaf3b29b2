//! One outbox's turn: choose the terms, run, and record the run.
//!
//! A deployed purge retries its choice during an outage, and records a refusal as a run. A purge by
//! hand fails at once and records no refusal, because the operator may have mistyped something.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outbox_archive::Archive;
use outbox_runtime::advice::Failure;
use outbox_runtime::settings::PurgeSettings;
use outbox_sources::Outbox;
use outbox_store::{EndedRun, Error, Function, Store, TimeLimits};
use serde::Serialize;

use super::pass::Pass;
use super::record::Record;
use super::report::{PurgeFailure, PurgeReport, milliseconds};
use super::retries::PurgeRetries;
use super::run::PurgeRun;
use super::start::Start;
use super::terms::{PurgeTerms, folder_in};
use crate::meaning::PURGE_BEHIND;

const ROLE: Option<&str> = Some("outbox_admin");

/// A deployed purge stops this much earlier, so that a run that uses up its time is still recorded.
const TIME_TO_RECORD: Duration = Duration::from_secs(1);

pub(super) struct Turn<'a> {
    pub(super) settings: &'a PurgeSettings,
    pub(super) run_by: &'a str,
    pub(super) start: Start<'a>,
    pub(super) outbox: &'a Outbox,
    pub(super) store: &'a Store,
    pub(super) pass: Pass,
    /// What this turn has done.
    pub(super) report: PurgeReport,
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
    /// Tells `outbox.archive_state` that it needn't estimate how far this run has archived.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_recorded_reach: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    unfinished_runs: Option<i64>,
}

impl Turn<'_> {
    /// Set if there are many outboxes.
    pub(super) fn source(&self) -> Option<&str> {
        (!self.outbox.is_single()).then(|| self.outbox.name())
    }

    /// For an outbox that isn't due. A deployed purge still records its terms, because a restart may
    /// have changed the settings.
    pub(super) async fn sit_out(&self) -> Result<(), Failure> {
        if self.start.is_deployed() {
            self.store.adopt().await.map_err(|error| self.explain(&error))?;
            self.terms().await.map_err(|failure| self.describe(&failure))?;
        }
        Ok(())
    }

    pub(super) async fn choose_terms(&mut self, limits: TimeLimits) -> Result<PurgeTerms, Failure> {
        if !self.start.is_deployed() {
            return self.terms().await.map_err(|failure| self.describe(&failure));
        }
        let started = Instant::now();
        let chosen = self.choose_despite_outage(self.before_recording(limits)).await;
        self.report.duration_ms = milliseconds(started.elapsed());
        let failure = match chosen {
            Ok(terms) => return Ok(terms),
            Err(failure) => failure,
        };
        let (retention, archive) = match &failure {
            // The outbox would remember a refused archive as one of its places.
            PurgeFailure::Refused(refusal) => (refusal.retention, None),
            _ => (None, self.settings.archive.as_ref().map(|it| folder_in(it, self.source()))),
        };
        self.record_run(retention, archive.map(|it| it.to_string()), Some(&failure), limits).await;
        Err(self.describe(&failure))
    }

    async fn choose_despite_outage(
        &mut self,
        limits: TimeLimits,
    ) -> Result<PurgeTerms, PurgeFailure> {
        let mut retries = PurgeRetries::within(limits);
        loop {
            let failure = match self.try_to_choose(limits).await {
                Ok(terms) => return Ok(terms),
                Err(failure) => failure,
            };
            // A refused login must not be mistaken for an outage.
            let is_outage = matches!(&failure, PurgeFailure::Store(error)
                if !error.is_read_only() && self.explain(error).is_transient);
            if !is_outage {
                return Err(retries.cause_of(failure));
            }
            retries.wait_after(failure, |_| ()).await?;
        }
    }

    async fn try_to_choose(&mut self, limits: TimeLimits) -> Result<PurgeTerms, PurgeFailure> {
        limits.in_time(self.check_outbox()).await?;
        limits.in_time(self.pass.look_up_earlier(self.store)).await?;
        limits.in_time(async { Ok(self.terms().await) }).await?
    }

    /// Chooses the terms. A deployed purge records them in the outbox, which must have its id.
    async fn terms(&self) -> Result<PurgeTerms, PurgeFailure> {
        let (store, source) = (self.store, self.source());
        let identity = store.identity().await?;
        let terms =
            Box::pin(PurgeTerms::choose(self.settings, self.start, store, &identity, source));
        let terms = terms.await?;
        if self.start.is_deployed() {
            Record::save(store, &identity, terms.retention, terms.folder(source), source).await?;
        }
        Ok(terms)
    }

    async fn check_outbox(&self) -> Result<(), Error> {
        self.store.adopt().await?;
        // A read-only database would otherwise be retried for two minutes, and the final error would
        // name no cause.
        self.store.check_takes_writes().await
    }

    /// Purges by the chosen terms, and records the run.
    pub(super) async fn run(
        &mut self,
        retention: Duration,
        archive: Option<&Archive>,
        limits: TimeLimits,
        progress: impl Fn(u64, u64),
    ) -> Result<(), Failure> {
        let (started, address) = (Instant::now(), archive.map(|it| it.location().to_string()));
        let (batch_size, run_limits) = (self.settings.batch_size, self.before_recording(limits));
        let cutoff = self.start.cutoff();
        let mut run = PurgeRun::new(
            self.store, retention, cutoff, archive, batch_size, self.pass, run_limits,
        );
        let on_retry = |failure: &PurgeFailure| {
            if let Start::ByHand { on_retry, .. } = self.start {
                on_retry(self.source(), &self.describe(failure));
            }
        };
        let drain = async {
            if !self.start.is_deployed() {
                run_limits.in_time(self.prepare_by_hand(address.as_deref())).await?;
            }
            run.until_drained(on_retry, progress).await
        };
        let ended = Box::pin(drain).await;

        let duration_ms = self.report.duration_ms + milliseconds(started.elapsed());
        self.report = PurgeReport { duration_ms, ..run.report };
        self.pass = run.pass;
        self.pass.n_purged_in_last_turn = run.report.purged;
        self.record_run(Some(retention), address, ended.as_ref().err(), limits).await;
        ended.map_err(|failure| self.describe(&failure))
    }

    /// A deployed purge has done this while it chose its terms.
    async fn prepare_by_hand(&self, archive: Option<&str>) -> Result<(), Error> {
        self.check_outbox().await?;
        if let Some(address) = archive {
            // This confirms the archive even if there is nothing to purge.
            self.store.record_archive(address).await?;
        }
        Ok(())
    }

    /// The limits for the work before [`Self::record_run`].
    fn before_recording(&self, limits: TimeLimits) -> TimeLimits {
        if !self.start.is_deployed() {
            return limits;
        }
        let reserve = TIME_TO_RECORD.min(limits.time_left() / 4);
        TimeLimits {
            end_by: limits.end_by.map(|end| end.checked_sub(reserve).unwrap_or(end)),
            ..limits
        }
    }

    /// Records the run for `outbox status`. If that fails or there is no time left, it only logs a
    /// warning.
    async fn record_run(
        &self,
        retention: Option<Duration>,
        archive: Option<String>,
        failure: Option<&PurgeFailure>,
        limits: TimeLimits,
    ) {
        let error_code = match failure {
            Some(PurgeFailure::Store(error)) if error.leaves_nothing_to_write_to() => return,
            Some(failure) => Some(failure.code()),
            None => self.pass.is_behind().then_some(PURGE_BEHIND),
        };
        let run = EndedRun {
            function: Function::Purge,
            run_by: self.run_by,
            duration: Duration::from_millis(self.report.duration_ms),
            error_code,
            report: &StoredPurgeReport {
                report: &self.report,
                archive,
                retention_seconds: retention.map(|it| it.as_secs()),
                deployed: self.start.is_deployed(),
                has_recorded_reach: self.report.archived > 0,
                unfinished_runs: self.pass.n_unfinished().filter(|_| failure.is_none()),
            },
        };
        if let Err(error) = limits.in_time(self.store.record_run(&run, &BTreeMap::new())).await {
            tracing::warn!(error.r#type = error.code(), "could not record the purge in outbox.run");
        }
    }

    fn explain(&self, error: &Error) -> Failure {
        self.outbox.database.failure(error, ROLE, &self.outbox.schema)
    }

    fn describe(&self, failure: &PurgeFailure) -> Failure {
        failure.to_failure(|error| self.explain(error))
    }
}
