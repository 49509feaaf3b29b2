//! The report of a run: its return value and its log line.

use std::collections::BTreeMap;

use outbox::{Destinations, Failure, Mark};
use outbox_store::{DueDestination, Figures, RefusedTarget, Tally};
use serde::Serialize;

use crate::error::Error;

/// Most unknown destinations in a report. Even with the longest names, it then fits into the run's
/// row.
const MAX_UNKNOWN: usize = 10;

/// The error code of a run from which row security may have hidden messages.
pub const ROWS_HIDDEN: &str = "rows_hidden";

/// What a run did. The counts are of messages; one that was claimed twice in a run counts twice.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct RunReport {
    /// Leased to this run.
    pub claimed: u64,
    /// Accepted by the broker, and marked so.
    pub dispatched: u64,
    /// Failed, and waiting for another attempt.
    pub retried: u64,
    /// Given up.
    pub dead: u64,
    /// Not marked, because the lease was lost to another relay.
    pub fenced: u64,
    /// Released unsent.
    pub released: u64,
    /// Whether nothing was left to claim when the run ended. Messages that are paused or not yet
    /// due don't count. It is false after an error, beside an open breaker, and if the run used the
    /// bookmark without checking it.
    pub drained: bool,
    /// Age of the oldest due message at the end, in seconds by the database's clock; 0 if none is
    /// due, and absent if the query for it failed.
    pub oldest_due_seconds: Option<f64>,
    /// How long the run took, in milliseconds.
    pub duration_ms: u64,
    /// The destinations that have something due, at the end; for metrics, and not part of the
    /// public report.
    #[serde(skip)]
    pub destinations: Vec<DueDestination>,
}

/// A [`RunReport`], with further counts and what the run found wrong with the relay's settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct FullReport {
    /// What the run did.
    #[serde(flatten)]
    pub counts: RunReport,
    /// Messages that failed, or may have, while a later one of their group in the same request was
    /// accepted. Only FIFO targets with the option `batch_groups` have any.
    pub overtaken: u64,
    /// Messages that were older than their destination's `max_age`. They are counted as dead, too.
    pub expired: u64,
    /// The first ten destinations, by name, that have due messages but are not in this relay's
    /// settings.
    pub unknown_destinations: Vec<String>,
    /// The destinations that keep another target than this relay's. It sends nothing there.
    #[serde(skip)]
    pub refused_targets: Vec<RefusedTarget>,
    /// Set if the run ended because the relay has no region or no valid credentials. Report it as a
    /// failure.
    #[serde(skip)]
    pub own_fault: Option<Failure>,
    /// The SQL that shows the relay's login all messages, if row security may hide any from it.
    /// Report it as a failure, but keep running, because the relay sends the messages that it sees.
    #[serde(skip)]
    pub rows_hidden: Option<String>,
    /// Whether this relay's own requests to a destination keep failing.
    #[serde(skip)]
    pub keeps_failing: bool,
    /// Whether the table had no unfinished message at the end, not even a scheduled one.
    #[serde(skip)]
    pub is_idle: bool,
    /// Only for the run's row in `outbox.run`.
    #[serde(skip)]
    pub(crate) by_destination: BTreeMap<String, Figures>,
}

/// What a run did, and the error that ended it, if any.
#[derive(Debug)]
#[must_use = "the run may have failed"]
#[non_exhaustive]
pub struct FinishedRun {
    /// After an error, this counts the marks that the database confirmed. The backlog's age is
    /// absent then.
    pub report: FullReport,
    /// Set if the database failed.
    pub error: Option<Error>,
    /// Whether the run's row was written, which shows that the database takes writes.
    pub is_recorded: bool,
}

impl FullReport {
    /// Adds another run's counts of messages to these.
    pub fn add_counts(&mut self, other: &Self) {
        self.counts.claimed += other.counts.claimed;
        self.counts.dispatched += other.counts.dispatched;
        self.counts.retried += other.counts.retried;
        self.counts.dead += other.counts.dead;
        self.counts.fenced += other.counts.fenced;
        self.counts.released += other.counts.released;
        self.overtaken += other.overtaken;
        self.expired += other.expired;
    }

    /// Whether that destination has refused the relay's target.
    pub fn is_refused(&self, destination: &str) -> bool {
        self.refused_targets.iter().any(|it| it.destination == destination)
    }

    /// Sets what is still due at the end of the run.
    pub(crate) fn set_backlog(&mut self, due: Vec<DueDestination>, known: &Destinations) {
        self.counts.oldest_due_seconds =
            Some(due.iter().map(|d| d.oldest_due_seconds).fold(0.0, f64::max));
        let names = due.iter().map(|due| &due.destination);
        let unknown = names.filter(|name| known.get(name).is_none());
        self.unknown_destinations = unknown.take(MAX_UNKNOWN).cloned().collect();
        for due in &due {
            self.figures(&due.destination).waiting_seconds = Some(due.oldest_due_seconds);
        }
        self.counts.destinations = due;
    }

    /// Withdraws the figures that say that nothing waits, because the run can't know that.
    pub(crate) fn set_rows_hidden(&mut self, statement: String) {
        self.rows_hidden = Some(statement);
        self.counts.drained = false;
        self.counts.oldest_due_seconds.take_if(|_| self.counts.destinations.is_empty());
    }

    /// Counts marks for their destination. They are not written yet, so this includes those that
    /// will be fenced.
    pub(crate) fn count_marks(&mut self, destination: &str, marks: &[(i64, Mark)]) {
        let figures = self.figures(destination);
        for (_, mark) in marks {
            match mark {
                Mark::Dispatched { .. } => figures.published += 1,
                Mark::Retry { .. } | Mark::Dead { .. } => figures.failed += 1,
                Mark::Released => {}
            }
        }
    }

    pub(crate) fn add_expired(&mut self, destination: &str, n_messages: u64) {
        self.expired += n_messages;
        self.counts.dead += n_messages;
        self.figures(destination).failed += n_messages;
    }

    fn figures(&mut self, destination: &str) -> &mut Figures {
        self.by_destination.entry(destination.to_owned()).or_default()
    }

    /// Adds marks that the database has confirmed.
    pub(crate) fn add_tally(&mut self, tally: Tally) {
        self.counts.dispatched += tally.dispatched;
        self.counts.retried += tally.retried;
        self.counts.dead += tally.dead;
        self.counts.fenced += tally.fenced;
        self.counts.released += tally.released;
    }

    /// Logs the report as one line. Keep the field names, because users' dashboards read them.
    pub(crate) fn log(&self) {
        let unknown = &self.unknown_destinations;
        let unknown = (!unknown.is_empty()).then(|| unknown.join(", "));
        tracing::info!(
            claimed = self.counts.claimed,
            dispatched = self.counts.dispatched,
            retried = self.counts.retried,
            dead = self.counts.dead,
            fenced = self.counts.fenced,
            released = self.counts.released,
            overtaken = self.overtaken,
            expired = self.expired,
            drained = self.counts.drained,
            oldest_due_seconds = self.counts.oldest_due_seconds,
            unknown_destinations = unknown,
            duration_ms = self.counts.duration_ms,
            "run finished"
        );
    }
}
