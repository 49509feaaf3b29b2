//! Purge: delete dispatched messages past their retention.
//!
//! A purge walks the table in order of id, one window of rows at a time. There is no index on
//! `dispatched_at`, because every message would pay for it. Only the running purge knows its
//! position, which is never stored.

use std::time::Duration;

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, milliseconds, sql};
use outbox_store::{Error, Store};
use serde::Serialize;

use super::replays::unread_by_replays;

/// What one statement of a purge did in its window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, FromRow!)]
pub(super) struct PurgedWindow {
    /// Messages deleted.
    #[derive_args(map = i64::unsigned_abs)]
    pub(super) n_deleted: u64,
    /// Messages past their retention that it skipped, because they were locked or another purge had
    /// just deleted them.
    #[derive_args(map = i64::unsigned_abs)]
    pub(super) n_left: u64,
    /// The id of the window's last row, after which to continue. `None` if the window was empty.
    pub(super) last_id: Option<i64>,
}

/// A window of rows, before anything is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, FromRow!)]
pub(super) struct PurgeWindow {
    /// The id of its first message past the retention.
    pub(super) first_id: Option<i64>,
    /// The id of its last row, after which to continue. `None` if the window was empty.
    pub(super) last_id: Option<i64>,
    /// Whether the purge can stop after this window, because no rows follow, or only younger ones.
    pub(super) is_last: bool,
}

/// Dispatched messages of one destination past their retention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, FromRow!)]
pub struct PurgeableCount {
    /// The destination's logical name.
    pub destination: String,
    /// How many.
    #[derive_args(column = "n_messages")]
    pub messages: i64,
    /// When the oldest of them was dispatched, in UTC.
    pub oldest_at: String,
}

/// Deletes the messages that were dispatched longer than `retention` ago, among the next
/// `n_rows` rows after the id `after`. It uses one transaction.
///
/// # Errors
/// A failed statement deletes nothing of this batch. Earlier batches stay deleted.
///
/// # Cancellation
/// If the future is dropped, the batch may or may not be deleted.
pub(super) async fn delete_window(
    store: &Store,
    retention: Duration,
    after: i64,
    n_rows: u32,
) -> Result<PurgedWindow, Error> {
    let kept = unread_by_replays(store).await?.ids;
    store.guarded(sql!("purge.sql", milliseconds(retention), after, i64::from(n_rows), kept)).await
}

/// Searches the next `n_rows` rows after the id `after` for the first one that a purge would
/// delete. It changes nothing.
pub(super) async fn purge_window(
    store: &Store,
    retention: Duration,
    after: i64,
    n_rows: u32,
) -> Result<PurgeWindow, Error> {
    let kept = unread_by_replays(store).await?.ids;
    store
        .guarded(sql!("purge_window.sql", milliseconds(retention), after, i64::from(n_rows), kept))
        .await
}

/// Counts the messages that a purge would delete, by destination, from after the id `after` up
/// to `last_id`. It changes nothing.
pub(super) async fn purge_preview(
    store: &Store,
    retention: Duration,
    after: i64,
    last_id: i64,
) -> Result<Vec<PurgeableCount>, Error> {
    let kept = unread_by_replays(store).await?.ids;
    store.guarded(sql!("purge_preview.sql", milliseconds(retention), after, last_id, kept)).await
}
