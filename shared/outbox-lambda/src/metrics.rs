//! The released metrics, written to standard output in `CloudWatch`'s embedded format.

use outbox_runtime::DestinationMetrics;

use crate::settings::{Program, Settings};

/// Where a function writes its metrics.
#[derive(Clone, Debug)]
pub struct Metrics(outbox_runtime::FunctionMetrics);

/// A run under way. If it is dropped before it is ended, it is reported as failed.
#[must_use = "a run that is dropped has failed"]
#[derive(Debug)]
pub struct Run<'a>(outbox_runtime::MeasuredRun<'a>);

/// What a run of the relay did.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RunMetrics {
    /// Messages leased to it.
    pub claimed: u64,
    /// Messages that the broker accepted, and that were marked so.
    pub published: u64,
    /// Messages that failed and wait for another attempt.
    pub retried: u64,
    /// Messages that died.
    pub dead: u64,
    /// Messages not marked, because the lease was lost to another relay.
    pub lease_lost: u64,
    /// Messages released unsent.
    pub released: u64,
    /// Age of the oldest due message of all, in seconds; 0 if none is due, `None` if unknown.
    pub oldest_due_seconds: Option<f64>,
    /// Message groups that a dead message holds back; `None` if unknown.
    pub held_groups: Option<u64>,
    /// Destinations whose breaker is open; `None` if unknown.
    pub open_breakers: Option<u64>,
    /// The destinations that get a line of their own. If there are too many, those with the oldest
    /// messages do.
    pub destinations: Vec<DestinationMetrics>,
}

impl Metrics {
    /// Writes under the function's name, which the alarms use.
    pub fn new(settings: &Settings, program: Program) -> Self {
        Self(outbox_runtime::FunctionMetrics::in_namespace(
            settings.metrics_namespace.clone(),
            program,
        ))
    }

    /// Starts the clock of a run.
    pub fn start(&self) -> Run<'_> {
        Run(self.0.start())
    }

    /// Counts a failed send to the wake queue.
    pub fn wake_failed(&self) {
        self.0.wake_failed();
    }
}

impl Run<'_> {
    /// Ends a run of the relay.
    pub fn relayed(self, run: &RunMetrics) {
        self.0.relayed(&run.current());
    }

    /// Ends a run of the relay as failed, and still reports what it did.
    pub fn relay_failed(self, run: &RunMetrics) {
        self.0.relay_failed(&run.current());
    }

    /// Ends a purge that has deleted this many messages.
    pub fn purged(self, n_messages: u64) {
        self.0.purged(n_messages);
    }

    /// Ends an operator's command.
    pub fn answered(self) {
        self.0.answered();
    }
}

impl RunMetrics {
    #[allow(clippy::needless_update, reason = "a metric that is added later gets its default")]
    fn current(&self) -> outbox_runtime::RelayMetrics {
        outbox_runtime::RelayMetrics {
            claimed: self.claimed,
            published: self.published,
            retried: self.retried,
            dead: self.dead,
            lease_lost: self.lease_lost,
            released: self.released,
            oldest_due_seconds: self.oldest_due_seconds,
            held_groups: self.held_groups,
            open_breakers: self.open_breakers,
            // The alarms read these two. This API knows no pauses, so everything counts.
            unpaused_seconds: self.oldest_due_seconds,
            unpaused_breakers: self.open_breakers.unwrap_or_default(),
            destinations: self.destinations.clone(),
            ..outbox_runtime::RelayMetrics::default()
        }
    }
}
