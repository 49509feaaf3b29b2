//! Every metric, once: its name, its unit and what it says.
//!
//! Names follow OpenTelemetry's form: dots, no unit and no `_total` in the name. `make docs` writes
//! `docs/reference/metrics.md` from this table.

/// One metric.
#[derive(Debug, PartialEq, Eq)]
pub struct Metric {
    /// Its name in `CloudWatch`, and its member in the line.
    pub name: &'static str,
    /// The unit of its values.
    pub unit: Unit,
    /// The functions that write it.
    pub written_by: &'static [&'static str],
    /// Whether it is also written for each destination.
    pub is_per_destination: bool,
    /// What it says, in one sentence.
    pub about: &'static str,
}

/// The units that `CloudWatch` knows and we use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// How many.
    Count,
    /// How long, in seconds and parts of them.
    Seconds,
}

impl Unit {
    /// Its name in `CloudWatch`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Count => "Count",
            Self::Seconds => "Seconds",
        }
    }
}

const EVERY_FUNCTION: &[&str] = &["relay", "purge", "admin"];
const RELAY: &[&str] = &["relay"];
const PURGE: &[&str] = &["purge"];

const fn count(
    name: &'static str,
    written_by: &'static [&'static str],
    about: &'static str,
) -> Metric {
    Metric { name, unit: Unit::Count, written_by, is_per_destination: false, about }
}

const fn seconds(
    name: &'static str,
    written_by: &'static [&'static str],
    about: &'static str,
) -> Metric {
    Metric { unit: Unit::Seconds, ..count(name, written_by, about) }
}

pub(super) const RUNS: Metric =
    count("outbox.run.count", EVERY_FUNCTION, "1 for every run, including failed ones.");

pub(super) const FAILED_RUNS: Metric = count(
    "outbox.run.failed",
    EVERY_FUNCTION,
    "1 if the run failed or panicked, else 0. A failed relay run still reports its message counts, unless it panicked.",
);

pub(super) const DURATION: Metric =
    seconds("outbox.run.duration", EVERY_FUNCTION, "How long the run took.");

pub(super) const CLAIMED: Metric = count(
    "outbox.claimed.messages",
    RELAY,
    "Messages claimed. A message claimed twice counts twice.",
);

pub(super) const PUBLISHED: Metric =
    count("outbox.published.messages", RELAY, "Messages that were sent, and marked dispatched.");

pub(super) const RETRIED: Metric =
    count("outbox.retried.messages", RELAY, "Messages that failed and will be retried.");

pub(super) const DEAD: Metric =
    count("outbox.dead.messages", RELAY, "Messages that died in this run.");

pub(super) const LOST_LEASES: Metric = count(
    "outbox.lease.lost",
    RELAY,
    "Messages that another relay claimed before this run could mark them.",
);

pub(super) const RELEASED: Metric =
    count("outbox.released.messages", RELAY, "Messages released unsent.");

pub(super) const OVERTAKEN: Metric = count(
    "outbox.overtaken.messages",
    RELAY,
    "Messages that a later one of their group overtook, on a FIFO target with `batch_groups`. Absent if there were none.",
);

pub(super) const EXPIRED: Metric = count(
    "outbox.expired.messages",
    RELAY,
    "Messages that were older than their destination's `max_age`. They also count as dead. Absent if there were none.",
);

pub(super) const BACKLOG_AGE: Metric = Metric {
    name: "outbox.backlog.age",
    unit: Unit::Seconds,
    written_by: RELAY,
    is_per_destination: true,
    about: "How long the oldest due message has waited when the run ends. 0 if none is due, absent if unknown.",
};

pub(super) const UNPAUSED_AGE: Metric = seconds(
    "outbox.unpaused.age",
    RELAY,
    "The backlog's age, leaving out messages that a pause holds. Absent if unknown.",
);

pub(super) const PAUSED_AGE: Metric = seconds(
    "outbox.paused.age",
    RELAY,
    "The backlog's age, counting only messages that a pause holds. Absent if there are none.",
);

pub(super) const HELD_GROUPS: Metric =
    count("outbox.held.groups", RELAY, "Message groups held by a dead message. Absent if unknown.");

pub(super) const DEAD_WAITING: Metric = count(
    "outbox.dead.waiting",
    RELAY,
    "Dead messages that wait for an operator, without expired and erased ones, up to 1,000 in each outbox. A woken run counts them only if one dies. A count that keeps failing gives 1. Absent if there are none.",
);

pub(super) const OPEN_BREAKERS: Metric = count(
    "outbox.breaker.open",
    RELAY,
    "Destinations with an open circuit breaker. Absent if unknown.",
);

pub(super) const UNPAUSED_BREAKERS: Metric = count(
    "outbox.unpaused.breakers",
    RELAY,
    "Destinations with an open circuit breaker that are not paused. Absent if there are none.",
);

pub(super) const FAILED_WAKES: Metric = count(
    "outbox.wake.failed",
    &["relay", "admin"],
    "1 for every failed send to the wake queue. Absent otherwise.",
);

pub(super) const UNVISITED_SOURCES: Metric = count(
    "outbox.sources.unvisited",
    RELAY,
    "Sources that failed, or that a sweep had no time for. Absent if there were none.",
);

pub(super) const INVALID_SOURCES: Metric = count(
    "outbox.sources.invalid",
    RELAY,
    "Sources that are defined wrongly, counted in each timer run. Absent if there are none.",
);

pub(super) const PURGED: Metric = count("outbox.purged.messages", PURGE, "Messages deleted.");

/// All metrics, in the order of `docs/reference/metrics.md`.
pub const ALL: &[&Metric] = &[
    &RUNS,
    &FAILED_RUNS,
    &DURATION,
    &CLAIMED,
    &PUBLISHED,
    &RETRIED,
    &DEAD,
    &LOST_LEASES,
    &RELEASED,
    &OVERTAKEN,
    &EXPIRED,
    &BACKLOG_AGE,
    &UNPAUSED_AGE,
    &PAUSED_AGE,
    &HELD_GROUPS,
    &DEAD_WAITING,
    &OPEN_BREAKERS,
    &UNPAUSED_BREAKERS,
    &FAILED_WAKES,
    &UNVISITED_SOURCES,
    &INVALID_SOURCES,
    &PURGED,
];

/// Names of dimensions.
pub(super) mod dimension {
    /// The function's name in Lambda.
    pub(in crate::telemetry::metrics) const SERVICE: &str = "service";
    /// A destination's logical name.
    pub(in crate::telemetry::metrics) const DESTINATION: &str = "destination";
}
