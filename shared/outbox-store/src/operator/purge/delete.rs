//! Purge: delete dispatched messages past their retention.
//!
//! The rows are walked in order of id, a bounded window at a time: no index holds when they were dispatched, as each
//! message would pay for it. Where a window ends is known to the run that walks, and to nobody else.

use std::time::Duration;

use serde::Serialize;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::connection::{self, Param};
use crate::error::Error;
use crate::store::Store;

/// What one statement of a purge did with the rows it looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PurgedWindow {
    /// Messages deleted.
    pub n_deleted: u64,
    /// Messages past their retention that it passed over, as somebody held their rows; or that another purge deleted meanwhile.
    pub n_left: u64,
    /// Id of the last row that it looked at, where to go on; `None` if there were none.
    pub last_id: Option<i64>,
}

/// The rows that a statement looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PurgeWindow {
    /// Id of the first message past its retention among them.
    pub first_id: Option<i64>,
    /// Id of the last of them, where to go on; `None` if there were none.
    pub last_id: Option<i64>,
    /// Whether there is nothing to look for behind them: no row, or only younger ones.
    pub is_last: bool,
}

/// Where a purge begins: no row's id is as low, or it would be passed over.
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
    /// Looks at the next `n_rows` rows behind the id `after`, deletes those that were dispatched longer than `retention` ago,
    /// in a transaction of its own, and tells how many.
    ///
    /// # Errors
    /// See [`Error`]; nothing of this batch is deleted, earlier ones stay deleted.
    ///
    /// # Cancellation
    /// A dropped future leaves the batch deleted or not.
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

    /// Looks at the next `n_rows` rows behind the id `after`, for the first one that a purge would delete. Nothing is changed.
    ///
    /// # Errors
    /// See [`Error`].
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

    /// Counts, per destination, the messages that a purge would delete of those behind the id `after`, up to `last_id`.
    /// Nothing is changed.
    ///
    /// # Errors
    /// See [`Error`].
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
