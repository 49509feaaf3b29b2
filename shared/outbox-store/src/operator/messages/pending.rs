//! Finding and counting the pending messages that an operator wants to move or discard.

use serde::{Deserialize, Serialize};
use tokio_postgres::types::Type;

use crate::error::Error;
use crate::operator::messages::dead::{Selection, SortKey};
use crate::store::Store;

/// Pending messages of one destination.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[non_exhaustive]
pub struct PendingCount {
    /// The destination's logical name.
    pub destination: String,
    /// How many.
    pub messages: i64,
    /// How long ago the oldest of them was enqueued, in seconds.
    pub oldest_seconds: f64,
}

impl Store {
    /// Counts the selected pending messages by destination. For `tried`, see [`crate::Reach`].
    pub async fn pending_summary(
        &self,
        selection: &Selection,
        tried: bool,
    ) -> Result<Vec<PendingCount>, Error> {
        self.count_pending(selection, Some(tried)).await
    }

    /// With `None`, it counts claimed messages too.
    pub(crate) async fn count_pending(
        &self,
        selection: &Selection,
        with_tried: Option<bool>,
    ) -> Result<Vec<PendingCount>, Error> {
        let params = [
            (&selection.ids as _, Type::INT8_ARRAY),
            (&selection.destination as _, Type::TEXT),
            (&selection.code as _, Type::TEXT),
            (&selection.message_group as _, Type::TEXT),
            (&with_tried as _, Type::BOOL),
        ];
        let [rows] = self.guarded([(include_str!("pending_summary.sql"), &params)]).await?;
        let counts = rows.iter().map(|row| PendingCount {
            destination: row.get("destination"),
            messages: row.get("n_messages"),
            oldest_seconds: row.get("oldest_seconds"),
        });
        let mut counts: Vec<PendingCount> = counts.collect();
        counts.sort_unstable_by(|a, b| a.destination.cmp(&b.destination));
        Ok(counts)
    }

    /// Up to `n_most` selected unfinished messages after that position.
    pub(crate) async fn next_pending(
        &self,
        selection: &Selection,
        after: &SortKey,
        n_most: usize,
    ) -> Result<Vec<SortKey>, Error> {
        let n_most = i64::try_from(n_most).unwrap_or(i64::MAX);
        let params = [
            (&selection.ids as _, Type::INT8_ARRAY),
            (&selection.destination as _, Type::TEXT),
            (&selection.code as _, Type::TEXT),
            (&selection.message_group as _, Type::TEXT),
            (&after.destination as _, Type::TEXT),
            (&after.message_group as _, Type::TEXT),
            (&after.id as _, Type::INT8),
            (&n_most as _, Type::INT8),
        ];
        let [rows] = self.guarded([(include_str!("next_pending.sql"), &params)]).await?;
        let sort_keys = rows.iter().map(|row| SortKey {
            destination: row.get("destination"),
            message_group: row.get("message_group"),
            id: row.get("id"),
        });
        Ok(sort_keys.collect())
    }
}
