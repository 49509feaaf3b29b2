//! Adds up the visits to many sources, so that the number of metrics and log lines doesn't grow with them.

use std::collections::{BTreeMap, HashMap, HashSet};

use outbox_engine::FullReport;
use outbox_ops::{Failure, naming_source};
use outbox_runtime::logs;
use outbox_store::DueDestination;

use crate::visitor::Turn;

/// Failures that get a log line of their own, in one sweep. `outbox status` names them all.
const MOST_LOGGED: usize = 20;

/// The counts of all visits, and the state of each source after its latest visit.
#[derive(Default)]
pub struct Totals {
    sum: FullReport,
    due: HashMap<String, Vec<DueDestination>>,
    /// The sources whose latest visit did not show that nothing is left.
    undrained: HashSet<String>,
    n_logged: usize,
    /// The sources whose latest visit failed.
    pub failed: BTreeMap<String, Failure>,
    /// Visits that succeeded.
    pub n_visits: u64,
}

impl Totals {
    /// Counts a visit.
    pub fn add(&mut self, name: &str, turn: &Turn) {
        let (sum, report) = (&mut self.sum, &turn.report);
        sum.add_counts(report);
        sum.own_fault = sum.own_fault.take().or(report.own_fault.clone());
        if !report.counts.destinations.is_empty() {
            self.due.insert(name.to_owned(), report.counts.destinations.clone());
        } else if report.counts.oldest_due_seconds.is_some() {
            self.due.remove(name);
        }
        if report.counts.drained {
            self.undrained.remove(name);
        } else {
            self.undrained.insert(name.to_owned());
        }
        if let Some(failure) = &turn.failure {
            self.fail(name, failure);
        } else {
            self.failed.remove(name);
            self.n_visits += 1;
        }
    }

    /// Notes a source that could not be served, and logs it unless it has failed the same way before.
    pub fn fail(&mut self, name: &str, failure: &Failure) {
        let before = self.failed.insert(name.to_owned(), failure.clone());
        if before.is_none_or(|before| before.code != failure.code) && self.n_logged < MOST_LOGGED {
            self.n_logged += 1;
            logs::about_source(name, || {
                tracing::error!(
                    error.r#type = failure.code,
                    error = naming_source(&failure.message, Some(name)),
                    "source failed"
                );
            });
        }
    }

    /// Forgets the sources that have been removed, and allows new log lines.
    pub fn start_sweep(&mut self, exists: impl Fn(&str) -> bool) {
        self.n_logged = 0;
        self.due.retain(|name, _| exists(name));
        self.undrained.retain(|name| exists(name));
        self.failed.retain(|name, _| exists(name));
    }

    /// The sum. Its age is the worst one, and it lists a destination once for each source that has due messages there.
    pub fn report(&self) -> FullReport {
        let mut report = self.sum.clone();
        report.counts.destinations = self.due.values().flatten().cloned().collect();
        let ages = report.counts.destinations.iter().map(|due| due.oldest_due_seconds);
        report.counts.oldest_due_seconds = (self.n_visits > 0).then(|| ages.fold(0.0, f64::max));
        report.counts.drained =
            self.due.is_empty() && self.failed.is_empty() && self.undrained.is_empty();
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sum_is_drained_only_if_the_latest_visit_to_each_source_was() {
        let mut totals = Totals::default();
        for (source, drained, are_all_drained) in
            [("a", false, false), ("b", true, false), ("a", true, true)]
        {
            let mut turn = Turn::default();
            turn.report.counts.drained = drained;
            totals.add(source, &turn);
            assert_eq!(totals.report().counts.drained, are_all_drained);
        }
    }
}
