//! What the runs of earlier purges reveal about their settings.

use crate::error::Error;
use crate::store::Store;

/// A summary of the latest purges.
#[derive(Clone, Copy, Debug, Default)]
#[expect(missing_docs, reason = "the columns of purge_history.sql")]
pub struct PurgeHistory {
    pub has_archived: bool,
    pub is_older_release: bool,
}

#[doc(hidden)]
impl Store {
    /// Sums up the latest purges.
    pub async fn purge_history(&self) -> Result<PurgeHistory, Error> {
        let rows = self.query(include_str!("purge_history.sql"), &[]).await?;
        Ok(PurgeHistory {
            has_archived: rows[0].get("has_archived"),
            is_older_release: rows[0].get("is_older_release"),
        })
    }
}
