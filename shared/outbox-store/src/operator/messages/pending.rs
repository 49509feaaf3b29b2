//! Finding and counting the pending messages that an operator wants to move or discard.

use macro_rules_attribute::derive;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::operator::messages::criteria::{Condition, Criteria};
use crate::operator::messages::dead::{Selection, SortKey};
use crate::statement::{FromRow, sql};
use crate::store::Store;

/// Pending messages of one destination.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[non_exhaustive]
pub struct PendingCount {
    /// The destination's logical name.
    pub destination: String,
    /// How many.
    #[derive_args(column = "n_messages")]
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
        self.preview_pending(&selection.into(), tried).await
    }

    #[doc(hidden)]
    pub async fn preview_pending(
        &self,
        criteria: &Criteria,
        tried: bool,
    ) -> Result<Vec<PendingCount>, Error> {
        self.count_pending(&criteria.at(self.now_us().await?), Some(tried)).await
    }

    /// With `None`, it counts claimed messages too.
    pub(crate) async fn count_pending(
        &self,
        condition: &Condition,
        with_tried: Option<bool>,
    ) -> Result<Vec<PendingCount>, Error> {
        let summary = sql!("pending_summary.sql", with_tried);
        let mut counts: Vec<PendingCount> = self.select(condition, summary).await?;
        counts.sort_unstable_by(|a, b| a.destination.cmp(&b.destination));
        Ok(counts)
    }

    /// Up to `n_most` selected unfinished messages after that position.
    pub(crate) async fn next_pending(
        &self,
        condition: &Condition,
        after: &SortKey,
        n_most: usize,
    ) -> Result<Vec<SortKey>, Error> {
        let n_most = i64::try_from(n_most).unwrap_or(i64::MAX);
        let next =
            sql!("next_pending.sql", after.destination, after.message_group, after.id, n_most);
        self.select(condition, next).await
    }
}
