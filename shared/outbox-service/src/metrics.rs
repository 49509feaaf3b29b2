//! The service's metrics. The other parts update them as they work, and a scrape only reads them.
//!
//! A label's value is a fixed word, a configured destination or one of the worst sources, so
//! producers can't add series.

mod table;

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use outbox::Destinations;
use outbox_engine::RunProgress;
use outbox_sources::Health;
use outbox_store::DueDestination;
use prometheus_client::encoding::prometheus_text;

use crate::publisher::Answered;
use table::{Labels, MetricTable};
pub use table::{ServiceMetric, service_metrics};

/// The `destination` of all messages whose destination is not in the settings.
const UNKNOWN: &str = "(unknown)";

const OUTCOMES: [&str; 2] = ["accepted", "failed"];

const NO_LABELS: &Labels = &Vec::new();

pub(crate) struct PrometheusMetrics {
    table: MetricTable,
    backlog: Mutex<KnownBacklog>,
}

/// Scans are more frequent than scrapes, so a scan only stores its result, and the scrape sets the
/// gauges from it.
#[derive(Default)]
struct KnownBacklog {
    configured: BTreeSet<String>,
    /// `None` before the first scan and while no outbox is served, because an old result could look
    /// healthy.
    due: Option<Vec<DueDestination>>,
}

impl PrometheusMetrics {
    pub(crate) fn new() -> Self {
        let table = MetricTable::new();
        table.start_time.set(unix_time(SystemTime::now()));
        table
            .build
            .get_or_create(&vec![("version", env!("CARGO_PKG_VERSION").to_owned())])
            .set(1.0);
        Self { table, backlog: Mutex::default() }
    }

    /// Starts the series of new destinations at 0, and ends those of removed ones.
    pub(crate) fn configured(&self, destinations: &Destinations) {
        let names: BTreeSet<_> = destinations.iter().map(|it| it.name.clone()).collect();
        let mut backlog = self.backlog();
        for outcome in OUTCOMES {
            for removed in backlog.configured.difference(&names) {
                self.table.sent.remove(&sent_labels(removed, outcome));
            }
            for name in &names {
                self.table.sent.get_or_create(&sent_labels(name, outcome)).inc_by(0);
            }
        }
        self.table.destinations.set(gauge(names.len()));
        backlog.configured = names;
    }

    pub(crate) fn progress(&self, progress: RunProgress<'_>) {
        let table = &self.table;
        match progress {
            RunProgress::Scanned(due) => self.backlog().due = Some(due.to_vec()),
            RunProgress::Claimed(n_messages) => _ = table.claimed.inc_by(n_messages),
            RunProgress::Marked(tally) => {
                table.published.inc_by(tally.dispatched);
                table.retried.inc_by(tally.retried);
                table.dead.inc_by(tally.dead);
                table.lost_leases.inc_by(tally.fenced);
                table.released.inc_by(tally.released);
            }
            RunProgress::Overtaken(n_messages) => _ = table.overtaken.inc_by(n_messages),
            RunProgress::Expired(n_messages) => {
                table.expired.inc_by(n_messages);
                table.dead.inc_by(n_messages);
            }
        }
    }

    pub(crate) fn answered(&self, request: &Answered<'_>) {
        self.table.request_duration.observe(request.took.as_secs_f64());
        for (outcome, n) in OUTCOMES.into_iter().zip([request.n_accepted, request.n_failed]) {
            self.table.sent.get_or_create(&sent_labels(request.destination, outcome)).inc_by(n);
        }
    }

    pub(crate) fn run_ended(&self, has_failed: bool) {
        self.table.runs.inc();
        self.table.last_run.get_or_create(NO_LABELS).set(unix_time(SystemTime::now()));
        self.table.failed_runs.inc_by(has_failed.into());
    }

    pub(crate) fn forget_backlog(&self) {
        self.backlog().due = None;
    }

    /// Unlike the backlog, it outlasts a failed run. Otherwise an outage would resolve its alert.
    pub(crate) fn dead_waiting(&self, n_messages: Option<u64>) {
        match n_messages {
            Some(n) => _ = self.table.dead_waiting.get_or_create(NO_LABELS).set(gauge(n)),
            None => self.table.dead_waiting.clear(),
        }
    }

    pub(crate) fn sources(&self, health: &Health) {
        let table = &self.table;
        // The lock keeps a scrape from seeing half of the list.
        let _lock = self.backlog();
        table.sources.get_or_create(NO_LABELS).set(gauge(health.n_sources));
        table.unvisited_sources.get_or_create(NO_LABELS).set(gauge(health.n_unvisited));
        table.invalid_sources.get_or_create(NO_LABELS).set(gauge(health.n_invalid));
        table.worst_sources.clear();
        for trouble in &health.worst {
            let labels =
                vec![("source", trouble.source.clone()), ("cause", trouble.cause.to_owned())];
            table.worst_sources.get_or_create(&labels).set(trouble.value);
        }
    }

    pub(crate) fn reloaded(&self) {
        self.table.reloads.inc();
    }

    pub(crate) fn file_is_broken(&self, is_broken: bool) {
        self.table.broken_file.set(f64::from(is_broken));
    }

    pub(crate) fn purged(&self, n_purged: u64, n_archived: u64) {
        self.table.purged.inc_by(n_purged);
        self.table.archived.inc_by(n_archived);
    }

    pub(crate) fn purge_ended(&self, has_failed: bool) {
        self.table.purges.inc();
        self.table.failed_purges.inc_by(has_failed.into());
    }

    /// Notes when anyone last purged.
    pub(crate) fn last_purge_ended_at(&self, time: SystemTime) {
        self.table.last_purge.get_or_create(NO_LABELS).set(unix_time(time));
    }

    /// All metrics in Prometheus's text format.
    pub(crate) fn text(&self) -> String {
        let backlog = self.backlog();
        self.set_backlog_gauges(&backlog);
        let mut text = String::new();
        prometheus_text::encode(&mut text, &self.table.registry).expect("a string takes any text");
        text
    }

    fn set_backlog_gauges(&self, backlog: &KnownBacklog) {
        let table = &self.table;
        let by_destination = [
            &table.backlog_age,
            &table.unpaused_age,
            &table.paused_age,
            &table.held_groups,
            &table.breaker_open,
            &table.unpaused_breakers,
        ];
        table.unknown_destinations.clear();
        for family in by_destination {
            family.clear();
        }

        let KnownBacklog { configured, due: Some(due) } = backlog else { return };
        for name in configured.iter().map(String::as_str).chain([UNKNOWN]) {
            for family in by_destination {
                family.get_or_create(&destination_label(name)).set(0.0);
            }
        }

        let n_unknown = table.unknown_destinations.get_or_create_owned(NO_LABELS);
        for due in due {
            let is_known = configured.contains(&due.destination);
            n_unknown.inc_by(f64::from(!is_known));
            let labels = destination_label(if is_known { &due.destination } else { UNKNOWN });
            let by_pause = if due.paused { &table.paused_age } else { &table.unpaused_age };
            for family in [&table.backlog_age, by_pause] {
                let age = family.get_or_create_owned(&labels);
                age.set(age.get().max(due.oldest_due_seconds));
            }

            let is_open = due.breaker.is_open();
            table.held_groups.get_or_create(&labels).inc_by(gauge(due.held_groups));
            table.breaker_open.get_or_create(&labels).inc_by(f64::from(is_open));
            table
                .unpaused_breakers
                .get_or_create(&labels)
                .inc_by(f64::from(is_open && !due.paused));
        }
    }

    fn backlog(&self) -> MutexGuard<'_, KnownBacklog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn destination_label(name: &str) -> Labels {
    vec![("destination", name.to_owned())]
}

fn sent_labels(destination: &str, outcome: &str) -> Labels {
    vec![("destination", destination.to_owned()), ("outcome", outcome.to_owned())]
}

fn gauge(count: impl TryInto<u32>) -> f64 {
    count.try_into().unwrap_or(u32::MAX).into()
}

fn unix_time(time: SystemTime) -> f64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

#[cfg(test)]
mod tests;
