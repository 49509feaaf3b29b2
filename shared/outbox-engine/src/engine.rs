//! One run from start to end: the version check, the loop (`run.rs`), and the report.
//!
//! [`Engine::run`] can't fail. It returns an error beside the report, so no early return can lose
//! the counts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use outbox_publish::Publish;
use outbox_store::{EndedRun, Function, Scan};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use crate::batch_size::BatchSize;
use crate::context::RelayContext;
use crate::deadlines::{RunDeadlines, earlier, within};
use crate::destinations::{CarryoverByDestination, RunDestinations};
use crate::doorbell::DoorbellWatch;
use crate::error::Error;
use crate::report::{FinishedRun, FullReport, ROWS_HIDDEN};
use crate::retries::Retries;
use crate::run::RunLoop;
use crate::sender::Sender;
use crate::span;
use crate::store::RelayStore;
use crate::table_check::TableChecker;
use crate::targets::Targets;

/// A run that lasts this long records the targets beside its work. A shorter one does so at its
/// end, on the same connection.
const LONG_RUN: Duration = Duration::from_secs(2);

/// Woken runs can come many times a second, so they rely on a check of row security for this long.
const ROWS_SHOWN_FOR: Duration = Duration::from_secs(30);

/// What a run leaves for the next one in this process. No message depends on it.
#[derive(Default)]
struct Carryover {
    destinations: CarryoverByDestination,
    /// How many messages it sent, if its time ran out during a backlog.
    n_sent_in_full_run: Option<u64>,
}

/// A [`Relay`](crate::Relay) for any store.
pub(crate) struct Engine<P, S> {
    pub(crate) context: RelayContext<P, S>,
    /// Whether the schema's version has been checked. A failed run clears it, because the outbox
    /// may have been replaced.
    is_version_checked: AtomicBool,
    carryover: Mutex<Carryover>,
    /// When a check last found that row security hides no message.
    rows_shown_at: Mutex<Option<SystemTime>>,
    targets: Targets,
    checker: TableChecker,
}

impl<P: Publish, S: RelayStore> Engine<P, S> {
    pub(crate) fn new(context: RelayContext<P, S>) -> Self {
        Self {
            context,
            is_version_checked: AtomicBool::new(false),
            carryover: Mutex::default(),
            rows_shown_at: Mutex::default(),
            targets: Targets::default(),
            checker: TableChecker::default(),
        }
    }

    /// Makes one run, which waits for new messages for `linger`.
    pub(crate) async fn run(
        &self,
        linger: Duration,
        deadline: Option<Instant>,
        stop: &CancellationToken,
    ) -> FinishedRun {
        // A timer's run compares the bookmark with the table, however recent the last comparison
        // is. Woken runs keep to the schedule, because they can come many times a second.
        if !self.context.store.is_woken() {
            self.checker.make_due();
        }
        let deadlines = RunDeadlines::new(Instant::now() + linger, deadline, &self.context.policy);
        self.run_within(deadlines, stop).await
    }

    /// Makes one run with these deadlines, and records the destinations' targets if that is due.
    pub(crate) async fn run_within(
        &self,
        deadlines: RunDeadlines,
        stop: &CancellationToken,
    ) -> FinishedRun {
        let mut run = Box::pin(self.run_and_record(deadlines, stop));
        let finished = match tokio::time::timeout(LONG_RUN, &mut run).await {
            Ok(finished) => finished,
            Err(_) => tokio::join!(run, self.record_targets(deadlines)).0,
        };
        if finished.error.is_none() {
            self.record_targets(deadlines).await;
        }
        finished
    }

    async fn record_targets(&self, deadlines: RunDeadlines) {
        if self.is_version_checked.load(Ordering::Relaxed) {
            let now = SystemTime::now();
            self.targets.record_if_due(&self.context.store, now, deadlines.query_until).await;
        }
    }

    /// Sends what is due, logs the report, and writes the run's row in `outbox.run`.
    async fn run_and_record(
        &self,
        deadlines: RunDeadlines,
        stop: &CancellationToken,
    ) -> FinishedRun {
        let started = Instant::now();
        let mut report = FullReport::default();
        let work = async {
            self.set_up_and_drain(deadlines, stop, &mut report).await?;
            if report.counts.oldest_due_seconds.is_none() {
                self.report_ages(&mut report, deadlines).await;
            }
            self.check_row_security(&mut report, deadlines).await;
            Ok::<(), Error>(())
        };
        let span = span::run();
        let error = Box::pin(work).instrument(span.clone()).await.err();
        if let Some(error) = &error {
            self.is_version_checked.store(false, Ordering::Relaxed);
            span::record_error(&span, error.store());
        }
        drop(span);
        report.refused_targets = self.targets.refused();
        report.counts.duration_ms =
            u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        report.log();
        let is_recorded = self.record(&report, error.as_ref(), deadlines).await;
        FinishedRun { report, error, is_recorded }
    }

    /// Checks the schema's version if necessary, and runs the loop with what the last run left.
    async fn set_up_and_drain(
        &self,
        deadlines: RunDeadlines,
        stop: &CancellationToken,
        report: &mut FullReport,
    ) -> Result<(), Error> {
        if deadlines.is_too_late_to_claim() {
            let margin_ms = self.context.policy.deadline_margin.as_millis();
            tracing::warn!(%margin_ms, "no time to send before the margin of the deadline");
            return Ok(());
        }
        if !self.is_version_checked.load(Ordering::Relaxed) {
            self.check_version(deadlines, stop).await?;
            self.is_version_checked.store(true, Ordering::Relaxed);
        }

        // Runs of one relay may overlap. The second then starts without a carryover.
        let carryover = std::mem::take(&mut *self.carryover());
        let mut destinations = RunDestinations::new(carryover.destinations);
        // The run cancels this token when it fails, which must not stop the caller.
        let stop = stop.child_token();
        let mut batch_size = BatchSize::new(self.context.policy.batch_size);
        if let Some(n_sent) = carryover.n_sent_in_full_run {
            batch_size.limit_by_last_run(n_sent);
        }
        let sender = Sender::new(
            &self.context,
            deadlines,
            &stop,
            &mut destinations,
            &mut batch_size,
            report,
        );
        let doorbell = DoorbellWatch::default();
        let run =
            RunLoop::new(&self.context, &self.checker, &self.targets, &doorbell, sender).drain();
        let ended = if Instant::now() < deadlines.linger_until {
            Box::pin(doorbell.listen_during(&self.context.store, run)).await
        } else {
            run.await
        };
        report.keeps_failing = destinations.any(|state| state.breaker.keeps_failing());
        let was_full = deadlines.is_too_late_to_claim() && !report.counts.drained;
        *self.carryover() = Carryover {
            destinations: destinations.into_carryover(),
            n_sent_in_full_run: was_full.then_some(report.counts.dispatched),
        };
        // Messages may have arrived since the last query that succeeded.
        report.counts.drained &= ended.is_ok();
        ended
    }

    /// Fails if the schema's version doesn't suit this relay. A lingering run retries while the
    /// database is unreachable.
    async fn check_version(
        &self,
        deadlines: RunDeadlines,
        stop: &CancellationToken,
    ) -> Result<(), Error> {
        let mut retries =
            Retries::new(deadlines.linger_until, self.context.is_transient.as_deref());
        loop {
            let started = Instant::now();
            let checked =
                within(deadlines.finish_claims_until, self.context.store.check_version()).await;
            let Err(error) = checked else { return Ok(()) };

            let retry_at = earlier(
                retries.retry_while_lingering(Error::Claim(error), started)?,
                deadlines.start_claims_until,
            );
            stop.run_until_cancelled(tokio::time::sleep_until(retry_at)).await;
            if stop.is_cancelled() || deadlines.is_too_late_to_claim() {
                return match retries.last_error {
                    Some(error) => Err(error),
                    None => Ok(()),
                };
            }
        }
    }

    fn carryover(&self) -> MutexGuard<'_, Carryover> {
        self.carryover.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the backlog's age. If the query fails the age stays absent, because a zero would look
    /// healthy.
    async fn report_ages(&self, report: &mut FullReport, deadlines: RunDeadlines) {
        match within(deadlines.query_until, self.context.store.scan()).await {
            Ok(Scan { due, refused, .. }) => {
                self.targets.on_poll(&self.context.destinations, refused, SystemTime::now());
                report.set_backlog(due, &self.context.destinations);
            }
            Err(error) => {
                tracing::warn!(error.r#type = error.code(), "age of the oldest message is unknown");
            }
        }
    }

    /// Finds out whether the run could see every message. It comes after the sending, because it
    /// also reports a policy whose condition happens to hide nothing.
    async fn check_row_security(&self, report: &mut FullReport, deadlines: RunDeadlines) {
        let store = &self.context.store;
        let shown_at = || self.rows_shown_at.lock().unwrap_or_else(PoisonError::into_inner);
        let age = shown_at().and_then(|at| at.elapsed().ok());
        if store.is_woken() && age.is_some_and(|age| age < ROWS_SHOWN_FOR) {
            return;
        }
        match within(deadlines.query_until, store.hidden_messages()).await {
            Ok(None) => *shown_at() = Some(SystemTime::now()),
            Ok(Some(statement)) => {
                *shown_at() = None;
                report.set_rows_hidden(statement);
            }
            Err(error) => {
                report.counts.drained = false;
                tracing::warn!(error.r#type = error.code(), "could not check row security");
            }
        }
    }

    /// Writes the run's row for `outbox status`, and returns whether it did. This never fails the
    /// run or keeps it past its deadline.
    async fn record(
        &self,
        report: &FullReport,
        error: Option<&Error>,
        deadlines: RunDeadlines,
    ) -> bool {
        let error = error.map(Error::store);
        let is_database_away = error.is_some_and(outbox_store::Error::leaves_nothing_to_write_to);
        // If the run has counts, it is worth one more try: the database may be back.
        if is_database_away && report.counts.claimed + report.expired == 0 {
            return false;
        }
        let own_fault = report.own_fault.as_ref().map(|fault| fault.code.as_str());
        let rows_hidden = report.rows_hidden.is_some().then_some(ROWS_HIDDEN);
        let run = EndedRun {
            function: Function::Relay,
            run_by: &self.context.claimed_by,
            duration: Duration::from_millis(report.counts.duration_ms),
            error_code: error.map(outbox_store::Error::code).or(own_fault).or(rows_hidden),
            report,
        };
        within(deadlines.query_until, self.context.store.record_run(&run)).await.unwrap_or_else(
            |error| {
                tracing::warn!(
                    error.r#type = error.code(),
                    "could not record the run in outbox.run"
                );
                false
            },
        )
    }
}
