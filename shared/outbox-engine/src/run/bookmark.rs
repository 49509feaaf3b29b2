//! When a run moves the bookmark, which keeps its queries fast during a long transaction (`sql/schema/bookmark.sql`).
//!
//! No message depends on a move. A bookmark that lags behind only makes queries read more.

use std::time::Duration;

use outbox_publish::Publish;
use tokio::time::Instant;

use super::Run;
use crate::error::Error;
use crate::store::RelayStore;

const SHORTEST_PAUSE: Duration = Duration::from_millis(250);

/// A run that claims nothing moves it this often, for the messages of other relays.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

const PAUSE_AFTER_FAILURE: Duration = Duration::from_mins(1);

/// The pause is this many times as long as the move took. A bookmark that is far behind gets more of the time.
const PAUSE_FACTOR: u32 = 40;
const PAUSE_FACTOR_BEHIND: u32 = 3;

/// After this many claimed messages a move is worth its write, even if no message is new.
const STALE_AFTER: u64 = 200;

pub(super) struct BookmarkPace {
    /// The next move of a run that has claimed something since the last.
    busy_at: Instant,
    idle_at: Instant,
    /// The run's count of claimed messages at the last move, and when it last said that the bookmark is stale.
    n_claimed: u64,
    n_claimed_when_stale: u64,
    is_behind: bool,
}

impl BookmarkPace {
    pub(super) fn new(now: Instant) -> Self {
        Self { busy_at: now, idle_at: now, n_claimed: 0, n_claimed_when_stale: 0, is_behind: false }
    }

    fn is_due(&self, n_claimed: u64, now: Instant) -> bool {
        now >= if n_claimed > self.n_claimed { self.busy_at } else { self.idle_at }
    }

    fn pause(&mut self, busy: Duration, idle: Duration) {
        let now = Instant::now();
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
        let n_since = n_claimed - self.bookmark.n_claimed_when_stale;
        let is_stale = std::mem::take(&mut self.bookmark.is_behind) || n_since >= STALE_AFTER;
        match self.catch_up(is_stale).await {
            Ok(true) => {
                self.bookmark.is_behind = true;
                let pause = started.elapsed() * PAUSE_FACTOR_BEHIND;
                self.bookmark.pause(pause, pause);
            }
            Ok(false) => {
                let pause = (started.elapsed() * PAUSE_FACTOR).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
                self.bookmark.pause(pause, LONGEST_PAUSE);
            }
            Err(Error::Claim(error)) if !is_database_away(&error) => {
                tracing::warn!(error.r#type = error.code(), "could not move the bookmark");
                self.bookmark.pause(PAUSE_AFTER_FAILURE, PAUSE_AFTER_FAILURE);
            }
            Err(error) => return Err(error),
        }
        self.bookmark.n_claimed = n_claimed;
        if is_stale {
            self.bookmark.n_claimed_when_stale = n_claimed;
        }
        Ok(())
    }

    /// Moves it once, and again while that takes less time than a slow scan would. Returns whether it is still behind.
    async fn catch_up(&mut self, is_stale: bool) -> Result<bool, Error> {
        let until = Instant::now() + self.pace.scan_took * 2;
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
