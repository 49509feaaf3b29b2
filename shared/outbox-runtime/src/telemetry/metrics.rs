//! Metrics. Each run of a function writes them to standard output, and Lambda passes them to
//! `CloudWatch`. That needs no call, permission or endpoint.
//!
//! ```text
//! let run = metrics.start();
//! ...
//! run.relayed(&measured);     // one line for the run, and one for the age of each destination
//! ```
//!
//! A run that is dropped instead, by an error, a panic or a cancellation, writes a line that
//! reports a failure. `table.rs` has the names and units, `selection.rs` decides which are written,
//! and `line.rs` has the rules for a line.

mod line;
mod selection;
mod table;

use std::io::{self, Write};
use std::time::{Instant, SystemTime};

pub use table::{ALL, Metric, Unit};

use line::Measured::{Count, Seconds};
use line::{Measured, render};
use selection::Selection;
use table::dimension;

use crate::invocation::function_name;
use crate::settings::{Program, Settings};

/// The most destinations that get a line of their own, because each is a metric to pay for.
const MAX_DESTINATIONS: usize = 50;

/// Where a function writes its metrics. It has no state: a run's values are gone with its lines.
#[derive(Clone, Debug)]
pub struct FunctionMetrics {
    namespace: Option<String>,
    service: String,
    selection: Selection,
}

/// A run under way, and its clock.
#[must_use = "a run that is dropped has failed"]
#[derive(Debug)]
pub struct MeasuredRun<'a> {
    metrics: &'a FunctionMetrics,
    started: Instant,
    has_ended: bool,
}

/// What a run of the relay did.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RelayMetrics {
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
    /// Messages that a later one of their FIFO group overtook.
    pub overtaken: u64,
    /// Dead messages that were older than their destination's `max_age`.
    pub expired: u64,
    /// Age of the oldest due message of all, in seconds; 0 if none is due, `None` if unknown.
    pub oldest_due_seconds: Option<f64>,
    /// The same age, leaving out paused destinations.
    pub unpaused_seconds: Option<f64>,
    /// Age of the oldest due message that a pause holds, or 0.
    pub paused_seconds: f64,
    /// Message groups that a dead message holds back; `None` if unknown.
    pub held_groups: Option<u64>,
    /// Dead messages that wait for an operator; 0 if they were not counted.
    pub dead_waiting: u64,
    /// Destinations whose breaker is open; `None` if unknown.
    pub open_breakers: Option<u64>,
    /// Destinations whose breaker is open and that are not paused.
    pub unpaused_breakers: u64,
    /// The destinations that get a line of their own. If there are too many, those with the oldest
    /// messages do.
    pub destinations: Vec<DestinationMetrics>,
}

/// What a run found at one destination.
#[derive(Clone, Debug, PartialEq)]
pub struct DestinationMetrics {
    /// Its logical name.
    pub name: String,
    /// Age of its oldest due message, in seconds; 0 if none is due, `None` if unknown.
    pub oldest_due_seconds: Option<f64>,
}

impl FunctionMetrics {
    /// Writes under the function's name, which the alarms use.
    pub fn new(settings: &Settings, program: Program) -> Self {
        Self::in_namespace(settings.metrics_namespace.clone(), program)
    }

    /// The same without settings. With no namespace, it writes nothing.
    pub fn in_namespace(namespace: Option<String>, program: Program) -> Self {
        if namespace.is_some() {
            warn_of_dropped_metrics();
        }
        Self { namespace, service: function_name(program), selection: Selection::from_env(program) }
    }

    /// Starts the clock of a run.
    pub fn start(&self) -> MeasuredRun<'_> {
        MeasuredRun { metrics: self, started: Instant::now(), has_ended: false }
    }

    /// Counts a failed send to the wake queue.
    pub fn wake_failed(&self) {
        write(self.line(None, &[(&table::FAILED_WAKES, Count(1))]));
    }

    /// Counts the sources that an invocation failed to serve. Only the timer's invocation counts
    /// those that are defined wrongly.
    pub fn sources(&self, n_unvisited: u64, n_invalid: Option<u64>) {
        let mut values = vec![
            (&table::UNVISITED_SOURCES, Count(n_unvisited)),
            (&table::INVALID_SOURCES, Count(n_invalid.unwrap_or_default())),
        ];
        values.retain(|(_, value)| !value.is_zero());
        write(self.line(None, &values));
    }

    fn line(
        &self,
        destination: Option<&str>,
        values: &[(&'static Metric, Measured)],
    ) -> Option<String> {
        let namespace = self.namespace.as_deref()?;
        let mut dimensions = vec![(dimension::SERVICE, self.service.as_str())];
        dimensions.extend(destination.map(|name| (dimension::DESTINATION, name)));
        let mut values = values.to_vec();
        values.retain(|(metric, value)| self.selection.includes(metric, *value));
        render(namespace, SystemTime::now(), &dimensions, &values)
    }

    /// The destinations' lines, and how many are left out. Those with the youngest messages are
    /// left out first.
    fn destination_lines(&self, destinations: &[DestinationMetrics]) -> (Vec<String>, usize) {
        let age = |of: &&DestinationMetrics| of.oldest_due_seconds.unwrap_or_default();
        // A destination without a name would count towards the overall age.
        let is_named = |of: &&DestinationMetrics| !of.name.trim().is_empty();
        let mut oldest_first: Vec<_> = destinations.iter().filter(is_named).collect();
        oldest_first.retain(|of| self.selection == Selection::All || age(of) > 0.0);
        oldest_first.sort_by(|a, b| age(b).total_cmp(&age(a)));
        let n_left_out = oldest_first.len().saturating_sub(MAX_DESTINATIONS);
        let lines = oldest_first.into_iter().take(MAX_DESTINATIONS).filter_map(|of| {
            self.line(Some(&of.name), &[(&table::BACKLOG_AGE, Seconds(of.oldest_due_seconds?))])
        });
        (lines.collect(), n_left_out)
    }
}

impl MeasuredRun<'_> {
    /// Ends a run of the relay.
    pub fn relayed(self, run: &RelayMetrics) {
        self.end_relay(false, run);
    }

    /// Ends a run of the relay as failed, and still reports what it did.
    pub fn relay_failed(self, run: &RelayMetrics) {
        self.end_relay(true, run);
    }

    fn end_relay(mut self, has_failed: bool, run: &RelayMetrics) {
        let mut values = vec![
            (&table::CLAIMED, Count(run.claimed)),
            (&table::PUBLISHED, Count(run.published)),
            (&table::RETRIED, Count(run.retried)),
            (&table::DEAD, Count(run.dead)),
            (&table::LOST_LEASES, Count(run.lease_lost)),
            (&table::RELEASED, Count(run.released)),
        ];

        // Writing 0 would make every relay pay for these metrics.
        let rare = [
            (&table::OVERTAKEN, Count(run.overtaken)),
            (&table::EXPIRED, Count(run.expired)),
            (&table::DEAD_WAITING, Count(run.dead_waiting)),
            (&table::PAUSED_AGE, Seconds(run.paused_seconds)),
            (&table::UNPAUSED_BREAKERS, Count(run.unpaused_breakers)),
        ];
        values.extend(rare.into_iter().filter(|(_, value)| !value.is_zero()));
        values.extend(run.oldest_due_seconds.map(|age| (&table::BACKLOG_AGE, Seconds(age))));
        values.extend(run.unpaused_seconds.map(|age| (&table::UNPAUSED_AGE, Seconds(age))));
        values.extend(run.held_groups.map(|n| (&table::HELD_GROUPS, Count(n))));
        values.extend(run.open_breakers.map(|n| (&table::OPEN_BREAKERS, Count(n))));
        self.end(has_failed, &values);

        let (lines, n_left_out) = self.metrics.destination_lines(&run.destinations);
        if n_left_out > 0 && !lines.is_empty() {
            tracing::info!(
                n_left_out,
                "too many destinations: some get no per-destination metrics"
            );
        }
        write(lines);
    }

    /// Ends a purge that has deleted this many messages.
    pub fn purged(mut self, n_messages: u64) {
        self.end(false, &[(&table::PURGED, Count(n_messages))]);
    }

    /// Ends a purge that failed after it had deleted messages.
    pub fn failed_after_purging(mut self, n_messages: u64) {
        self.end(true, &[(&table::PURGED, Count(n_messages))]);
    }

    /// Ends a command of an operator.
    pub fn answered(mut self) {
        self.end(false, &[]);
    }

    /// Ends a run without counting it.
    pub fn discard(mut self) {
        self.has_ended = true;
    }

    fn end(&mut self, has_failed: bool, values: &[(&'static Metric, Measured)]) {
        self.has_ended = true;
        let mut all = vec![
            (&table::RUNS, Count(1)),
            (&table::FAILED_RUNS, Count(has_failed.into())),
            (&table::DURATION, Seconds(self.started.elapsed().as_secs_f64())),
        ];
        all.extend_from_slice(values);
        write(self.metrics.line(None, &all));
    }
}

impl Drop for MeasuredRun<'_> {
    /// A run that was never ended has failed.
    fn drop(&mut self) {
        if !self.has_ended {
            self.end(true, &[]);
        }
    }
}

/// Metric lines have no level, so Lambda treats them as `INFO` and drops them at a higher level.
fn warn_of_dropped_metrics() {
    let level = std::env::var("AWS_LAMBDA_LOG_LEVEL").unwrap_or_default();
    if ["WARN", "ERROR", "FATAL"].contains(&level.to_ascii_uppercase().as_str()) {
        tracing::error!(
            application_log_level = level,
            "Lambda's log level drops all metrics; set ApplicationLogLevel to INFO and use \
             OUTBOX_LOG_LEVEL to reduce logs"
        );
    }
}

/// Writes each line in one piece, so that no other can interleave. Errors are ignored, because a
/// log line would fail too.
fn write(lines: impl IntoIterator<Item = String>) {
    let mut stdout = io::stdout().lock();
    for line in lines {
        drop(stdout.write_all(format!("{line}\n").as_bytes()));
    }
}

#[cfg(test)]
mod tests;
