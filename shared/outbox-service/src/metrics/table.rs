//! Every metric of the service, once. `make docs` writes its part of `docs/reference/metrics.md`
//! from this table.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Metric, Registry};

pub(super) type Labels = Vec<(&'static str, String)>;

type Gauge = prometheus_client::metrics::gauge::Gauge<f64, AtomicU64>;

/// The publisher gives up on a call after 25 seconds.
const REQUEST_SECONDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 25.0];

/// A metric that `outbox relay --listen` serves.
#[derive(Debug)]
#[non_exhaustive]
pub struct ServiceMetric {
    pub name: String,
    /// `counter`, `gauge` or `histogram`.
    pub kind: String,
    pub labels: &'static [&'static str],
    pub about: String,
}

/// All metrics of the service, for the manual.
pub fn service_metrics() -> Vec<ServiceMetric> {
    MetricTable::new().described
}

/// A family without labels is a gauge that can be absent.
pub(super) struct MetricTable {
    pub(super) claimed: Counter,
    pub(super) published: Counter,
    pub(super) retried: Counter,
    pub(super) dead: Counter,
    pub(super) expired: Counter,
    pub(super) released: Counter,
    pub(super) overtaken: Counter,
    pub(super) lost_leases: Counter,
    pub(super) sent: Family<Labels, Counter>,
    pub(super) request_duration: Histogram,
    pub(super) backlog_age: Family<Labels, Gauge>,
    pub(super) unpaused_age: Family<Labels, Gauge>,
    pub(super) paused_age: Family<Labels, Gauge>,
    pub(super) held_groups: Family<Labels, Gauge>,
    pub(super) dead_waiting: Family<Labels, Gauge>,
    pub(super) breaker_open: Family<Labels, Gauge>,
    pub(super) unpaused_breakers: Family<Labels, Gauge>,
    pub(super) unknown_destinations: Family<Labels, Gauge>,
    pub(super) sources: Family<Labels, Gauge>,
    pub(super) unvisited_sources: Family<Labels, Gauge>,
    pub(super) invalid_sources: Family<Labels, Gauge>,
    pub(super) worst_sources: Family<Labels, Gauge>,
    pub(super) runs: Counter,
    pub(super) failed_runs: Counter,
    pub(super) last_run: Family<Labels, Gauge>,
    pub(super) destinations: Gauge,
    pub(super) reloads: Counter,
    pub(super) broken_file: Gauge,
    pub(super) purges: Counter,
    pub(super) failed_purges: Counter,
    pub(super) purged: Counter,
    pub(super) archived: Counter,
    pub(super) last_purge: Family<Labels, Gauge>,
    pub(super) build: Family<Labels, Gauge>,
    pub(super) start_time: Gauge,
    pub(super) registry: Registry,
    described: Vec<ServiceMetric>,
}

impl MetricTable {
    /// The library adds `_total` to a counter's name, and a full stop to each text.
    pub(super) fn new() -> Self {
        let mut list = Registrar::default();
        Self {
            claimed: list.plain("outbox_claimed_messages", "Messages claimed. A message claimed twice counts twice"),
            published: list.plain("outbox_published_messages", "Messages that were sent, and marked dispatched"),
            retried: list.plain("outbox_retried_messages", "Messages that failed and will be retried"),
            dead: list.plain("outbox_dead_messages", "Messages that died"),
            expired: list.plain("outbox_expired_messages", "Messages that were older than their destination's `max_age`. They also count as dead"),
            released: list.plain("outbox_released_messages", "Messages released unsent"),
            overtaken: list.plain("outbox_overtaken_messages", "Messages that a later one of their group overtook, on a FIFO target with `batch_groups`"),
            lost_leases: list.plain("outbox_lease_lost", "Messages that another relay claimed before this one could mark them"),
            sent: list.labelled("outbox_sent_messages", &["destination", "outcome"], "Messages in requests to AWS. The outcome is `accepted` or `failed`"),
            request_duration: list.add("outbox_request_duration_seconds", &[], "How long a request to AWS took, including the SDK's retries", Histogram::new(REQUEST_SECONDS)),
            backlog_age: list.labelled("outbox_backlog_age_seconds", &["destination"], "How long the oldest due message has waited. 0 if none is due"),
            unpaused_age: list.labelled("outbox_unpaused_age_seconds", &["destination"], "The backlog's age, leaving out messages that a pause holds"),
            paused_age: list.labelled("outbox_paused_age_seconds", &["destination"], "The backlog's age, counting only messages that a pause holds"),
            held_groups: list.labelled("outbox_held_groups", &["destination"], "Message groups held by a dead message, counted up to 1,000"),
            dead_waiting: list.plain("outbox_dead_waiting", "Dead messages that wait for an operator, without expired and erased ones. They are counted once a minute, up to 1,000 in each outbox. A count that keeps failing gives 1. Absent before the first count"),
            breaker_open: list.labelled("outbox_breaker_open", &["destination"], "1 if messages are due and the circuit breaker is open, else 0. With sources, it is their sum"),
            unpaused_breakers: list.labelled("outbox_unpaused_breakers", &["destination"], "Like `outbox_breaker_open`, but a paused destination doesn't count"),
            unknown_destinations: list.plain("outbox_unknown_destinations", "Destinations that have due messages but are not in this relay's settings"),
            sources: list.plain("outbox_sources", "Sources in the list. Absent with a single outbox"),
            unvisited_sources: list.plain("outbox_sources_unvisited", "Sources whose last visit failed, or whose visit is two minutes late. Absent with a single outbox"),
            invalid_sources: list.plain("outbox_sources_invalid", "Sources that are defined wrongly. Absent with a single outbox"),
            worst_sources: list.labelled("outbox_sources_worst", &["source", "cause"], "Up to ten sources for each cause of an alert. The value is an age in seconds, or a count"),
            runs: list.plain("outbox_runs", "Relay runs that ended, including failed ones. A run lasts a minute. With sources, each sweep counts when it starts"),
            failed_runs: list.plain("outbox_failed_runs", "Relay runs that failed"),
            last_run: list.plain("outbox_last_run_timestamp_seconds", "When the last relay run of this process ended. Absent before the first"),
            destinations: list.plain("outbox_destinations", "Destinations in force"),
            reloads: list.plain("outbox_destinations_reloads", "Changes of the destinations file that took effect"),
            broken_file: list.plain("outbox_destinations_file_broken", "1 while the destinations file is invalid or can't be read, else 0"),
            purges: list.plain("outbox_purges", "Purges that this process attempted"),
            failed_purges: list.plain("outbox_failed_purges", "Purges that failed or could not start"),
            purged: list.plain("outbox_purged_messages", "Messages deleted"),
            archived: list.plain("outbox_archived_messages", "Messages written to the archive"),
            last_purge: list.plain("outbox_last_purge_timestamp_seconds", "When the last purge that this process knows of ended, whoever ran it, and even if it failed. With sources, it is the latest of any source. Until it knows of one, this is the process's start. Absent without a purge login"),
            build: list.labelled("outbox_build_info", &["version"], "Always 1"),
            start_time: list.plain("process_start_time_seconds", "When the process started"),
            registry: list.registry,
            described: list.described,
        }
    }
}

/// Registers metrics, and keeps their descriptions.
#[derive(Default)]
struct Registrar {
    registry: Registry,
    described: Vec<ServiceMetric>,
}

impl Registrar {
    fn plain<M: Metric + Clone + Default>(&mut self, name: &str, about: &str) -> M {
        self.labelled(name, &[], about)
    }

    fn labelled<M: Metric + Clone + Default>(
        &mut self,
        name: &str,
        labels: &'static [&'static str],
        about: &str,
    ) -> M {
        self.add(name, labels, about, M::default())
    }

    fn add<M: Metric + Clone>(
        &mut self,
        name: &str,
        labels: &'static [&'static str],
        about: &str,
        metric: M,
    ) -> M {
        let kind = metric.metric_type();
        let suffix = if kind == MetricType::Counter { "_total" } else { "" };
        self.described.push(ServiceMetric {
            name: format!("{name}{suffix}"),
            kind: kind.as_str().to_owned(),
            labels,
            about: format!("{about}."),
        });
        self.registry.register(name, about, metric.clone());
        metric
    }
}
