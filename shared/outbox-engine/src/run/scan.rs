//! The start of a round: finding out which destinations have something due, by the cheapest way
//! that fits.

use std::time::{Duration, SystemTime};

use outbox_publish::Publish;
use outbox_store::{Bookmark, Breaker, DueDestination, Outlook, Ring, Scan};
use tokio::time::Instant;

use super::RunLoop;
use crate::error::Error;
use crate::progress::RunProgress;
use crate::store::RelayStore;

/// A long round scans this often, to find new destinations and messages that committed late with a
/// lower id.
const MIN_RESCAN: Duration = Duration::from_millis(200);

/// Slow scans, as with thousands of destinations, are spaced out up to this interval.
const MAX_RESCAN: Duration = Duration::from_secs(4);

/// The result of the last scan, which the next rounds may reuse.
pub(super) struct LastScan {
    due: Vec<DueDestination>,
    started: Instant,
    /// Whether the scan before it found the same destinations, with the same kinds of messages.
    is_steady: bool,
}

impl<P: Publish, S: RelayStore> RunLoop<'_, P, S> {
    /// Starts a round with the destinations that rang. It scans only if a ring names none, or if
    /// claims need the bookmark's bounds.
    pub(super) async fn handle_rings(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        let rings = self.doorbell.take_rings();
        self.pace.start_ring_round(now);
        if rings.contains(&Ring::Anything) || self.bookmark.state != Bookmark::Unneeded {
            return self.scan_table(true).await;
        }
        for ring in rings {
            if let Ring::Message { destination, has_group } = ring
                && !self.last_scan.as_ref().is_some_and(|last| last.is_blocked(&destination))
            {
                self.sender.destinations.on_ring(&destination, has_group, &self.targets.served());
            }
        }
        self.sender.needs_rescan = true;
        self.sender.report.is_idle = false;
        self.rescan_at = self.rescan_at.max(now + MIN_RESCAN);
        Ok(())
    }

    /// Starts a round with a scan, or with the result of the last one while traffic is steady.
    pub(super) async fn scan(&mut self) -> Result<(), Error> {
        if self.retries.has_failed_for_long() {
            // The outbox may have been restored or migrated meanwhile.
            self.query(Box::pin(self.context.store.check_version())).await?;
        }

        let now = Instant::now();
        let rings = self.doorbell.take_rings();
        let has_rung = self.pace.should_handle_ring(!rings.is_empty(), now);
        let may_reuse = self.pace.expects_more(now) && self.forced_scan_at.is_none() && !has_rung;
        let lifetime = self.pace.scan_lifetime();
        let may_reuse = may_reuse && now < self.rescan_at;
        self.pace.start_round();
        let is_reusable =
            |last: &mut LastScan| may_reuse && last.is_steady && now < last.started + lifetime;
        let reused = self.last_scan.take_if(is_reusable);
        match reused {
            Some(last) => {
                // Only a real scan can show that nothing is left.
                self.sender.needs_rescan = true;
                self.apply_scan(last);
                Ok(())
            }
            None => self.scan_table(!has_rung).await,
        }
    }

    /// Queries what is due. With `may_be_empty`, a cheaper query may first show that nothing is.
    async fn scan_table(&mut self, may_be_empty: bool) -> Result<(), Error> {
        let started = Instant::now();
        let last = self.last_scan.take();
        self.sender.needs_rescan = false;
        let outlook = if may_be_empty {
            self.query_outlook(last.as_ref()).await?
        } else {
            Outlook::MayHaveWork
        };
        self.sender.report.is_idle = outlook == Outlook::Idle;
        let is_empty = outlook != Outlook::MayHaveWork;
        let due = if is_empty { Vec::new() } else { self.query_due().await? };
        (self.context.observer)(RunProgress::Scanned(&due));
        let now = Instant::now();
        self.forced_scan_at = None;
        self.scan_took = now - started;
        self.rescan_at = now + time_to_rescan(self.scan_took);
        self.pace.on_scan(is_empty, now);
        let is_steady = last.is_some_and(|last| is_same_work(&last.due, &due));
        self.apply_scan(LastScan { due, started, is_steady });
        Ok(())
    }

    /// Tells each destination what it has due, and keeps the scan for reuse.
    fn apply_scan(&mut self, scan: LastScan) {
        self.sender.destinations.on_scan(&scan.due, &self.targets.served(), scan.started);
        self.last_scan = Some(scan);
        // Another relay may have opened or closed a breaker.
        self.sender.start_calls();
    }

    /// Tries a cheaper query first if the outbox is probably empty.
    async fn query_outlook(&mut self, last: Option<&LastScan>) -> Result<Outlook, Error> {
        let may_be_done =
            self.sender.is_idle() && Instant::now() >= self.sender.deadlines.linger_until;
        let may_be_idle = self.bookmark.state == Bookmark::Unneeded
            && last.is_some_and(|last| last.due.is_empty() || may_be_done);
        if may_be_idle {
            let (outlook, refused) = self.query(self.context.store.outlook()).await?;
            self.targets.on_poll(&self.context.destinations, refused, SystemTime::now());
            Ok(outlook)
        } else {
            Ok(Outlook::MayHaveWork)
        }
    }

    async fn query_due(&mut self) -> Result<Vec<DueDestination>, Error> {
        let started = Instant::now();
        let Scan { due, bookmark, refused } = self.query(self.context.store.scan()).await?;
        self.targets.on_poll(&self.context.destinations, refused, SystemTime::now());
        self.bookmark.on_scan(bookmark, started.elapsed());
        Ok(due)
    }

    /// If the run's last scan found nothing, its report needs no further one.
    pub(super) fn report_empty_scan(&mut self) {
        if self.last_scan.as_ref().is_some_and(|last| last.due.is_empty()) {
            self.sender.report.set_backlog(Vec::new(), &self.context.destinations);
        }
    }
}

impl LastScan {
    /// Whether a claim would get nothing of that destination.
    fn is_blocked(&self, name: &str) -> bool {
        self.due.iter().any(|due| due.destination == name && (due.paused || due.breaker.is_open()))
    }
}

/// How long a round may last before the next scan, if a scan takes that long.
pub(crate) fn time_to_rescan(scan_took: Duration) -> Duration {
    // Scans take a tenth of the time, or a quarter if they would be over a second apart.
    let interval = Duration::from_secs(1).clamp(scan_took * 4, scan_took * 10);
    interval.clamp(MIN_RESCAN, MAX_RESCAN)
}

/// Whether two scans found the same destinations, with the same kinds of messages. A trial must be
/// made only once, so a scan that calls for one never counts as the same.
fn is_same_work(before: &[DueDestination], now: &[DueDestination]) -> bool {
    let is_same = |(before, now): (&DueDestination, &DueDestination)| {
        before.destination == now.destination
            && before.first_fresh_id.is_some() == now.first_fresh_id.is_some()
            && before.has_groups == now.has_groups
            && now.breaker != Breaker::ProbeDue
    };
    before.len() == now.len() && before.iter().zip(now).all(is_same)
}
