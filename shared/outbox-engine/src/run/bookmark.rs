//! When a run starts, moves and checks the bookmark, which keeps its queries fast during a long
//! transaction (`sql/schema/bookmark.sql`).
//!
//! No message depends on a move. A bookmark that lags behind only makes queries read more.

use std::time::Duration;

use outbox_publish::Publish;
use outbox_store::Bookmark;
use tokio::time::Instant;

use super::RunLoop;
use crate::error::Error;
use crate::store::RelayStore;
use crate::table_check::{self, Checked};

/// How often a run asks the database whether a move is needed. An idle run asks for the sake of
/// other relays' messages.
const BUSY_PAUSE: Duration = Duration::from_millis(250);
const IDLE_PAUSE: Duration = Duration::from_secs(1);

/// A fast backlog makes scans look slow without any long transaction. The test for that visits all
/// groups and stops the claims, so the next one waits this many times as long as it took.
const TEST_FACTOR: u32 = 100;
const LONGEST_TEST_PAUSE: Duration = Duration::from_secs(5);

const PAUSE_AFTER_FAILURE: Duration = Duration::from_mins(1);

/// While the bookmark is far behind, each pause is this many times as long as the move before it.
const BEHIND_FACTOR: u32 = 3;

/// One move may not catch up, so a run repeats it for up to this long.
const LONGEST_SHARE: Duration = Duration::from_millis(400);

/// A run that sends a backlog sees no new messages. It calls the bookmark stale once it has claimed
/// this many, but spends only one part in [`STALE_FACTOR`] of its time on such moves.
const STALE_AFTER: u64 = 200;
const STALE_FACTOR: u32 = 40;
const LONGEST_STALE_PAUSE: Duration = Duration::from_secs(5);

/// If queries still fail on a value after this many repairs, the cause is not the bookmark.
const MOST_REPAIRS: u32 = 3;

/// After a scan that takes this long, the bookmark counts as stale.
const SLOW_SCAN: Duration = Duration::from_millis(150);

/// The server gives a query up after this long.
const SLOWEST_SCAN: Duration = Duration::from_secs(15);

pub(super) struct BookmarkPace {
    /// What the last scan found.
    pub(super) state: Bookmark,
    /// Whether a check of this run has shown that it hides nothing.
    is_confirmed: bool,
    n_repairs: u32,
    paused_at: Instant,
    /// The next call of a run that has claimed something since the last, and of one that has not.
    busy_at: Instant,
    idle_at: Instant,
    /// The run's count of claimed messages at the last call.
    n_claimed: u64,
    /// The bookmark is stale from this time and this count on.
    stale_at: Instant,
    stale_at_count: u64,
}

impl BookmarkPace {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            state: Bookmark::Unneeded,
            is_confirmed: false,
            n_repairs: 0,
            paused_at: now,
            busy_at: now,
            idle_at: now,
            n_claimed: 0,
            stale_at: now,
            stale_at_count: STALE_AFTER,
        }
    }

    /// A slow scan means that a bound has stayed behind, so a move should come before the next
    /// query.
    pub(super) fn scanned(&mut self, state: Bookmark, took: Duration) {
        if (self.state, state) == (Bookmark::Wanted, Bookmark::InUse) {
            // The test has started a bookmark, whose moves don't wait for the next test.
            self.busy_at = self.busy_at.min(self.paused_at + IDLE_PAUSE);
            self.idle_at = self.busy_at;
        }
        self.state = state;
        if took >= SLOW_SCAN {
            self.idle_at = self.busy_at;
            self.stale_after(Duration::ZERO, 0);
        }
    }

    pub(super) fn hides_nothing(&self) -> bool {
        self.state != Bookmark::InUse || self.is_confirmed
    }

    pub(super) fn is_due(&self, n_claimed: u64, now: Instant) -> bool {
        let at = if n_claimed > self.n_claimed { self.busy_at } else { self.idle_at };
        self.state != Bookmark::Unneeded && now >= at
    }

    fn is_stale(&self, n_claimed: u64, now: Instant) -> bool {
        self.state == Bookmark::Wanted || (now >= self.stale_at && n_claimed >= self.stale_at_count)
    }

    fn stale_after(&mut self, pause: Duration, count: u64) {
        self.stale_at = Instant::now() + pause;
        self.stale_at_count = count;
    }

    fn pause(&mut self, busy: Duration, idle: Duration) {
        let now = Instant::now();
        self.paused_at = now;
        self.busy_at = now + busy;
        self.idle_at = now + idle;
    }
}

impl<P: Publish, S: RelayStore> RunLoop<'_, P, S> {
    /// Starts or moves the bookmark. It fails only if the database is unreachable, which would fail
    /// the scan too.
    pub(super) async fn move_bookmark(&mut self) -> Result<(), Error> {
        let started = Instant::now();
        let n_claimed = self.sender.report.counts.claimed;
        let is_stale = self.bookmark.is_stale(n_claimed, started);
        let is_behind = self.catch_up(is_stale).await;
        let took = started.elapsed();

        let pace = &mut self.bookmark;
        match is_behind {
            Ok(true) => {
                pace.pause(took * BEHIND_FACTOR, took * BEHIND_FACTOR);
                pace.stale_after(Duration::ZERO, n_claimed);
            }
            Ok(false) if pace.state == Bookmark::Wanted => {
                let pause = (took * TEST_FACTOR).clamp(IDLE_PAUSE, LONGEST_TEST_PAUSE);
                pace.pause(pause, pause);
            }
            Ok(false) => {
                pace.pause(BUSY_PAUSE, IDLE_PAUSE);
                if is_stale {
                    let pause = (took * STALE_FACTOR).min(LONGEST_STALE_PAUSE);
                    pace.stale_after(pause, n_claimed + STALE_AFTER);
                }
            }
            Err(Error::Claim(error))
                if !is_database_away(&error) && !table_check::is_bad_value(&error) =>
            {
                tracing::warn!(error.r#type = error.code(), "could not move the bookmark");
                pace.pause(PAUSE_AFTER_FAILURE, PAUSE_AFTER_FAILURE);
            }
            Err(error) => return Err(error),
        }

        pace.n_claimed = n_claimed;
        Ok(())
    }

    /// Takes the result of a check that has ended, and starts one that is due.
    pub(super) fn follow_table_check(&mut self) {
        if let Some(checked) = self.sender.checked.take() {
            self.bookmark.is_confirmed = checked != Checked::Unknown;
            // The last scan may have used a bookmark that another relay has replaced since.
            self.sender.is_scan_stale = true;
            if checked == Checked::Dropped {
                self.start_over();
            }
        }
        if self.bookmark.state == Bookmark::InUse
            && self.sender.table_check.is_none()
            && self.checker.is_due()
        {
            let check = self.checker.check(&self.calls.store, self.times.claim_until);
            self.sender.table_check = Some(Box::pin(check));
        }
    }

    /// A short run must wait for its check, or none would ever finish.
    pub(super) async fn finish_table_check(&mut self) {
        self.follow_table_check();
        self.sender.work_until(|it| it.table_check.is_none() || it.stop.is_cancelled(), None).await;
        self.sender.report.counts.drained &= self.sender.checked != Some(Checked::Dropped);
    }

    /// After a failed query, drops a bookmark that is unreadable, or starts one that is missing.
    /// Returns whether the run can go on at once.
    pub(super) async fn mend_bookmark(&mut self, error: &Error) -> bool {
        let Error::Claim(cause) = error else { return false };
        let store = &self.calls.store;
        if cause.is_cancelled() {
            // The scan that would have called for a move may be the query that ran out of time.
            self.scan_took = SLOWEST_SCAN;
            _ = self.catch_up(true).await;
        } else if table_check::is_bad_value(cause)
            && self.bookmark.n_repairs < MOST_REPAIRS
            && let Ok(existed) = self.query(store.drop_bookmark()).await
        {
            // A check or another relay may have dropped it first.
            if existed {
                table_check::log_unreadable(cause);
            }
            self.bookmark.n_repairs += 1;
            self.start_over();
            return true;
        }
        false
    }

    /// The bookmark was dropped. The next move replaces it if scans are still slow, and the next
    /// scan finds what it hid.
    fn start_over(&mut self) {
        self.bookmark.pause(Duration::ZERO, Duration::ZERO);
        self.last_scan = None;
        self.sender.is_scan_stale = true;
        self.sender.report.counts.drained = false;
        for destination in &mut self.sender.destinations.all {
            destination.groups.freed(Vec::new());
        }
    }

    /// Moves it at least once. It goes on for a third of the time since the last call, or for
    /// longer if scans are slow. Returns whether it is still behind.
    async fn catch_up(&mut self, is_stale: bool) -> Result<bool, Error> {
        let share = (self.bookmark.paused_at.elapsed() / BEHIND_FACTOR).min(LONGEST_SHARE);
        let until = Instant::now() + share.max(self.scan_took * 2);
        let mut is_behind = self.query(self.calls.store.move_bookmark(is_stale)).await?;
        while is_behind && Instant::now() < until && !self.is_over() {
            is_behind = self.query(self.calls.store.move_bookmark(true)).await?;
        }
        Ok(is_behind)
    }
}

fn is_database_away(error: &outbox_store::Error) -> bool {
    error.condemns_connection() || error.leaves_nothing_to_write_to()
}
