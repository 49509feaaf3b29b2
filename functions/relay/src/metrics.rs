//! The report of a run in the form of metrics.
//!
//! The age of the whole backlog includes destinations that the settings don't have. Only configured
//! destinations get a metric of their own, because `CloudWatch` charges for each.

use outbox_engine::FullReport;
use outbox_runtime::{DestinationMetrics, RelayMetrics};
use outbox_store::DueDestination;

/// The metrics of a run. A configured destination with nothing due has the age 0. If the run could
/// not query the backlog, all figures about it are left out.
pub(crate) fn relay_metrics(
    full: &FullReport,
    dead_waiting: u64,
    destinations: &[String],
) -> RelayMetrics {
    let report = &full.counts;
    let is_known = report.oldest_due_seconds.is_some();
    let due = || report.destinations.iter();
    let ages = destinations.iter().map(|name| {
        // With sources, each of them may have an entry.
        let of_name = due().filter(|due| due.destination == *name);
        DestinationMetrics { name: name.clone(), oldest_due_seconds: Some(oldest(of_name)) }
    });
    let paused = || due().filter(|due| due.paused);
    let unpaused = || due().filter(|due| !due.paused);

    RelayMetrics {
        claimed: report.claimed,
        published: report.dispatched,
        retried: report.retried,
        dead: report.dead,
        lease_lost: report.fenced,
        released: report.released,
        overtaken: full.overtaken,
        expired: full.expired,
        oldest_due_seconds: report.oldest_due_seconds,
        unpaused_seconds: is_known.then(|| oldest(unpaused())),
        paused_seconds: oldest(paused()),
        held_groups: is_known.then(|| due().map(|due| due.held_groups.unsigned_abs()).sum()),
        dead_waiting,
        open_breakers: is_known.then(|| due().filter(|due| due.breaker.is_open()).count() as u64),
        unpaused_breakers: unpaused().filter(|due| due.breaker.is_open()).count() as u64,
        destinations: if is_known { ages.collect() } else { Vec::new() },
    }
}

fn oldest<'a>(due: impl Iterator<Item = &'a DueDestination>) -> f64 {
    due.map(|due| due.oldest_due_seconds).fold(0.0, f64::max)
}
