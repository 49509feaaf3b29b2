//! Purge: deletes dispatched messages after their retention, and first archives them if there is an
//! archive. The function, the service and the command all enter through [`Purger`].
//!
//! Each transaction is one bounded statement that never waits for a row. So a purge delays no claim
//! or mark, and keeps its progress if it ends early.
//!
//! A message is deleted only after S3 has acknowledged the object that holds it. No transaction is
//! open in between, so a crash there only leaves an extra copy in the archive.
//!
//! It leaves the ids alone that an unfinished replay has yet to read.
//!
//! ```text
//! purge.rs   gives each outbox its turns, so that a large one can't use up the time
//! turn.rs    one turn: choose the terms, run, and record the run
//! terms.rs   the retention and the archive
//! run.rs     batches and objects
//! ```

mod archived;
mod batch_size;
mod delete;
mod large_bodies;
mod outcome;
mod pass;
mod preview;
mod record;
mod replays;
mod report;
mod retries;
mod run;
mod start;
mod terms;
mod turn;
mod upload;

use std::cell::RefCell;
use std::time::{Duration, Instant};

pub use delete::PurgeableCount;
use outbox_archive::Archive;
use outbox_runtime::SdkConfig;
use outbox_runtime::advice::Failure;
use outbox_runtime::aws_access::sign_in;
use outbox_runtime::settings::PurgeSettings;
use outbox_sources::scheduler::{Limits, Visit, VisitCause, VisitOutcome};
use outbox_sources::{Catalogue, Driver, Host, Outbox};
use outbox_store::{Store, TimeLimits};
pub use outcome::{PurgeOutcome, has_more, log_failure};
pub use preview::PurgePreview;
pub use report::{PurgeFailure, PurgeRefusal, PurgeReport};
pub use start::Start;
pub use terms::PurgeTerms;
use tokio::sync::OnceCell;
use turn::Turn;

/// A turn begins no batch after `TURN`, and has `MARGIN` to finish it.
const TURN: Duration = Duration::from_secs(10);
const MARGIN: Duration = Duration::from_secs(20);

/// No turn starts with less time than this.
const SHORTEST_TURN: Duration = Duration::from_secs(3);

/// Each holds up to 32 MB of messages.
const ARCHIVING_AT_ONCE: usize = 2;

/// What to purge, and how.
#[derive(Clone, Copy)]
pub struct Purger<'a> {
    /// Each source gets a folder of its name in the archive.
    pub settings: &'a PurgeSettings,
    /// If this is `None` and an outbox has an archive, the purge signs in.
    pub aws: Option<&'a SdkConfig>,
    /// The name that operators see in `outbox.run`.
    pub run_by: &'a str,
    /// Whether it is deployed or run by hand.
    pub start: Start<'a>,
}

impl Purger<'_> {
    /// Purges each outbox of the catalogue's last list that `is_due`, until nothing is left or the
    /// time is up. After each batch, `progress` gets the numbers of messages purged and archived
    /// since its last call. If `is_due` fails, nothing is written to that outbox.
    ///
    /// # Cancellation
    /// If the future is dropped, the current batch may or may not be deleted. With an archive, no
    /// message is deleted before it is archived.
    pub async fn run(
        &self,
        catalogue: &Catalogue,
        limits: TimeLimits,
        is_due: impl AsyncFn(&Outbox, &Store) -> Result<bool, Failure>,
        progress: impl Fn(u64, u64),
    ) -> PurgeOutcome {
        let started = Instant::now();
        let budget = Limits::for_sweep(catalogue.connections.n_slots);
        let may_archive = self.settings.archive.is_some() || !self.start.is_deployed();
        let n_shares = if may_archive { ARCHIVING_AT_ONCE } else { budget.n_visits };

        let driver = Driver::new(Limits { n_shares, ..budget });
        driver.with(|scheduler, now| {
            let listing = catalogue.last();
            scheduler.set_sources(listing.addresses().filter(|it| self.start.wants(&it.0)), now);
            scheduler.request_sweep_of_all(now);
        });

        let sweep = Sweep {
            purger: self,
            catalogue,
            driver,
            limits,
            is_due,
            progress,
            signed_in: OnceCell::new(),
            outcome: RefCell::default(),
        };
        sweep.driver.run(&sweep, Some(&catalogue.connections)).await;

        PurgeOutcome {
            archive: self.settings.archive.clone(),
            has_sources: !catalogue.is_single(),
            n_invalid: catalogue.last().broken.len(),
            took: started.elapsed(),
            ..sweep.outcome.take()
        }
    }

    /// Counts what a run would delete from one outbox. It writes nothing. Give the `source` if there
    /// are many outboxes.
    ///
    /// # Errors
    /// As [`Purger::terms`].
    pub async fn preview(
        &self,
        store: &Store,
        source: Option<&str>,
    ) -> Result<(PurgePreview, PurgeTerms), PurgeFailure> {
        let terms = self.terms(store, source).await?;
        Ok((PurgePreview::count(store, &terms, source).await?, terms))
    }

    /// The terms that a run would choose for one outbox. It writes nothing.
    ///
    /// # Errors
    /// [`PurgeFailure::Refused`] if a setting is neither given nor known, or if the archive would
    /// expire with large bodies. It says what to set.
    pub async fn terms(
        &self,
        store: &Store,
        source: Option<&str>,
    ) -> Result<PurgeTerms, PurgeFailure> {
        PurgeTerms::choose(self.settings, self.start, store, &store.identity().await?, source).await
    }
}

/// One call of [`Purger::run`], as the scheduler's host.
struct Sweep<'a, D, P> {
    purger: &'a Purger<'a>,
    catalogue: &'a Catalogue,
    driver: Driver,
    limits: TimeLimits,
    is_due: D,
    progress: P,
    signed_in: OnceCell<Result<SdkConfig, Failure>>,
    outcome: RefCell<PurgeOutcome>,
}

impl<D: AsyncFn(&Outbox, &Store) -> Result<bool, Failure>, P: Fn(u64, u64)> Host
    for Sweep<'_, D, P>
{
    async fn visit(&self, visit: &Visit) -> VisitOutcome {
        let outbox = self.catalogue.last().find(&visit.source).expect("the list stays the same");
        if self.turn_limits(&outbox).is_none() {
            return self.skip(visit);
        }
        let slot = match self.catalogue.connections.enter(&outbox).await {
            Ok(slot) => slot,
            Err(failure) => return VisitOutcome::NotConnected(failure),
        };
        let outcome = Box::pin(self.take_turn(visit, &outbox, &slot.store)).await;
        slot.leave(outcome.as_ref().err()).await;
        outcome.unwrap_or_else(VisitOutcome::Failed)
    }

    fn report_failure(&self, source: &str, failure: Failure, _: bool) {
        self.outcome.borrow_mut().failures.insert(source.to_owned(), failure);
    }
}

impl<D: AsyncFn(&Outbox, &Store) -> Result<bool, Failure>, P: Fn(u64, u64)> Sweep<'_, D, P> {
    async fn take_turn(
        &self,
        visit: &Visit,
        outbox: &Outbox,
        store: &Store,
    ) -> Result<VisitOutcome, Failure> {
        let (name, Purger { settings, run_by, start, .. }) = (outbox.name(), *self.purger);
        let pass = self.outcome.borrow().passes.get(name).copied().unwrap_or_else(|| start.pass());
        let report = PurgeReport::default();
        let mut turn = Turn { settings, run_by, start, outbox, store, pass, report };

        // Every turn chooses its terms anew, and an operator has confirmed only the counted ones.
        let is_confirmed = matches!(start, Start::ByHand { counted_at: Some(_), .. });
        if (visit.cause == VisitCause::Sweep || is_confirmed)
            && !(self.is_due)(outbox, store).await?
        {
            return turn.sit_out().await.map(|()| VisitOutcome::DONE);
        }

        let Some(mut limits) = self.turn_limits(outbox) else { return Ok(self.skip(visit)) };
        let chosen = Box::pin(turn.choose_terms(limits)).await;
        let terms = chosen.inspect_err(|_| self.count(&turn))?;

        let archive = match terms.folder(turn.source()) {
            Some(folder) => Some(Archive::new(self.aws().await?, folder)),
            None => None,
        };
        if archive.is_some() && !outbox.is_single() {
            self.driver.turn(visit).await;
            // That wait must not use up the turn's time.
            let Some(after_wait) = self.turn_limits(outbox) else { return Ok(self.skip(visit)) };
            limits = after_wait;
        }

        let ran =
            Box::pin(turn.run(terms.retention, archive.as_ref(), limits, &self.progress)).await;
        self.count(&turn);
        self.outcome.borrow_mut().terms.insert(name.to_owned(), terms);
        ran?;
        let goes_on = !turn.pass.has_reached_end && !outbox.is_single();
        Ok(if goes_on { VisitOutcome::More } else { VisitOutcome::DONE })
    }

    fn count(&self, turn: &Turn<'_>) {
        self.outcome.borrow_mut().add(turn.outbox.name(), turn.report, turn.pass);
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
        self.outcome.borrow_mut().n_unvisited += usize::from(visit.cause == VisitCause::Sweep);
        VisitOutcome::Skipped
    }
}
