//! What the runs of earlier purges reveal about their settings.

use macro_rules_attribute::derive;

use crate::error::Error;
use crate::statement::{FromRow, sql};
use crate::store::Store;

/// A summary of the latest purges.
#[derive(Clone, Copy, Debug, Default, FromRow!)]
#[expect(missing_docs, reason = "the columns of purge_history.sql")]
pub struct PurgeHistory {
    pub has_archived: bool,
    pub is_older_release: bool,
}

#[doc(hidden)]
impl Store {
    /// Sums up the latest purges.
    pub async fn purge_history(&self) -> Result<PurgeHistory, Error> {
        self.query(sql!("purge_history.sql")).await
    }
}
