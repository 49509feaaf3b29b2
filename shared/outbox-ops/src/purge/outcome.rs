//! What a purge did in all its outboxes, and whether it keeps up.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox::S3Location;
use outbox_runtime::advice::Failure;
use outbox_sources::{MOST_NAMED, UNNAMED, about_source};

use super::pass::Pass;
use super::report::{PurgeReport, milliseconds};
use super::terms::PurgeTerms;
use crate::meaning::{PURGE_BEHIND, PURGE_BEHIND_ADVICE};

/// What a purge did.
#[derive(Debug, Default)]
pub struct PurgeOutcome {
    /// For each outbox whose purge has begun.
    pub reports: BTreeMap<String, PurgeReport>,
    /// For each outbox whose terms were chosen and used.
    pub terms: BTreeMap<String, PurgeTerms>,
    /// For each outbox that failed.
    pub failures: BTreeMap<String, Failure>,
    /// Sources that got no turn in time.
    pub n_unvisited: usize,
    /// Sources that are defined wrongly. They have their own alarm, and fail no purge.
    pub(super) n_invalid: usize,
    pub(super) has_sources: bool,
    /// The archive of its settings.
    pub(super) archive: Option<S3Location>,
    pub(super) took: Duration,
    pub(super) passes: BTreeMap<String, Pass>,
}

impl PurgeOutcome {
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
            duration_ms: milliseconds(self.took),
            ..self.reports.values().copied().fold(PurgeReport::default(), add)
        }
    }

    /// Counts a turn of that outbox.
    pub(super) fn add(&mut self, name: &str, report: PurgeReport, pass: Pass) {
        self.reports.insert(name.to_owned(), add(self.report(name), report));
        self.passes.insert(name.to_owned(), pass);
    }

    /// Logs the first failures and the sum. The lines name the archive, because a missing setting
    /// would go unnoticed.
    ///
    /// # Errors
    /// If any outbox failed, or the purge is behind.
    pub fn log(&self) -> Result<(), Failure> {
        let archive = self.archive.as_ref().map_or("none".to_owned(), ToString::to_string);
        for (name, Failure { code, message, .. }) in self.failures.iter().take(MOST_NAMED) {
            let PurgeReport { purged, archived, objects, duration_ms, .. } = self.report(name);
            about_source(name, || {
                tracing::error!(
                    error.r#type = code,
                    error = message,
                    archive,
                    purged,
                    archived,
                    objects,
                    duration_ms,
                    "purge failed"
                );
            });
        }

        let has_sources = self.has_sources;
        let first = self.failures.first_key_value();
        if let (Some((_, failure)), false) = (first, has_sources) {
            return Err(failure.clone().and(&self.sum().before_failure()));
        }

        let PurgeReport { purged, archived, objects, drained, duration_ms } = self.sum();
        let n_failed = self.failures.len();
        tracing::info!(
            archive,
            purged,
            archived,
            objects,
            drained,
            sources_failed = has_sources.then_some(n_failed),
            sources_unvisited = has_sources.then_some(self.n_unvisited),
            duration_ms,
            "purge finished"
        );

        let Some((name, Failure { code, message, .. })) = first else {
            return self.check_keeps_up().inspect_err(log_failure);
        };
        let message = format!(
            "the purge failed for {n_failed} of the sources. The first is {name}: {message}"
        );
        Err(Failure::new(code, message))
    }

    /// Fails if the purge is behind in any outbox.
    fn check_keeps_up(&self) -> Result<(), Failure> {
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

/// Logs a failure of the purge as a whole.
pub fn log_failure(failure: &Failure) {
    tracing::error!(error.r#type = failure.code, error = failure.message, "purge failed");
}

/// Whether another purge would get further. One that deleted nothing has only locked rows left.
pub fn has_more(is_drained: bool, n_purged: u64) -> bool {
    !is_drained && n_purged > 0
}

fn add(earlier: PurgeReport, later: PurgeReport) -> PurgeReport {
    PurgeReport {
        purged: earlier.purged + later.purged,
        archived: earlier.archived + later.archived,
        objects: earlier.objects + later.objects,
        drained: later.drained,
        duration_ms: earlier.duration_ms + later.duration_ms,
    }
}
