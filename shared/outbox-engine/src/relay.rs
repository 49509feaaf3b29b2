//! The public entry point: the engine (`engine.rs`) on Postgres.

use std::time::{Duration, Instant};

use outbox::{Destinations, RunPolicy};
use outbox_publish::Publish;
use outbox_store::Store;
use tokio_util::sync::CancellationToken;

use crate::context::RelayContext;
use crate::deadlines::RunDeadlines;
use crate::engine::Engine;
use crate::error::Error;
use crate::progress::{Observer, RunProgress};
use crate::report::{FinishedRun, FullReport, RunReport};

/// The engine: built once, run many times. Several may run at once, in one process or in many.
pub struct Relay<P> {
    engine: Engine<P, Store>,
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
        let observer: Observer = Box::new(|_| ());
        let store = store.for_destinations(&destinations);
        let context = RelayContext {
            store,
            publisher,
            destinations,
            policy,
            claimed_by,
            observer,
            is_transient: None,
        };
        Self { engine: Engine::new(context) }
    }

    /// Calls `observer` at each step of a run. It must return at once.
    #[must_use]
    pub fn observed_by(
        mut self,
        observer: impl Fn(RunProgress<'_>) + Send + Sync + 'static,
    ) -> Self {
        self.engine.context.observer = Box::new(observer);
        self
    }

    /// Makes a run retry these database errors for as long as it lingers. That suits a host that
    /// can't start the next run itself.
    #[must_use]
    pub fn outlasting(
        mut self,
        is_transient: impl Fn(&outbox_store::Error) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.engine.context.is_transient = Some(Box::new(is_transient));
        self
    }

    /// Publishes what is due, and keeps polling for the policy's linger time. It ends early at the
    /// margin before `deadline`, or at `stop`. Logs and returns the report. To detect invalid
    /// credentials, use [`Relay::run_for`].
    ///
    /// # Errors
    /// [`Error`], if the database failed. Messages that were accepted but not marked are sent again
    /// after the lease, with the same ids. To get the counts of a failed run, use
    /// [`Relay::run_and_report`].
    ///
    /// # Cancellation
    /// Use `stop`: requests in flight are awaited and marked, and the rest is released. If the
    /// future is dropped, all unmarked messages are claimed again after the lease.
    pub async fn run(
        &self,
        deadline: Option<Instant>,
        stop: &CancellationToken,
    ) -> Result<RunReport, Error> {
        let linger = self.engine.context.policy.linger;
        self.run_for(linger, deadline, stop).await.map(|report| report.counts)
    }

    /// Like [`Relay::run`], but lingers for `linger`. Its report also shows invalid credentials and
    /// unknown destinations.
    ///
    /// # Errors
    /// See [`Relay::run`], also for cancellation.
    pub async fn run_for(
        &self,
        linger: Duration,
        deadline: Option<Instant>,
        stop: &CancellationToken,
    ) -> Result<FullReport, Error> {
        let FinishedRun { report, error, .. } = self.run_and_report(linger, deadline, stop).await;
        match error {
            Some(error) => Err(error),
            None => Ok(report),
        }
    }

    /// Like [`Relay::run_for`], but returns the report of a failed run too. Use it if you count
    /// dead messages, because a run can mark some dead and then lose the database.
    ///
    /// # Cancellation
    /// See [`Relay::run`].
    pub async fn run_and_report(
        &self,
        linger: Duration,
        deadline: Option<Instant>,
        stop: &CancellationToken,
    ) -> FinishedRun {
        self.engine.run(linger, deadline.map(Into::into), stop).await
    }

    /// Replaces the policy for the next runs.
    pub fn set_policy(&mut self, policy: RunPolicy) {
        self.engine.context.policy = policy;
    }

    /// Like [`Relay::run_and_report`], for a relay that takes turns with others. It never lingers,
    /// and stops claiming after `length`, unless a slow destination extends the turn. `store` is
    /// the same outbox as before, on the connections that it may use now.
    pub async fn take_turn(
        &mut self,
        store: Store,
        length: Duration,
        deadline: Instant,
        stop: &CancellationToken,
    ) -> FinishedRun {
        self.engine.context.store = store.for_destinations(&self.engine.context.destinations);
        let now = tokio::time::Instant::now();
        let deadlines = RunDeadlines::new(now, Some(deadline.into()), &self.engine.context.policy);
        self.engine.run_within(deadlines.for_turn(now, length), stop).await
    }
}
