//! Producers that wait for commit order, which no message shows.

use outbox_store::statement::{Row, sql};
use outbox_store::{Error, Store};

use crate::locks::{Blocker, blocker};

/// The producers of one destination that wait for a lock of commit order.
#[derive(Clone, Debug, PartialEq)]
pub struct BlockedProducers {
    /// The destination's logical name.
    pub destination: String,
    /// How many wait.
    pub n_producers: i64,
    /// The longest wait.
    pub waited_seconds: f64,
    /// The transaction that causes that wait.
    pub blocker: Blocker,
    /// That transaction's age, if this login can see it.
    pub open_seconds: Option<f64>,
}

impl BlockedProducers {
    /// Lists the destinations whose producers are waiting, however briefly.
    pub async fn find(store: &Store) -> Result<Vec<Self>, Error> {
        let rows: Vec<Row> = store.query(sql!("blocked_producers.sql")).await?;
        Ok(rows.iter().filter_map(blocked_producers).collect())
    }
}

/// Returns `None` if the blocker was a prepared transaction that ended during the query.
fn blocked_producers(row: &Row) -> Option<BlockedProducers> {
    Some(BlockedProducers {
        destination: row.get("destination"),
        n_producers: row.get("n_producers"),
        waited_seconds: row.get("waited_seconds"),
        blocker: blocker(row)?,
        open_seconds: row.get("open_seconds"),
    })
}
