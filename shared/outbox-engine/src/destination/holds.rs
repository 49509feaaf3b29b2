//! When to check whether a destination's holds have ended (`end_holds.sql`).
//!
//! A check starts when a scan finds due messages and held groups, and reads the holds page by page.
//! So it follows the relay's present settings, and costs nothing while no group is held.

use std::time::Duration;

use outbox_store::DueDestination;
use tokio::time::Instant;

/// The pause after a check. Without it, a hold that lasts would keep a run from ending.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// A long check is followed by a longer pause. This is over ten times what a page takes.
const PAUSE_PER_PAGE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Holds {
    /// The group at which the next page starts, while a check is under way.
    pub(crate) to_check: Option<String>,
    n_pages: u32,
    paused_until: Option<Instant>,
}

impl Holds {
    /// Starts a check if the scan found holds that can end.
    pub(crate) fn on_scan(&mut self, due: &DueDestination, limit: Option<Duration>, at: Instant) {
        let is_time = self.paused_until.is_none_or(|until| at >= until);
        if limit.is_some() && due.held_groups > 0 && is_time {
            self.to_check.get_or_insert_default();
        }
    }

    /// Moves past a page. Without a `last_group`, the check is complete.
    pub(crate) fn on_page(&mut self, last_group: Option<String>, now: Instant) {
        self.n_pages += 1;
        // This is the next possible name, because text in Postgres has no U+0000.
        self.to_check = last_group.map(|group| format!("{group}\u{1}"));
        if self.to_check.is_none() {
            let pause = CHECK_EVERY.max(PAUSE_PER_PAGE * std::mem::take(&mut self.n_pages));
            self.paused_until = Some(now + pause);
        }
    }
}
