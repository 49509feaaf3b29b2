//! Producers that wait for commit order, which no message shows.

use outbox_store::statement::{Row, sql};
use outbox_store::{Error, Store};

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

/// A transaction that holds a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    /// It is open in this session.
    #[expect(missing_docs, reason = "the columns of blocked_producers.sql")]
    Session { pid: i32, login: Option<String>, application_name: Option<String> },
    /// It was prepared under this name.
    Prepared(String),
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
    let blocker = match row.get("pid") {
        Some(pid) => Blocker::Session {
            pid,
            login: row.get("login"),
            application_name: row.get("application_name"),
        },
        None => Blocker::Prepared(row.get::<_, Option<_>>("prepared_name")?),
    };
    Some(BlockedProducers {
        destination: row.get("destination"),
        n_producers: row.get("n_producers"),
        waited_seconds: row.get("waited_seconds"),
        blocker,
        open_seconds: row.get("open_seconds"),
    })
}
