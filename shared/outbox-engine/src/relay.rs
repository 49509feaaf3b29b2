//! The relay: starts a run (`run.rs`), then logs and records its report.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use outbox::{Destinations, RunPolicy};
use outbox_publish::Publish;
use outbox_store::{EndedRun, Function, Store};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

use crate::calls::Calls;
use crate::cutoff::{Times, within};
use crate::destinations::{DestinationStates, Memory};
use crate::error::Error;
use crate::report::{FullReport, RunReport};
use crate::run::Run;
use crate::sender::Sender;
use crate::span;

/// The engine: built once, run many times. Several may run at once, in one process or in many.
pub struct Relay<P> {
    calls: Calls<P>,
    version_checked: OnceCell<()>,
    memory: Mutex<Memory>,
}

impl<P: Publish> Relay<P> {
    /// Builds a relay without connecting. `claimed_by` is the name that people see on claimed rows.
    pub fn new(
        store: Store,
        publisher: P,
        destinations: Destinations,
        policy: RunPolicy,
        claimed_by: String,
    ) -> Self {
        let calls = Calls { store, publisher, destinations, policy, claimed_by };
        Self { calls, version_checked: OnceCell::new(), memory: Mutex::default() }
    }

    /// Publishes what is due, and keeps polling for the policy's linger time. It ends early at the margin before
    /// `deadline`, or at `stop`. Logs and returns the report. To detect invalid credentials, use [`Relay::run_for`].
    ///
    /// # Errors
    /// [`Error`], if the database failed. Messages that were accepted but not marked are sent again after the lease,
    /// with the same ids.
    ///
    /// # Cancellation
    /// Use `stop`: requests in flight are awaited and marked, and the rest is released. If the future is dropped, all
    /// unmarked messages are claimed again after the lease.
    pub async fn run(
        &self,
        deadline: Option<Instant>,
        stop: &CancellationToken,
    ) -> Result<RunReport, Error> {
        self.run_for(self.calls.policy.linger, deadline, stop).await.map(|report| report.counts)
    }

    /// Like [`Relay::run`], but never lingers.
    ///
    /// # Errors
    /// See [`Relay::run`], also for cancellation.
    pub async fn run_until_drained(
        &self,
        deadline: Option<Instant>,
        stop: &CancellationToken,
    ) -> Result<RunReport, Error> {
        self.run_for(Duration::ZERO, deadline, stop).await.map(|report| report.counts)
    }

    /// Like [`Relay::run`], but lingers for `linger`. Its report also shows invalid credentials and unknown destinations.
    ///
    /// # Errors
    /// See [`Relay::run`], also for cancellation.
    pub async fn run_for(
        &self,
        linger: Duration,
        deadline: Option<Instant>,
        stop: &CancellationToken,
    ) -> Result<FullReport, Error> {
        let started = Instant::now();
        let times = Times::new(started + linger, deadline, &self.calls.policy);
        let mut report = FullReport::default();
        let run = async {
            self.drain(times, stop, &mut report).await?;
            self.report_ages(&mut report, times).await;
            Ok(())
        };
        let ended = span::traced(span::run(), Box::pin(run)).await;
        // A failed run is reported too: its counts are true.
        report.counts.duration_ms =
            u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        report.log();
        self.record(&report, ended.as_ref().err(), times).await;
        ended.map(|()| report)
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
        let check = self.version_checked.get_or_try_init(|| self.calls.store.check_version());
        within(times.claim_until, check).await.map_err(Error::Claim)?;

        let mut destinations = DestinationStates::new(std::mem::take(&mut *self.memory()));
        // The run cancels this token when it fails, which must not stop the caller.
        let stop = stop.child_token();
        let sender = Sender::new(&self.calls, times, &stop, &mut destinations, report);
        let ended = Run::new(&self.calls, times, sender).drain().await;
        *self.memory() = destinations.into_memory();
        ended
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the backlog's age. If the query fails the age stays absent, because a zero would look healthy.
    async fn report_ages(&self, report: &mut FullReport, times: Times) {
        match within(times.query_until, self.calls.store.due()).await {
            Ok(due) => report.ages(due, &self.calls.destinations),
            Err(error) => {
                tracing::warn!(error.r#type = error.code(), "age of the oldest message is unknown");
            }
        }
    }

    /// Writes the run's row for `outbox status`. This never fails the run or keeps it past its deadline.
    async fn record(&self, report: &FullReport, failure: Option<&Error>, times: Times) {
        let failure = failure.map(Error::store);
        if failure.is_some_and(outbox_store::Error::leaves_nothing_to_write_to) {
            return;
        }
        let own_fault = report.own_fault.as_ref().map(|fault| fault.code.as_str());
        let error_code = failure.map(outbox_store::Error::code).or(own_fault);
        let (run_by, duration) =
            (&self.calls.claimed_by, Duration::from_millis(report.counts.duration_ms));
        let run = EndedRun { function: Function::Relay, run_by, duration, error_code, report };
        if let Err(error) = within(times.query_until, self.calls.store.record_run(&run)).await {
            tracing::warn!(error.r#type = error.code(), "could not record the run in outbox.run");
        }
    }
}
