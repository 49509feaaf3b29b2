//! Commit order: turning it on and off for a destination. `sql/schema/commit_order.sql` does the ordering.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_postgres::types::Type;

use crate::error::Error;
use crate::store::Store;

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
        let params = [
            (&destination as _, Type::TEXT),
            (&is_on as _, Type::BOOL),
            (&actor as _, Type::TEXT),
            (&reason as _, Type::TEXT),
        ];
        let [rows] =
            self.guarded([(include_str!("commit_order/set_commit_order.sql"), &params)]).await?;
        Ok(rows[0].get("changed"))
    }

    /// The destinations that have commit order, sorted by name.
    #[doc(hidden)]
    pub async fn with_commit_order(&self) -> Result<Vec<String>, Error> {
        let rows = self.query(include_str!("commit_order/with_commit_order.sql"), &[]).await?;
        Ok(rows.iter().map(|row| row.get("name")).collect())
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
        let rows = self.query(include_str!("commit_order/open_transactions.sql"), &[]).await?;
        Ok(rows.iter().map(|row| (row.get("transaction"), row.get("pid"))).collect())
    }
}
