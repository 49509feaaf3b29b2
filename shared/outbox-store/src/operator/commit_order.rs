//! Commit order: turning it on and off for a destination. `sql/schema/commit_order.sql` does the ordering.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::statement::sql;
use crate::store::Store;

/// Most transactions end within a few of these, and each poll reads only the list of sessions.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Store {
    /// Turns commit order on or off for the transactions that begin from now on. Returns false if it was so already.
    ///
    /// # Errors
    /// After [`Error::Timeout`] or a lost connection, the change may have been made.
    #[doc(hidden)]
    pub async fn set_commit_order(
        &self,
        destination: &str,
        is_on: bool,
        actor: &str,
        reason: &str,
    ) -> Result<bool, Error> {
        self.guarded(sql!("commit_order/set_commit_order.sql", destination, is_on, actor, reason))
            .await
    }

    /// The destinations that have commit order, sorted by name.
    #[doc(hidden)]
    pub async fn with_commit_order(&self) -> Result<Vec<String>, Error> {
        self.query(sql!("commit_order/with_commit_order.sql")).await
    }

    /// Waits until the transactions that are open now have ended, or until `patience` runs out. Returns the process ids of those
    /// that are still open. It takes no lock, so nobody waits for it.
    #[doc(hidden)]
    pub async fn wait_for_open_transactions(&self, patience: Duration) -> Result<Vec<i32>, Error> {
        let deadline = Instant::now() + patience;
        let mut remaining = self.open_transactions().await?;
        while !remaining.is_empty() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            let open = self.open_transactions().await?;
            remaining.retain(|transaction| open.contains(transaction));
        }
        Ok(remaining.into_iter().map(|(_, pid)| pid).collect())
    }

    async fn open_transactions(&self) -> Result<Vec<(String, i32)>, Error> {
        self.query(sql!("commit_order/open_transactions.sql")).await
    }
}
