//! Turns commit order on or off for a destination. `sql/schema/commit_order.sql` does the ordering.

use std::time::Duration;

use outbox_store::statement::sql;
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::destinations::{ALL_DESTINATIONS, knows_destination};
use crate::failure::VerbError;

/// How long the command waits for older transactions. An application's have usually ended by then.
const MAX_WAIT: Duration = Duration::from_secs(3);

/// Most transactions end within a few of these, and each poll reads only the list of sessions.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Which destination to switch, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
pub struct CommitOrder {
    /// Destination to change
    #[cfg_attr(feature = "args", arg(value_name = "DESTINATION"))]
    pub destination: String,
    /// Whether commit order is to be on.
    #[cfg_attr(feature = "args", arg(skip))]
    pub on: bool,
    /// Reason to record in outbox.audit
    #[serde(default)]
    #[cfg_attr(feature = "args", arg(long, value_name = "TEXT"))]
    pub reason: String,
}

/// What a switch of commit order did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitOrderSet {
    /// Whether commit order is on now.
    pub on: bool,
    /// False if it was so already.
    pub changed: bool,
    /// Process ids of the transactions that began before it was turned on and are still open. Their
    /// messages may be out of order.
    pub older_transactions: Vec<i32>,
    /// Whether it was turned on, or was off already, for a name that no message has. That may be a
    /// typo.
    pub is_unknown: bool,
}

impl CommitOrder {
    /// Checks that a reason is given, and one destination.
    pub fn check(&self) -> Result<(), VerbError> {
        let problem = if self.reason.trim().is_empty() {
            "switching commit order needs a reason for the audit log, for example `reason` \"ledger needs it\""
        } else if self.destination.trim().is_empty() || self.destination == ALL_DESTINATIONS {
            "commit order is set for one destination at a time; name one, for example \"orders\""
        } else {
            return Ok(());
        };
        Err(VerbError::Usage(problem.to_owned()))
    }

    pub(crate) async fn run(
        &self,
        store: &Store,
        actor: &str,
    ) -> Result<CommitOrderSet, VerbError> {
        self.check()?;
        store.check_version().await?;
        let Self { destination, on, reason } = self;
        let switch = sql!("commit_order/set_commit_order.sql", destination, on, actor, reason);
        let changed = store.guarded(switch).await?;
        let mut reply =
            CommitOrderSet { on: *on, changed, older_transactions: Vec::new(), is_unknown: false };
        if *on && changed {
            // Such a transaction may have enqueued without a lock, or may have a snapshot that
            // hides the change.
            reply.older_transactions = wait_for_open_transactions(store).await?;
        }
        // A typo looks like one of two results: "now on" or "already off".
        if *on == changed {
            // A failed lookup only loses the warning.
            reply.is_unknown = matches!(knows_destination(store, destination).await, Ok(false));
        }
        Ok(reply)
    }
}

/// The destinations that have commit order, sorted by name.
pub(crate) async fn with_commit_order(store: &Store) -> Result<Vec<String>, Error> {
    store.query(sql!("commit_order/with_commit_order.sql")).await
}

/// Waits for the transactions that are open now, and returns the process ids of those that outlast
/// [`MAX_WAIT`]. It takes no lock.
async fn wait_for_open_transactions(store: &Store) -> Result<Vec<i32>, Error> {
    let deadline = Instant::now() + MAX_WAIT;
    let open_transactions = sql!("commit_order/open_transactions.sql");
    let mut remaining: Vec<(String, i32)> = store.query(open_transactions).await?;
    while !remaining.is_empty() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let open: Vec<(String, i32)> = store.query(open_transactions).await?;
        remaining.retain(|transaction| open.contains(transaction));
    }
    Ok(remaining.into_iter().map(|(_, pid)| pid).collect())
}
