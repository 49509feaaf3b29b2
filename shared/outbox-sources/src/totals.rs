//! Adds up the relay's visits, so that the number of metrics and log lines doesn't grow with the
//! sources.
//!
//! A *source* is one of many outboxes that a relay serves.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::{Duration, Instant};

use outbox_engine::FullReport;
use outbox_runtime::advice::Failure;
use outbox_store::DueDestination;

use crate::listing::{Listing, MOST_NAMED, UNNAMED};
use crate::scheduler::Name;
use crate::visitor::{VisitReport, rows_hidden};

/// Sources that are named for each cause. Each is a series of the service's metrics.
const NAMED_FOR_A_CAUSE: usize = 10;

/// A shorter wait is normal, and would in time give every source a series.
const LONG_WAIT_SECONDS: f64 = 60.0;

/// How long a source is named after one of its messages died.
const DEAD_NAMED_FOR: Duration = Duration::from_mins(10);

/// The counts of all visits, and the backlog of each source after its latest visit.
#[derive(Default)]
pub struct Totals {
    sum: FullReport,
    due: HashMap<Name, Vec<DueDestination>>,
    /// The sources whose latest visit did not show that nothing is left.
    undrained: HashSet<Name>,
    /// The sources whose messages row security hides, and since when that is known.
    hidden: HashMap<Name, Instant>,
    /// How many messages died, and when the last did.
    dead: HashMap<Name, (u64, Instant)>,
    /// How many dead messages wait, and when they were counted.
    dead_waiting: HashMap<Name, (u64, Instant)>,
    n_logged: usize,
    /// Visits that succeeded.
    pub n_served: u64,
}

/// The state of many sources, in a size that doesn't depend on their number.
#[derive(Debug, Default)]
pub struct Health {
    pub n_sources: usize,
    /// Those that fail or are overdue.
    pub n_unvisited: usize,
    /// Those that are defined wrongly.
    pub n_invalid: usize,
    /// The worst sources for each cause.
    pub worst: Vec<TroubledSource>,
}

/// Why a source needs attention.
#[derive(Debug, PartialEq)]
pub struct TroubledSource {
    pub source: String,
    /// One of a few words.
    pub cause: &'static str,
    /// Seconds or a count.
    pub value: f64,
}

impl Totals {
    pub fn add(&mut self, name: &Name, visited: &VisitReport) {
        let (report, is_served) = (&visited.report, visited.is_served());
        self.n_served += u64::from(is_served);
        if let Some(n_waiting) = visited.n_dead_waiting {
            self.dead_waiting.insert(name.clone(), (n_waiting, Instant::now()));
        }
        if &**name == UNNAMED {
            return self.sum.clone_from(report);
        }
        self.sum.add_counts(report);
        self.sum.own_fault = self.sum.own_fault.take().or(report.own_fault.clone());
        if !report.counts.destinations.is_empty() {
            self.due.insert(name.clone(), report.counts.destinations.clone());
        } else if report.counts.oldest_due_seconds.is_some() {
            self.due.remove(name);
        }
        if is_served && report.counts.drained {
            self.undrained.remove(name);
        } else {
            self.undrained.insert(name.clone());
        }
        match rows_hidden(report) {
            Some(failure) if !self.hidden.contains_key(name) => {
                self.hidden.insert(name.clone(), Instant::now());
                self.log_failure(&failure);
            }
            None if is_served => _ = self.hidden.remove(name),
            _ => {}
        }
        if report.counts.dead > 0 {
            let n_before = self.dead.get(name).map_or(0, |(n_dead, _)| *n_dead);
            self.dead.insert(name.clone(), (n_before + report.counts.dead, Instant::now()));
        }
    }

    /// Logs the failure of the source in scope, unless this sweep has logged too many.
    pub fn log_failure(&mut self, failure: &Failure) {
        self.n_logged += 1;
        if self.n_logged <= MOST_NAMED {
            tracing::error!(error.r#type = failure.code, error = failure.message, "source failed");
        }
    }

    /// Forgets the sources that are no longer served, and allows new log lines.
    pub fn start_sweep(&mut self, listing: &Listing) {
        self.n_logged = 0;
        self.due.retain(|name, _| listing.outboxes.contains_key(&**name));
        self.undrained.retain(|name| listing.outboxes.contains_key(&**name));
        self.hidden.retain(|name, _| listing.outboxes.contains_key(&**name));
        self.dead.retain(|_, (_, at)| at.elapsed() < DEAD_NAMED_FOR);
        self.dead_waiting.retain(|name, _| listing.outboxes.contains_key(&**name));
    }

    /// The dead messages that wait, by each source's latest count. `None` before the first.
    pub fn n_dead_waiting(&self) -> Option<u64> {
        self.dead_waiting.values().map(|(n_waiting, _)| *n_waiting).reduce(|sum, n| sum + n)
    }

    /// Whether that source's dead messages were counted within this time.
    pub fn has_counted_dead(&self, name: &Name, within: Duration) -> bool {
        self.dead_waiting.get(name).is_some_and(|(_, at)| at.elapsed() < within)
    }

    /// The report of a single outbox's latest visit.
    pub fn of_single(&self) -> FullReport {
        self.sum.clone()
    }

    /// The sum. Its age is the worst one, and it lists a destination once for each source that has
    /// due messages there.
    pub fn of_sources(&self) -> FullReport {
        let mut report = self.sum.clone();
        report.counts.destinations = self.due.values().flatten().cloned().collect();
        let ages = report.counts.destinations.iter().map(|due| due.oldest_due_seconds);
        report.counts.oldest_due_seconds = (self.n_served > 0).then(|| ages.fold(0.0, f64::max));
        report.counts.drained =
            self.n_served > 0 && self.due.is_empty() && self.undrained.is_empty();
        report
    }

    /// Adds the sources whose messages row security hides to those that the scheduler calls
    /// unvisited, so that they raise the same alarm.
    pub fn and_hidden(&self, unvisited: BTreeMap<Name, Duration>) -> BTreeMap<Name, Duration> {
        let hidden = self.hidden.iter().map(|(name, since)| (name.clone(), since.elapsed()));
        hidden.chain(unvisited).collect()
    }

    /// `unvisited` comes from [`Self::and_hidden`]. Its newest are named, so that old failures can't hide
    /// a new one.
    #[expect(clippy::cast_precision_loss, reason = "counts for a gauge")]
    pub fn health(&self, listing: &Listing, unvisited: &BTreeMap<Name, Duration>) -> Health {
        let mut newest: Vec<_> = unvisited.iter().collect();
        newest.sort_by_key(|(_, age)| **age);
        let newest = newest.into_iter().map(|(name, age)| (&**name, age.as_secs_f64()));
        let dead = self.dead.iter().map(|(name, (n_dead, _))| (&**name, *n_dead as f64));
        let waiting = self.dead_waiting.iter().filter(|(_, (n_waiting, _))| *n_waiting > 0);
        let waiting = waiting.map(|(name, (n_waiting, _))| (&**name, *n_waiting as f64));
        let worst = [
            first("unvisited", newest),
            first("invalid", listing.broken.keys().map(|name| (&**name, 1.0))),
            largest("dead_messages", dead),
            largest("dead_waiting", waiting),
            self.worst("backlog_age", |due| long_wait(due).filter(|_| !due.paused)),
            self.worst("paused", |due| long_wait(due).filter(|_| due.paused)),
            self.worst("held_groups", |due| {
                (due.held_groups > 0).then_some(due.held_groups as f64)
            }),
            self.worst("breaker_open", |due| (due.breaker.is_open() && !due.paused).then_some(1.0)),
        ];
        Health {
            n_sources: listing.outboxes.len() + listing.broken.len(),
            n_unvisited: unvisited.len(),
            n_invalid: listing.broken.len(),
            worst: worst.into_iter().flatten().collect(),
        }
    }

    /// A source's value is that of its worst destination.
    fn worst(
        &self,
        cause: &'static str,
        value: fn(&DueDestination) -> Option<f64>,
    ) -> Vec<TroubledSource> {
        let values = self.due.iter().filter_map(|(name, due)| {
            Some((&**name, due.iter().filter_map(value).reduce(f64::max)?))
        });
        largest(cause, values)
    }
}

fn long_wait(due: &DueDestination) -> Option<f64> {
    (due.oldest_due_seconds >= LONG_WAIT_SECONDS).then_some(due.oldest_due_seconds)
}

fn largest<'a>(
    cause: &'static str,
    values: impl Iterator<Item = (&'a str, f64)>,
) -> Vec<TroubledSource> {
    let mut values: Vec<_> = values.collect();
    values.sort_by(|a, b| b.1.total_cmp(&a.1).then(a.0.cmp(b.0)));
    first(cause, values.into_iter())
}

fn first<'a>(
    cause: &'static str,
    values: impl Iterator<Item = (&'a str, f64)>,
) -> Vec<TroubledSource> {
    let named = values.take(NAMED_FOR_A_CAUSE);
    named
        .map(|(source, value)| TroubledSource { source: source.to_owned(), cause, value })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scheduler::VisitOutcome;

    #[test]
    fn the_totals_report_drained_only_if_the_latest_visit_to_each_source_drained_it() {
        let mut totals = Totals::default();
        for (source, drained, are_all_drained) in
            [("a", false, false), ("b", true, false), ("a", true, true)]
        {
            let mut visited = VisitReport {
                report: FullReport::default(),
                outcome: VisitOutcome::DONE,
                is_recorded: true,
                is_read_only: false,
                n_dead_waiting: None,
            };
            visited.report.counts.drained = drained;
            totals.add(&source.into(), &visited);
            assert_eq!(totals.of_sources().counts.drained, are_all_drained);
        }
    }

    #[test]
    fn only_the_ten_newest_unvisited_sources_are_named() {
        let unvisited = (0..1_000).map(|n| (n.to_string().into(), Duration::from_secs(1_000 - n)));
        let health = Totals::default().health(&Listing::default(), &unvisited.collect());
        assert_eq!((health.n_unvisited, health.worst.len()), (1_000, 10));
        assert_eq!(
            health.worst[0],
            TroubledSource { source: "999".to_owned(), cause: "unvisited", value: 1.0 }
        );
    }
}
