//! Drives the purge, for the function, the service and the command. Sources take turns, so that a
//! large one can't use up the time.

mod large_bodies;
mod purged;
mod terms;

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use outbox_archive::Archive;
use outbox_runtime::advice::Failure;
use outbox_runtime::aws_access::sign_in;
use outbox_runtime::{SdkConfig, settings};
use outbox_sources::scheduler::{Limits, Visit, VisitCause, VisitOutcome};
use outbox_sources::{Catalogue, Driver, Host, MOST_NAMED, Outbox, about_source};
use outbox_store::{Error, Store, TimeLimits};
use purged::add;
pub use purged::{Purged, has_more};
pub use terms::{PurgeKind, PurgeTerms};
use tokio::sync::OnceCell;

use crate::purge::deployed::Deployed;
use crate::purge::pass::Pass;
use crate::purge::{NOT_CHOSEN, Purge, PurgeFailure, PurgeReport};

/// A turn begins no batch after `TURN`, and has `MARGIN` to finish it.
const TURN: Duration = Duration::from_secs(10);
const MARGIN: Duration = Duration::from_secs(20);

/// No turn starts with less time than this.
const SHORTEST_TURN: Duration = Duration::from_secs(3);

/// Each holds up to 32 MB of messages.
const ARCHIVING_AT_ONCE: usize = 2;

const ROLE: Option<&str> = Some("outbox_admin");

/// What to purge, and how.
pub struct Purger<'a> {
    /// The outboxes of its last list are purged.
    pub catalogue: &'a Catalogue,
    /// Each source gets a folder of its name in the archive.
    pub settings: &'a settings::PurgeSettings,
    /// If this is `None` and an outbox has an archive, the purge signs in.
    pub aws: Option<&'a SdkConfig>,
    /// The name that operators see in `outbox.run`.
    pub run_by: &'a str,
    /// Whether it is deployed or run by hand.
    pub start: Start<'a>,
}

/// Who starts a purge.
#[derive(Clone, Copy)]
pub enum Start<'a> {
    /// The function or the service. It records its settings in each outbox.
    Deployed {
        /// It fails once this many runs in a row have run out of time in the same outbox.
        behind_after: u32,
    },
    /// An operator. It follows those records, and never changes them.
    ByHand {
        /// The only source to purge.
        only: Option<&'a str>,
        /// Gets each failure that the purge retries, with its source if there are many outboxes.
        on_retry: &'a dyn Fn(Option<&str>, &Failure),
    },
}

struct PurgeVisits<'a, D, P> {
    purger: &'a Purger<'a>,
    driver: Driver,
    limits: TimeLimits,
    is_due: D,
    progress: P,
    signed_in: OnceCell<Result<SdkConfig, Failure>>,
    ended: RefCell<Purged>,
}

/// The archive of those settings.
///
/// # Panics
/// If there is one and `aws` is `None`, because the purge would then delete without a copy.
pub fn archive(settings: &settings::PurgeSettings, aws: Option<&SdkConfig>) -> Option<Archive> {
    settings.archive.clone().map(|it| Archive::new(aws.expect("an archive needs AWS"), it))
}

/// Logs a failure of the purge as a whole.
pub fn log_failure(failure: &Failure) {
    tracing::error!(error.r#type = failure.code, error = failure.message, "purge failed");
}

impl Purger<'_> {
    /// Purges each outbox that `is_due`. `progress` gets the numbers of messages purged and
    /// archived since its last call.
    pub async fn run(
        &self,
        limits: TimeLimits,
        is_due: impl AsyncFn(&Store) -> Result<bool, Error>,
        progress: impl Fn(u64, u64),
    ) -> Purged {
        let started = Instant::now();
        let connections = &self.catalogue.connections;
        let budget = Limits::for_sweep(connections.n_slots);
        let may_archive =
            self.settings.archive.is_some() || matches!(self.start, Start::ByHand { .. });
        let n_shares = if may_archive { ARCHIVING_AT_ONCE } else { budget.n_visits };

        let is_wanted = |name: &str| !matches!(self.start, Start::ByHand { only: Some(only), .. } if only != name);
        let driver = Driver::new(Limits { n_shares, ..budget });
        driver.with(|scheduler, now| {
            scheduler.set_sources(
                self.catalogue.last().addresses().filter(|(name, _)| is_wanted(name)),
                now,
            );
            scheduler.request_sweep_of_all(now);
        });

        let visits = PurgeVisits {
            purger: self,
            driver,
            limits,
            is_due,
            progress,
            signed_in: OnceCell::new(),
            ended: RefCell::default(),
        };
        visits.driver.run(&visits, Some(connections)).await;

        let n_invalid = self.catalogue.last().broken.len();
        Purged { n_invalid, took: started.elapsed(), ..visits.ended.take() }
    }

    /// Logs the first failures and the sum. The lines name the archive, because a missing setting
    /// would go unnoticed.
    ///
    /// # Errors
    /// If any outbox failed, or the purge is behind.
    pub fn log(&self, ended: &Purged) -> Result<(), Failure> {
        let archive = self.settings.archive.as_ref().map_or("none".to_owned(), ToString::to_string);
        for (name, Failure { code, message, .. }) in ended.failures.iter().take(MOST_NAMED) {
            let PurgeReport { purged, archived, objects, duration_ms, .. } = ended.report(name);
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

        let has_sources = !self.catalogue.is_single();
        let first = ended.failures.first_key_value();
        if let (Some((_, failure)), false) = (first, has_sources) {
            return Err(failure.clone().and(&ended.sum().before_failure()));
        }

        let PurgeReport { purged, archived, objects, drained, duration_ms } = ended.sum();
        let n_failed = ended.failures.len();
        tracing::info!(
            archive,
            purged,
            archived,
            objects,
            drained,
            sources_failed = has_sources.then_some(n_failed),
            sources_unvisited = has_sources.then_some(ended.n_unvisited),
            duration_ms,
            "purge finished"
        );

        let Some((name, Failure { code, message, .. })) = first else {
            return ended.check_keeps_up().inspect_err(log_failure);
        };
        let message = format!(
            "the purge failed for {n_failed} of the sources. The first is {name}: {message}"
        );
        Err(Failure::new(code, message))
    }
}

impl<D: AsyncFn(&Store) -> Result<bool, Error>, P: Fn(u64, u64)> Host for PurgeVisits<'_, D, P> {
    async fn visit(&self, visit: &Visit) -> VisitOutcome {
        let catalogue = self.purger.catalogue;
        let outbox = catalogue.last().find(&visit.source).expect("the list stays the same");
        if self.turn_limits(&outbox).is_none() {
            return self.skip(visit);
        }
        let slot = match catalogue.connections.enter(&outbox).await {
            Ok(slot) => slot,
            Err(failure) => return VisitOutcome::NotConnected(failure),
        };
        let outcome = Box::pin(self.take_turn(visit, &outbox, &slot.store)).await;
        slot.leave(outcome.as_ref().err()).await;
        outcome.unwrap_or_else(VisitOutcome::Failed)
    }

    fn report_failure(&self, source: &str, failure: Failure, _: bool) {
        self.ended.borrow_mut().failures.insert(source.to_owned(), failure);
    }
}

impl<D: AsyncFn(&Store) -> Result<bool, Error>, P: Fn(u64, u64)> PurgeVisits<'_, D, P> {
    async fn take_turn(
        &self,
        visit: &Visit,
        outbox: &Outbox,
        store: &Store,
    ) -> Result<VisitOutcome, Failure> {
        let Purger { settings, run_by, start, .. } = *self.purger;
        let explain = |error: Error| outbox.database.failure(&error, ROLE, &outbox.schema);
        let source = (!outbox.is_single()).then(|| outbox.name());
        let describe = |failure: &PurgeFailure| {
            failure.to_failure(|it| outbox.database.failure(it, ROLE, &outbox.schema))
        };
        let deployed =
            matches!(start, Start::Deployed { .. }).then_some(Deployed { settings, source });
        if visit.cause == VisitCause::Sweep && !(self.is_due)(store).await.map_err(explain)? {
            // A restart may have changed the settings.
            if let Some(deployed) = deployed {
                store.adopt().await.map_err(explain)?;
                deployed.record_terms(store).await.map_err(|it| describe(&it))?;
            }
            return Ok(VisitOutcome::DONE);
        }

        let (terms, behind_after) = match start {
            // The run chooses, because it retries during an outage, and records a refusal.
            Start::Deployed { behind_after } => {
                let archive = settings.archive.clone();
                (
                    PurgeTerms { retention: NOT_CHOSEN, archive, replays: Vec::new() },
                    Some(behind_after),
                )
            }
            Start::ByHand { .. } => {
                let terms = PurgeTerms::find(settings, PurgeKind::ByHand, store, source).await;
                (terms.map_err(|it| describe(&it))?, None)
            }
        };
        let archive = match terms.folder(source) {
            Some(folder) => Some(Archive::new(self.aws().await?, folder)),
            None => None,
        };
        if archive.is_some() && source.is_some() {
            self.driver.turn(visit).await;
        }

        let Some(limits) = self.turn_limits(outbox) else { return Ok(self.skip(visit)) };
        let (retention, batch_size) = (terms.retention, settings.batch_size);
        let purge = Purge { store, retention, batch_size, archive: archive.as_ref(), run_by };
        let counted = Cell::new(PurgeReport::default());
        let count = |report: &PurgeReport| {
            let before = counted.replace(*report);
            (self.progress)(report.purged - before.purged, report.archived - before.archived);
        };
        let begun = self.ended.borrow().passes.get(outbox.name()).copied();
        let mut pass = begun.unwrap_or_else(|| Pass::new(behind_after));
        // An operator gets the error at once, and may have mistyped the address.
        let waits_for = |error: &Error| {
            deployed.is_some()
                && !error.is_read_only()
                && outbox.database.failure(error, ROLE, &outbox.schema).is_transient
        };
        let on_retry = |failure: &PurgeFailure| {
            if let Start::ByHand { on_retry, .. } = start {
                on_retry(source, &describe(failure));
            }
        };
        let run = purge.run_as(deployed, &mut pass, limits, waits_for, on_retry, count);
        let result = Box::pin(run).await;
        let report = *result.as_ref().unwrap_or_else(|error| &error.report);
        count(&report);

        let mut ended = self.ended.borrow_mut();
        let sum = add(ended.report(outbox.name()), report);
        ended.reports.insert(outbox.name().to_owned(), sum);
        ended.terms.insert(outbox.name().to_owned(), terms);
        ended.passes.insert(outbox.name().to_owned(), pass);
        result.map_err(|error| describe(&error.failure))?;
        let goes_on = !pass.has_reached_end && !outbox.is_single();
        Ok(if goes_on { VisitOutcome::More } else { VisitOutcome::DONE })
    }

    async fn aws(&self) -> Result<&SdkConfig, Failure> {
        if let Some(aws) = self.purger.aws {
            return Ok(aws);
        }
        let signed_in = self.signed_in.get_or_init(|| Box::pin(sign_in(Some("the archive")))).await;
        signed_in.as_ref().map_err(Failure::clone)
    }

    /// `None` if it is too late for a turn. A single outbox gets all the time.
    fn turn_limits(&self, outbox: &Outbox) -> Option<TimeLimits> {
        if outbox.is_single() {
            return Some(self.limits);
        }
        let time = self.limits.time_left().min(TURN + MARGIN);
        let turn = TimeLimits::before(Instant::now() + time, MARGIN.min(time));
        let end_by = self.limits.end_by.and(turn.end_by);
        (time >= SHORTEST_TURN).then_some(TimeLimits { end_by, ..turn })
    }

    fn skip(&self, visit: &Visit) -> VisitOutcome {
        self.ended.borrow_mut().n_unvisited += usize::from(visit.cause == VisitCause::Sweep);
        VisitOutcome::Skipped
    }
}
