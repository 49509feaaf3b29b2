//! One run from start to end: the version check, the loop (`run.rs`), and the report.
//!
//! [`Engine::run`] can't fail. It returns an error beside the report, so no early return can lose
//! the counts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use outbox_publish::Publish;
use outbox_store::{EndedRun, Function};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use crate::batch_size::BatchSize;
use crate::calls::Calls;
use crate::cutoff::{Times, earlier, within};
use crate::destinations::{DestinationMemory, RunDestinations};
use crate::doorbell::DoorbellWatch;
use crate::error::Error;
use crate::report::{FinishedRun, FullReport};
use crate::retries::Retries;
use crate::run::RunLoop;
use crate::sender::Sender;
use crate::span;
use crate::store::RelayStore;
use crate::table_check::TableChecker;
use crate::targets::TargetRecorder;

/// A run that lasts this long records the targets beside its work. A shorter one does so at its
/// end, on the same connection.
const LONG_RUN: Duration = Duration::from_secs(2);

/// What a run leaves for the next one.
#[derive(Default)]
struct Memory {
    destinations: DestinationMemory,
    /// How many messages it sent, if its time ran out during a backlog.
    n_sent_in_full_run: Option<u64>,
}

/// A [`Relay`](crate::Relay) for any store.
pub(crate) struct Engine<P, S> {
    pub(crate) calls: Calls<P, S>,
    /// A failed run clears it, because the outbox may have been replaced.
    is_checked: AtomicBool,
    memory: Mutex<Memory>,
    targets: TargetRecorder,
    checker: TableChecker,
}

impl<P: Publish, S: RelayStore> Engine<P, S> {
    pub(crate) fn new(calls: Calls<P, S>) -> Self {
        Self {
            calls,
            is_checked: AtomicBool::new(false),
            memory: Mutex::default(),
            targets: TargetRecorder::default(),
            checker: TableChecker::default(),
        }
    }

    pub(crate) async fn run(
        &self,
        linger: Duration,
        deadline: Option<Instant>,
        stop: &CancellationToken,
    ) -> FinishedRun {
        // Wakes and turns can come many times a second. Every other run checks the table, however
        // recent the last check is.
        if !self.calls.store.is_woken() {
            self.checker.make_due();
        }
        let times = Times::new(Instant::now() + linger, deadline, &self.calls.policy);
        self.run_within(times, stop).await
    }

    pub(crate) async fn run_within(&self, times: Times, stop: &CancellationToken) -> FinishedRun {
        let mut run = Box::pin(self.run_and_report(times, stop));
        let finished = match tokio::time::timeout(LONG_RUN, &mut run).await {
            Ok(finished) => finished,
            Err(_) => tokio::join!(run, self.record_targets(times)).0,
        };
        if finished.error.is_none() {
            self.record_targets(times).await;
        }
        finished
    }

    async fn record_targets(&self, times: Times) {
        let Calls { store, destinations, .. } = &self.calls;
        if self.is_checked.load(Ordering::Relaxed) {
            let now = SystemTime::now();
            self.targets.record_if_due(store, destinations, now, times.query_until).await;
        }
    }

    async fn run_and_report(&self, times: Times, stop: &CancellationToken) -> FinishedRun {
        let started = Instant::now();
        let mut report = FullReport::default();
        let work = async {
            self.drain(times, stop, &mut report).await?;
            if report.counts.oldest_due_seconds.is_none() {
                self.report_ages(&mut report, times).await;
            }
            Ok::<(), Error>(())
        };
        let span = span::run();
        let error = Box::pin(work).instrument(span.clone()).await.err();
        if let Some(error) = &error {
            self.is_checked.store(false, Ordering::Relaxed);
            span::record_error(&span, error.store());
        }
        drop(span);
        report.counts.duration_ms =
            u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        report.log();
        let is_recorded = self.record(&report, error.as_ref(), times).await;
        FinishedRun { report, error, is_recorded }
    }

    async fn drain(
        &self,
        times: Times,
        stop: &CancellationToken,
        report: &mut FullReport,
    ) -> Result<(), Error> {
        if times.is_too_late_to_claim() {
            let margin_ms = self.calls.policy.deadline_margin.as_millis();
            tracing::warn!(%margin_ms, "no time to send before the margin of the deadline");
            return Ok(());
        }
        if !self.is_checked.load(Ordering::Relaxed) {
            self.check_version(times, stop).await?;
            self.is_checked.store(true, Ordering::Relaxed);
        }

        let memory = std::mem::take(&mut *self.memory());
        let mut destinations = RunDestinations::new(memory.destinations);
        // The run cancels this token when it fails, which must not stop the caller.
        let stop = stop.child_token();
        let mut batch_size = BatchSize::new(self.calls.policy.batch_size);
        if let Some(n_sent) = memory.n_sent_in_full_run {
            batch_size.follow_full_run(n_sent);
        }
        let sender =
            Sender::new(&self.calls, times, &stop, &mut destinations, &mut batch_size, report);
        let doorbell = DoorbellWatch::default();
        let run = RunLoop::new(&self.calls, &self.checker, &doorbell, times, sender).drain();
        let ended = if Instant::now() < times.linger_until {
            Box::pin(doorbell.listen_during(&self.calls.store, run)).await
        } else {
            run.await
        };
        let was_full = times.is_too_late_to_claim() && !report.counts.drained;
        *self.memory() = Memory {
            destinations: destinations.into_memory(),
            n_sent_in_full_run: was_full.then_some(report.counts.dispatched),
        };
        // Messages may have arrived since the last query that succeeded.
        report.counts.drained &= ended.is_ok();
        ended
    }

    async fn check_version(&self, times: Times, stop: &CancellationToken) -> Result<(), Error> {
        let mut retries = Retries::new(times.linger_until, self.calls.outlasts.as_deref());
        loop {
            let started = Instant::now();
            let checked = within(times.claim_until, self.calls.store.check_version()).await;
            let Err(error) = checked else { return Ok(()) };

            let retry_at =
                earlier(retries.outlast(Error::Claim(error), started)?, times.start_until);
            stop.run_until_cancelled(tokio::time::sleep_until(retry_at)).await;
            if stop.is_cancelled() || times.is_too_late_to_claim() {
                return retries.last_error.map_or(Ok(()), Err);
            }
        }
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the backlog's age. If the query fails the age stays absent, because a zero would look
    /// healthy.
    async fn report_ages(&self, report: &mut FullReport, times: Times) {
        match within(times.query_until, self.calls.store.scan()).await {
            Ok((due, _)) => report.ages(due, &self.calls.destinations),
            Err(error) => {
                tracing::warn!(error.r#type = error.code(), "age of the oldest message is unknown");
            }
        }
    }

    /// Writes the run's row for `outbox status`, and returns whether it did. This never fails the
    /// run or keeps it past its deadline.
    async fn record(&self, report: &FullReport, error: Option<&Error>, times: Times) -> bool {
        let error = error.map(Error::store);
        let is_database_away = error.is_some_and(outbox_store::Error::leaves_nothing_to_write_to);
        // If the run has counts, it is worth one more try: the database may be back.
        if is_database_away && report.counts.claimed + report.expired == 0 {
            return false;
        }
        let own_fault = report.own_fault.as_ref().map(|fault| fault.code.as_str());
        let run = EndedRun {
            function: Function::Relay,
            run_by: &self.calls.claimed_by,
            duration: Duration::from_millis(report.counts.duration_ms),
            error_code: error.map(outbox_store::Error::code).or(own_fault),
            report,
        };
        within(times.query_until, self.calls.store.record_run(&run)).await.unwrap_or_else(|error| {
            tracing::warn!(error.r#type = error.code(), "could not record the run in outbox.run");
            false
        })
    }
}
