//! The start of a round: finding out which destinations have something due, by the cheapest way that fits.

use outbox_publish::Publish;
use outbox_store::{Bookmark, Breaker, DueDestination};
use tokio::time::Instant;

use super::Run;
use crate::error::Error;
use crate::progress::Progress;
use crate::store::RelayStore;

pub(super) struct LastScan {
    due: Vec<DueDestination>,
    started: Instant,
    /// Whether the scan before it found the same destinations, with the same kinds of messages.
    is_steady: bool,
}

impl<P: Publish, S: RelayStore> Run<'_, P, S> {
    pub(super) async fn scan(&mut self) -> Result<(), Error> {
        let started = Instant::now();
        let is_busy = self.pace.n_in_round > 1;
        self.pace.start_round();
        let last = self.last_scan.take();
        let is_reusable = |last: &LastScan| {
            is_busy
                && last.is_steady
                && self.pace.start_at.is_none()
                && started < last.started + self.pace.scan_lifetime()
        };
        let scan = match last {
            Some(last) if is_reusable(&last) => {
                // Only a real scan can show that nothing is left.
                self.sender.is_scan_stale = true;
                last
            }
            last => {
                self.sender.is_scan_stale = false;
                let due = self.query_due(last.as_ref()).await?;
                (self.calls.observer)(Progress::Scanned(&due));
                self.pace.scanned(started.elapsed(), Instant::now());
                let is_steady = last.is_some_and(|last| is_same_work(&last.due, &due));
                LastScan { due, started, is_steady }
            }
        };
        self.sender.destinations.scanned(&scan.due, &self.calls.destinations, scan.started);
        self.last_scan = Some(scan);
        // Another relay may have opened or closed a breaker.
        self.sender.start_calls();
        Ok(())
    }

    /// Tries a cheaper query first if the outbox is probably empty.
    async fn query_due(&mut self, last: Option<&LastScan>) -> Result<Vec<DueDestination>, Error> {
        let store = &self.calls.store;
        let may_be_done = self.sender.is_idle() && Instant::now() >= self.times.linger_until;
        let may_be_idle = self.bookmark.state == Bookmark::Unneeded
            && last.is_some_and(|last| last.due.is_empty() || may_be_done);
        self.sender.report.is_idle = may_be_idle && self.query(store.is_idle()).await?;
        if self.sender.report.is_idle {
            return Ok(Vec::new());
        }
        let started = Instant::now();
        let (due, bookmark) = self.query(store.scan()).await?;
        self.bookmark.scanned(bookmark, started.elapsed());
        Ok(due)
    }

    /// If the run's last scan found nothing, its report needs no further one.
    pub(super) fn report_empty_scan(&mut self) {
        if self.last_scan.as_ref().is_some_and(|last| last.due.is_empty()) {
            self.sender.report.ages(Vec::new(), &self.calls.destinations);
        }
    }
}

/// A probe must be made only once, so a scan that calls for one never counts as the same.
fn is_same_work(before: &[DueDestination], now: &[DueDestination]) -> bool {
    let is_same = |(before, now): (&DueDestination, &DueDestination)| {
        before.destination == now.destination
            && before.first_fresh_id.is_some() == now.first_fresh_id.is_some()
            && before.has_groups == now.has_groups
            && now.breaker != Breaker::ProbeDue
    };
    before.len() == now.len() && before.iter().zip(now).all(is_same)
}
