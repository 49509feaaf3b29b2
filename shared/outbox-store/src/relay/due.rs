//! The scan: which destinations have due messages, since when, and what holds them back.

use std::sync::atomic::Ordering;

use macro_rules_attribute::derive;
use tokio_postgres::Row;

use super::bookmark::Bookmark;
use super::poll::{BOOKMARK_STATE, PollWay, Polled};
use super::targets::RefusedTarget;
use super::unordered::CLAIMABLE_UNORDERED;
use crate::error::Error;
use crate::statement::{FromRow, FromRows, Statement, params, sql};
use crate::store::Store;

const DUE: Statement<'_> = sql!("due.sql");

/// A destination with due messages.
#[derive(Clone, Debug, PartialEq, FromRow!)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, as the statement tells them")]
pub struct DueDestination {
    /// Its logical name; the relay's settings may not know it.
    pub destination: String,
    /// How long its oldest message has been due, in seconds by the database's clock. A failed
    /// message has been due since it first failed.
    pub oldest_due_seconds: f64,
    /// The lowest id of its fresh messages without a group. A fresh message was neither scheduled
    /// nor put back. Any such message with a lower id is dispatched, dead or not committed yet.
    pub first_fresh_id: Option<i64>,
    /// Whether messages without a group may be claimed.
    pub has_ungrouped: bool,
    /// Whether it has message groups. [`Store::groups`] says which of them can be claimed.
    pub has_groups: bool,
    /// Whether it has a message whose last claim ended without an outcome.
    pub has_suspects: bool,
    /// Groups that wait behind a dead message, counted up to 1,000.
    pub held_groups: i64,
    /// Whether it is paused, and a claim would get nothing.
    pub paused: bool,
    /// How many requests in a row have failed as a whole, across all relays.
    pub failed_requests: i32,
    /// The state of its circuit breaker.
    #[derive_args(with = breaker)]
    pub breaker: Breaker,
}

/// What a relay's scan has found.
#[derive(Debug)]
pub struct Scan {
    /// The destinations with due messages, sorted by name.
    pub due: Vec<DueDestination>,
    /// The state of the bookmark.
    pub bookmark: Bookmark,
    /// The destinations that the relay must leave alone.
    pub refused: Vec<RefusedTarget>,
}

/// The state of a destination's circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Breaker {
    /// Its messages are claimed.
    Closed,
    /// A claim gets nothing.
    Open,
    /// Only the claim of a trial request gets messages.
    ProbeDue,
}

impl Breaker {
    /// Whether it is open, even if a trial is due.
    pub fn is_open(self) -> bool {
        self != Self::Closed
    }
}

impl Store {
    /// Counts the messages of these destinations that a claim could take now, up to `most` in all
    /// and `most_of_group` in each group. It takes at most a microsecond for each message, and
    /// about ten for each group.
    pub async fn claimable(
        &self,
        destinations: &[String],
        most: i64,
        most_of_group: i64,
    ) -> Result<u64, Error> {
        let (ordered, unordered) = self.split_by_order(destinations);
        let of_ordered = sql!("claimable.sql", ordered, most, most_of_group);
        let of_unordered = params![unordered, most];
        let mut statements = vec![of_ordered];
        if !unordered.is_empty() {
            statements.push((&CLAIMABLE_UNORDERED, of_unordered));
        }
        let answers = self.guarded_all(&statements).await?;
        let counted: i64 =
            answers.iter().flatten().map(|row| row.get::<_, i64>("n_messages")).sum();
        Ok(u64::try_from(counted.min(most)).unwrap_or_default())
    }

    /// Lists the destinations with due messages, sorted by name. Leased, retrying and held messages
    /// count too. It costs a few index lookups for each destination, however long the backlog is.
    pub async fn due(&self) -> Result<Vec<DueDestination>, Error> {
        let [rows] = self.prepared([DUE]).await?;
        Ok(Vec::from_rows(rows))
    }

    /// Like [`Store::due`], for a relay.
    ///
    /// # Errors
    /// It fails on a read-only database.
    pub async fn scan(&self) -> Result<Scan, Error> {
        // The flag stays cleared if this scan times out, because it may need a bookmark that
        // another relay has started.
        let scanner =
            self.assuming_no_bookmark(self.has_no_bookmark.swap(false, Ordering::Relaxed));
        let Polled { first: rows, checked: state, refused } =
            scanner.poll(Some(DUE), &BOOKMARK_STATE, PollWay::Prepared).await?;
        self.note_row_security(&state);
        let bookmark = Bookmark::of(&state);
        self.has_no_bookmark.store(bookmark == Bookmark::Unneeded, Ordering::Relaxed);
        Ok(Scan { due: Vec::from_rows(rows), bookmark, refused })
    }
}

fn breaker(row: &Row) -> Breaker {
    match (row.get("breaker_open"), row.get("probe_due")) {
        (false, _) => Breaker::Closed,
        (true, false) => Breaker::Open,
        (true, true) => Breaker::ProbeDue,
    }
}
