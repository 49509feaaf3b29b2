//! The bookmark, which keeps queries fast during a long transaction. `sql/schema/bookmark.sql`
//! explains it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio_postgres::Row;

use crate::error::Error;
use crate::statement::{Statement, sql};
use crate::store::Store;

const STATE: Statement<'_> = sql!("bookmark_state.sql");

/// From this many wasted reads on, it is worth running `outbox.scans_are_slow`.
const MAYBE_SLOW: i64 = 4_000;

/// Below this many, a pass over the indexes is quick. The gap to [`MAYBE_SLOW`] keeps the bookmark
/// from coming straight back.
const QUICK: i64 = 1_000;

/// Rows of one part of a check, which must end within the time limit that the whole check has
/// missed.
const PART: i64 = 100_000;

/// What a scan has found out about the bookmark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bookmark {
    /// There is none, and scans are quick.
    #[default]
    Unneeded,
    /// There is none, and scans have passed many finished messages.
    Wanted,
    /// Queries start at it.
    InUse,
}

impl Bookmark {
    /// Reads the row of `bookmark_state.sql`.
    pub(super) fn of(state: &[Row]) -> Self {
        if state[0].get("is_in_use") {
            Self::InUse
        } else if wasted_reads(state, None) >= MAYBE_SLOW {
            Self::Wanted
        } else {
            Self::Unneeded
        }
    }
}

/// The result of comparing the bookmark with the table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableCheck {
    /// Unfinished messages that the bookmark hides.
    pub n_missed: u64,
    /// The lowest of their ids.
    pub first_missed_id: Option<i64>,
    /// Whether scans would be quick without the bookmark. The check of a part can't show that.
    pub scans_are_quick: bool,
    /// Where the next part starts, unless the check has reached the oldest row.
    pub next_part: Option<i64>,
    /// The messages that it read and that are scheduled for later or hold a group.
    pub n_delayed: u64,
}

impl Store {
    /// Moves the bookmark if many messages are new, or if the caller has claimed many and says
    /// `is_stale`. Without a bookmark, `is_stale` starts one if scans are slow. Returns whether it
    /// is still behind. It does nothing while another relay is moving it, or where the database
    /// takes no writes.
    ///
    /// # Errors
    /// The bookmark stays valid after any error.
    pub async fn move_bookmark(&self, is_stale: bool) -> Result<bool, Error> {
        self.has_no_bookmark.store(false, Ordering::Relaxed);
        let is_needed: bool = self.guarded(sql!("prepare_bookmark.sql", is_stale)).await?;
        Ok(is_needed && self.guarded(sql!("move_bookmark.sql")).await?)
    }

    /// Deletes the bookmark, and returns whether there was one. The next move starts a new one if
    /// scans are still slow.
    pub async fn drop_bookmark(&self) -> Result<bool, Error> {
        self.guarded(sql!("drop_bookmark.sql")).await
    }

    /// Searches the table for messages that the bookmark hides. It reads nothing if there is no
    /// bookmark. Otherwise its time grows with the messages that wait, and with those sent under
    /// the oldest snapshot.
    ///
    /// # Errors
    /// After a timeout, [`Store::check_part_of_table`] still works.
    pub async fn check_table(&self) -> Result<TableCheck, Error> {
        if Bookmark::of(&self.query::<Vec<Row>>(STATE).await?) != Bookmark::InUse {
            return Ok(TableCheck::default());
        }
        self.check_from(None).await
    }

    /// Like [`Store::check_table`], for a limited number of rows from that id downwards.
    pub async fn check_part_of_table(&self, first_id: i64) -> Result<TableCheck, Error> {
        self.check_from(Some(first_id)).await
    }

    /// The same store, but its statements ignore the bookmark if `has_none` is true, and use it
    /// otherwise.
    #[must_use]
    pub fn assuming_no_bookmark(&self, has_none: bool) -> Self {
        Self { has_no_bookmark: Arc::new(has_none.into()), ..self.clone() }
    }

    async fn check_from(&self, first_id: Option<i64>) -> Result<TableCheck, Error> {
        let [before, missed, after] = self
            .assuming_no_bookmark(false) // It must check the real bounds.
            .guarded_each([STATE, sql!("missed.sql", first_id, PART), STATE])
            .await?;
        let wasted = wasted_reads(&after, before.first());
        Ok(TableCheck {
            n_missed: missed[0].get::<_, i64>("n_missed").unsigned_abs(),
            first_missed_id: missed[0].get("first_id"),
            scans_are_quick: first_id.is_none() && wasted < QUICK,
            next_part: missed[0].get("next_id"),
            n_delayed: missed[0].get::<_, i64>("n_delayed").unsigned_abs(),
        })
    }
}

/// How many reads scans have wasted since the state `before`, or else since Postgres last reset its
/// counters.
fn wasted_reads(state: &[Row], before: Option<&Row>) -> i64 {
    let growth =
        |column| state[0].get::<_, i64>(column) - before.map_or(0, |it| it.get::<_, i64>(column));
    growth("dead_entries") + 4 * growth("extra_pages").max(0)
}
