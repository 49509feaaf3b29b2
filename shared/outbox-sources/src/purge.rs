//! Purges all sources. They take turns, so that a large one can't use up the time of the others.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outbox_archive::Archive;
use outbox_ops::{Failure, Purge, PurgeFailure, PurgeReport};
use outbox_runtime::{SdkConfig, logs, settings};
use outbox_store::{Store, TimeLimits};
use tokio::sync::Semaphore;

use crate::listing::{Listing, Place};
use crate::servers::Servers;

/// A turn begins no batch after `TURN`, and has `MARGIN` to finish it.
const TURN: Duration = Duration::from_secs(10);
const MARGIN: Duration = Duration::from_secs(20);

/// No turn starts with less time than this.
const SHORTEST_TURN: Duration = Duration::from_secs(5);

/// Each holds up to 32 MB of messages.
const ARCHIVING_AT_ONCE: usize = 2;

/// How to purge the sources.
pub struct PurgeAll<'a> {
    /// Lends out the connections.
    pub servers: &'a Servers,
    /// Each source gets a folder of its name in the archive.
    pub settings: &'a settings::Purge,
    /// Needed only for an archive.
    pub aws: Option<&'a SdkConfig>,
    /// What people see in `outbox.run`.
    pub run_by: &'a str,
    /// Leaves out a source that was purged to its end within this time, so that replicas don't repeat each other's work.
    pub unless_purged_within: Option<Duration>,
    /// Without one, it goes on until nothing is left.
    pub deadline: Option<Instant>,
}

/// What a purge of all sources did.
#[derive(Debug, Default)]
pub struct Purged {
    /// The sum. It is drained only if every source is.
    pub report: PurgeReport,
    /// The sources that failed or are defined wrongly.
    pub failed: BTreeMap<String, Failure>,
    /// Sources that got no turn before the deadline.
    pub n_unvisited: usize,
}

impl PurgeAll<'_> {
    /// Gives every source a turn, and then further turns to those with more to purge. `done` is called once for each source
    /// that needs no further turn.
    pub async fn run(&self, listing: &Listing, done: impl Fn(&Place)) -> Purged {
        let started = Instant::now();
        let report = PurgeReport { drained: listing.broken.is_empty(), ..PurgeReport::default() };
        let all = RefCell::new(Purged { report, failed: listing.broken.clone(), n_unvisited: 0 });
        let archiving = Semaphore::new(ARCHIVING_AT_ONCE);
        let visit = async |place: Arc<Place>, is_first_turn: bool| {
            let Some((report, failure)) = self.visit(&place, &archiving).await else {
                let mut all = all.borrow_mut();
                all.report.drained = false;
                all.n_unvisited += usize::from(is_first_turn);
                return false;
            };
            // A turn that deleted nothing has only locked rows left.
            let has_more = failure.is_none() && !report.drained && report.purged > 0;
            all.borrow_mut().add(&place, report, failure, has_more);
            if !has_more {
                done(&place);
            }
            has_more
        };
        self.servers.in_turns(listing.for_sweep(), visit).await;
        let mut all = all.into_inner();
        all.report.duration_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        all
    }

    /// `None` if it is too late for a turn.
    async fn visit(
        &self,
        place: &Place,
        archiving: &Semaphore,
    ) -> Option<(PurgeReport, Option<Failure>)> {
        self.limits()?;
        let slot = match self.servers.enter(&place.database).await {
            Ok(slot) => slot,
            Err(failure) => return Some((PurgeReport::default(), Some(failure))),
        };
        let ended = self.take_turn(place, &slot.store(place), archiving).await;
        match &ended {
            Some((_, Some(_))) => slot.close().await,
            _ => slot.leave().await,
        }
        ended
    }

    async fn take_turn(
        &self,
        place: &Place,
        store: &Store,
        archiving: &Semaphore,
    ) -> Option<(PurgeReport, Option<Failure>)> {
        if self.was_purged_lately(store).await {
            return Some((PurgeReport { drained: true, ..PurgeReport::default() }, None));
        }
        let archive = self.aws.zip(self.settings.archive.as_ref());
        let archive =
            archive.map(|(aws, location)| Archive::new(aws, location.folder(place.name())));
        assert_eq!(archive.is_some(), self.settings.archive.is_some(), "an archive needs AWS");
        let _archiving = if archive.is_some() { archiving.acquire().await.ok() } else { None };
        let settings::Purge { retention, batch_size, .. } = *self.settings;
        let purge =
            Purge { store, retention, batch_size, archive: archive.as_ref(), run_by: self.run_by };
        Some(match Box::pin(purge.run(self.limits()?, |_| ())).await {
            Ok(report) => (report, None),
            Err(error) => {
                let failure = match &error.failure {
                    PurgeFailure::Store(error) => Failure::of_store(&place.database, error)
                        .with_grant_hint(error, Some("outbox_admin")),
                    PurgeFailure::Archive(error) => Failure::new(error.code(), error.to_string()),
                };
                (error.report, Some(failure))
            }
        })
    }

    async fn was_purged_lately(&self, store: &Store) -> bool {
        let Some(within) = self.unless_purged_within else { return false };
        let last = store.last_runs().await.ok().and_then(|runs| runs.purge);
        last.is_some_and(|last| {
            last.report["drained"] == true && last.ended_seconds_ago < within.as_secs_f64()
        })
    }

    fn limits(&self) -> Option<TimeLimits> {
        let now = Instant::now();
        let left =
            self.deadline.map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(now));
        let time = left.min(TURN + MARGIN);
        (time >= SHORTEST_TURN).then(|| TimeLimits::before(now + time, MARGIN.min(time)))
    }
}

impl Purged {
    fn add(
        &mut self,
        place: &Place,
        report: PurgeReport,
        failure: Option<Failure>,
        has_more: bool,
    ) {
        self.report.purged += report.purged;
        self.report.archived += report.archived;
        self.report.objects += report.objects;
        self.report.drained &= report.drained || has_more;
        self.failed.extend(failure.map(|failure| (place.name().to_owned(), failure)));
    }

    /// Logs the sum and the first failures. Returns a failure if any source failed or got no turn.
    pub fn log(&self) -> Option<Failure> {
        for (source, failure) in self.failed.iter().take(20) {
            logs::about_source(source, || {
                tracing::error!(
                    error.r#type = failure.code,
                    error = failure.message,
                    "purge failed"
                );
            });
        }
        tracing::info!(
            purged = self.report.purged,
            archived = self.report.archived,
            objects = self.report.objects,
            drained = self.report.drained,
            sources_failed = self.failed.len(),
            sources_unvisited = self.n_unvisited,
            duration_ms = self.report.duration_ms,
            "purge finished"
        );
        let Some((name, first)) = self.failed.first_key_value() else {
            let message = format!(
                "the purge had no time for {} of the sources; divide them among several stacks",
                self.n_unvisited
            );
            return (self.n_unvisited > 0).then(|| Failure::new("out_of_time", message));
        };
        let message = format!(
            "the purge failed for {} of the sources. The first is {name}: {}",
            self.failed.len(),
            first.message
        );
        Some(Failure::new(&first.code, message))
    }
}
