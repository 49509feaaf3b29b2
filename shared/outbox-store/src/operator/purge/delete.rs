//! Purge: delete dispatched messages past their retention.
//!
//! A purge walks the table in order of id, one window of rows at a time. There is no index on
//! `dispatched_at`, because every message would pay for it. Only the running purge knows its
//! position, which is never stored.

use std::time::Duration;

use serde::Serialize;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::connection::{self, Param};
use crate::error::Error;
use crate::store::Store;

/// What one statement of a purge did in its window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PurgedWindow {
    /// Messages deleted.
    pub n_deleted: u64,
    /// Messages past their retention that it skipped, because they were locked or another purge had
    /// just deleted them.
    pub n_left: u64,
    /// The id of the window's last row, after which to continue. `None` if the window was empty.
    pub last_id: Option<i64>,
}

/// A window of rows, before anything is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PurgeWindow {
    /// The id of its first message past the retention.
    pub first_id: Option<i64>,
    /// The id of its last row, after which to continue. `None` if the window was empty.
    pub last_id: Option<i64>,
    /// Whether the purge can stop after this window, because no rows follow, or only younger ones.
    pub is_last: bool,
}

/// Where a purge begins. A row with this very id would be skipped.
pub const BEFORE_FIRST_ID: i64 = i64::MIN;

/// Dispatched messages of one destination past their retention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PurgeableCount {
    /// The destination's logical name.
    pub destination: String,
    /// How many.
    pub messages: i64,
    /// When the oldest of them was dispatched, in UTC.
    pub oldest_at: String,
}

impl Store {
    /// Deletes the messages that were dispatched longer than `retention` ago, among the next
    /// `n_rows` rows after the id `after`. It uses one transaction.
    ///
    /// # Errors
    /// A failed statement deletes nothing of this batch. Earlier batches stay deleted.
    ///
    /// # Cancellation
    /// If the future is dropped, the batch may or may not be deleted.
    pub async fn purge(
        &self,
        retention: Duration,
        after: i64,
        n_rows: u32,
    ) -> Result<PurgedWindow, Error> {
        let row = self.summary_of(include_str!("purge.sql"), retention, after, n_rows).await?;
        let count = |name| u64::try_from(row.get::<_, i64>(name)).unwrap_or_default();
        Ok(PurgedWindow {
            n_deleted: count("n_deleted"),
            n_left: count("n_left"),
            last_id: row.get("last_id"),
        })
    }

    /// Searches the next `n_rows` rows after the id `after` for the first one that a purge would
    /// delete. It changes nothing.
    pub async fn purge_window(
        &self,
        retention: Duration,
        after: i64,
        n_rows: u32,
    ) -> Result<PurgeWindow, Error> {
        let row =
            self.summary_of(include_str!("purge_window.sql"), retention, after, n_rows).await?;
        Ok(PurgeWindow {
            first_id: row.get("first_id"),
            last_id: row.get("last_id"),
            is_last: row.get("is_last"),
        })
    }

    /// Counts the messages that a purge would delete, by destination, from after the id `after` up
    /// to `last_id`. It changes nothing.
    pub async fn purge_preview(
        &self,
        retention: Duration,
        after: i64,
        last_id: i64,
    ) -> Result<Vec<PurgeableCount>, Error> {
        let retention_ms = connection::milliseconds(retention);
        let params: [Param<'_>; 3] =
            [(&retention_ms, Type::INT8), (&after, Type::INT8), (&last_id, Type::INT8)];
        let [rows] = self.guarded([(include_str!("purge_preview.sql"), &params)]).await?;
        let counts = rows.iter().map(|row| PurgeableCount {
            destination: row.get("destination"),
            messages: row.get("n_messages"),
            oldest_at: row.get("oldest_at"),
        });
        Ok(counts.collect())
    }

    async fn summary_of(
        &self,
        sql: &str,
        retention: Duration,
        after: i64,
        n_rows: u32,
    ) -> Result<Row, Error> {
        let retention_ms = connection::milliseconds(retention);
        let n_rows = i64::from(n_rows);
        let params: [Param<'_>; 3] =
            [(&retention_ms, Type::INT8), (&after, Type::INT8), (&n_rows, Type::INT8)];
        let [mut rows] = self.guarded([(sql, &params)]).await?;
        Ok(rows.pop().expect("a summary is one row"))
    }
}
