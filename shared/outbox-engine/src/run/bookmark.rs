//! When a run moves the bookmark, which keeps its queries fast during a long transaction (`sql/schema/bookmark.sql`).
//!
//! No message depends on a move. A bookmark that lags behind only makes queries read more.

use std::time::Duration;

use outbox_publish::Publish;
use tokio::time::Instant;

use super::Run;
use crate::error::Error;
use crate::store::RelayStore;

/// How often a run asks the database whether a move is needed. An idle run asks for the sake of other relays' messages.
const BUSY_PAUSE: Duration = Duration::from_millis(250);
const IDLE_PAUSE: Duration = Duration::from_secs(1);

const PAUSE_AFTER_FAILURE: Duration = Duration::from_mins(1);

/// While the bookmark is far behind, each pause is this many times as long as the move before it.
const BEHIND_FACTOR: u32 = 3;

/// A busy run gets here only once a second, and one move would not catch up. So it repeats the move for up to this long.
const LONGEST_SHARE: Duration = Duration::from_millis(400);

/// A run that sends a backlog sees no new messages. It calls the bookmark stale once it has claimed this many, but spends
/// only one part in [`STALE_FACTOR`] of its time on such moves.
const STALE_AFTER: u64 = 200;
const STALE_FACTOR: u32 = 40;
const LONGEST_STALE_PAUSE: Duration = Duration::from_secs(5);

pub(super) struct BookmarkPace {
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
            paused_at: now,
            busy_at: now,
            idle_at: now,
            n_claimed: 0,
            stale_at: now,
            stale_at_count: STALE_AFTER,
        }
    }

    fn is_due(&self, n_claimed: u64, now: Instant) -> bool {
        now >= if n_claimed > self.n_claimed { self.busy_at } else { self.idle_at }
    }

    fn is_stale(&self, n_claimed: u64, now: Instant) -> bool {
        now >= self.stale_at && n_claimed >= self.stale_at_count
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

impl<P: Publish, S: RelayStore> Run<'_, P, S> {
    /// Moves the bookmark if that is due. It fails only if the database is away, which the scan would find too.
    pub(super) async fn move_bookmark(&mut self) -> Result<(), Error> {
        let started = Instant::now();
        let n_claimed = self.sender.report.counts.claimed;
        if !self.bookmark.is_due(n_claimed, started) {
            return Ok(());
        }
        let is_stale = self.bookmark.is_stale(n_claimed, started);
        let is_behind = self.catch_up(is_stale).await;
        let took = started.elapsed();
        let pace = &mut self.bookmark;
        match is_behind {
            Ok(true) => {
                pace.pause(took * BEHIND_FACTOR, took * BEHIND_FACTOR);
                pace.stale_after(Duration::ZERO, n_claimed);
            }
            Ok(false) => {
                pace.pause(BUSY_PAUSE, IDLE_PAUSE);
                if is_stale {
                    let pause = (took * STALE_FACTOR).min(LONGEST_STALE_PAUSE);
                    pace.stale_after(pause, n_claimed + STALE_AFTER);
                }
            }
            Err(Error::Claim(error)) if !is_database_away(&error) => {
                tracing::warn!(error.r#type = error.code(), "could not move the bookmark");
                pace.pause(PAUSE_AFTER_FAILURE, PAUSE_AFTER_FAILURE);
            }
            Err(error) => return Err(error),
        }
        pace.n_claimed = n_claimed;
        Ok(())
    }

    /// Moves it at least once. It goes on for a third of the time since the last call, or for longer if scans are slow.
    /// Returns whether it is still behind.
    async fn catch_up(&mut self, is_stale: bool) -> Result<bool, Error> {
        let share = (self.bookmark.paused_at.elapsed() / BEHIND_FACTOR).min(LONGEST_SHARE);
        let until = Instant::now() + share.max(self.pace.scan_took * 2);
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
