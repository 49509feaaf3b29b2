//! A pass is one walk through an outbox's table. With sources, it can take several turns.
//!
//! The purge is *behind* if several scheduled passes in a row run out of time. A pass that reaches
//! the end has kept up, even if it skipped locked rows.

use outbox_store::statement::sql;
use outbox_store::{Error, Store};

use crate::limits::BEFORE_FIRST_ID;

/// What a turn hands on to the next.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pass {
    /// Up to this id nothing is left to purge.
    pub(super) after: i64,
    /// Whether the last batch deleted nothing, so that many more rows to keep may follow.
    pub(super) is_among_kept: bool,
    /// Whether it has skipped locked rows.
    pub(super) left_some: bool,
    pub(super) n_purged_in_last_turn: u64,
    pub(super) has_reached_end: bool,
    /// This many unfinished passes in a row mean that the purge is behind. `None` without a
    /// schedule.
    behind_after: Option<i64>,
    /// The unfinished passes right before this one, once they are looked up.
    n_unfinished_before: Option<i64>,
}

impl Pass {
    pub(super) fn new(behind_after: Option<u32>) -> Self {
        Self {
            after: BEFORE_FIRST_ID,
            is_among_kept: false,
            left_some: false,
            n_purged_in_last_turn: 0,
            has_reached_end: false,
            behind_after: behind_after.map(i64::from),
            n_unfinished_before: None,
        }
    }

    /// Only the first turn queries, because a later one would count this pass too.
    pub(super) async fn look_up_earlier(&mut self, store: &Store) -> Result<(), Error> {
        if self.n_unfinished_before.is_none() {
            self.n_unfinished_before = match store.query::<i64>(sql!("unfinished_runs.sql")).await {
                // A login with only the purge's privileges can't read the runs. It reports every
                // unfinished pass, or it would never report any.
                Err(error) if error.code() == "42501" => self.behind_after.map(|n| n - 1),
                n_runs => Some(n_runs?),
            };
        }
        Ok(())
    }

    /// The unfinished passes in a row if this one stops here. `None` without a schedule.
    pub(super) fn n_unfinished(&self) -> Option<i64> {
        self.n_unfinished_before.map(|n| if self.has_reached_end { 0 } else { n.saturating_add(1) })
    }

    /// Whether the purge is behind if this pass stops here.
    pub(super) fn is_behind(&self) -> bool {
        self.n_unfinished().zip(self.behind_after).is_some_and(|(n, limit)| n >= limit)
    }
}
