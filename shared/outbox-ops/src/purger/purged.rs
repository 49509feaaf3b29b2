//! What a purge did in all its outboxes, and whether it keeps up.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_runtime::advice::Failure;
use outbox_sources::UNNAMED;

use super::PurgeTerms;
use crate::meaning::{PURGE_BEHIND, PURGE_BEHIND_ADVICE};
use crate::purge::PurgeReport;
use crate::purge::pass::Pass;

/// What a purge did.
#[derive(Debug, Default)]
pub struct Purged {
    /// For each outbox whose purge has begun.
    pub reports: BTreeMap<String, PurgeReport>,
    /// For the same outboxes.
    pub terms: BTreeMap<String, PurgeTerms>,
    /// For each outbox that failed.
    pub failures: BTreeMap<String, Failure>,
    /// Sources that got no turn in time.
    pub n_unvisited: usize,
    /// Sources that are defined wrongly. They have their own alarm, and fail no purge.
    pub(super) n_invalid: usize,
    pub(super) took: Duration,
    pub(super) passes: BTreeMap<String, Pass>,
}

impl Purged {
    /// What it did in that outbox.
    pub fn report(&self, name: &str) -> PurgeReport {
        self.reports.get(name).copied().unwrap_or_default()
    }

    /// The sum. It is drained only if every outbox is.
    pub fn sum(&self) -> PurgeReport {
        let n_left_out = self.n_unvisited + self.n_invalid;
        let has_reached_all = n_left_out == 0 && self.failures.is_empty();
        PurgeReport {
            drained: has_reached_all && self.reports.values().all(|it| it.drained),
            duration_ms: u64::try_from(self.took.as_millis()).unwrap_or(u64::MAX),
            ..self.reports.values().copied().fold(PurgeReport::default(), add)
        }
    }

    /// Fails if the purge is behind in any outbox.
    pub(super) fn check_keeps_up(&self) -> Result<(), Failure> {
        let mut behind = self.passes.iter().filter(|(_, pass)| pass.is_behind());
        let place = match behind.next() {
            None => return Ok(()),
            Some((name, _)) if name == UNNAMED => String::new(),
            Some((name, _)) => format!(" in {} of the sources, such as {name}", 1 + behind.count()),
        };
        let message = format!("the purge runs out of time and is falling behind{place}");
        Err(Failure::new(PURGE_BEHIND, message).and(PURGE_BEHIND_ADVICE))
    }

    /// For a purge that nobody continues.
    ///
    /// # Errors
    /// If a source got no turn.
    pub fn check_all_visited(&self) -> Result<(), Failure> {
        let n = self.n_unvisited;
        let message = format!(
            "the purge had no time for {n} of the sources; divide them among several stacks"
        );
        if n == 0 { Ok(()) } else { Err(Failure::new("out_of_time", message)) }
    }
}

/// Whether another purge would get further. One that deleted nothing has only locked rows left.
pub fn has_more(is_drained: bool, n_purged: u64) -> bool {
    !is_drained && n_purged > 0
}

pub(super) fn add(earlier: PurgeReport, later: PurgeReport) -> PurgeReport {
    PurgeReport {
        purged: earlier.purged + later.purged,
        archived: earlier.archived + later.archived,
        objects: earlier.objects + later.objects,
        drained: later.drained,
        duration_ms: earlier.duration_ms + later.duration_ms,
    }
}
