//! Locks on the outbox's tables. One that blocks reads makes a command time out, and its error then
//! names the lock. One that blocks only writes is a problem of `status`.

use macro_rules_attribute::derive;
use outbox_runtime::advice::Failure;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};

use crate::failure::VerbError;

/// The runbook's section about locks.
const BLOCKED_PRODUCERS: &str = "docs/operations.md#producers-wait-in-enqueue";

const LOCK_TIMEOUT: &str = "55P03";

/// A transaction that holds a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    /// It is open in this session.
    #[expect(missing_docs, reason = "the columns of the queries")]
    Session { pid: i32, login: Option<String>, application_name: Option<String> },
    /// It was prepared under this name.
    Prepared(String),
}

/// Returns `None` for a prepared transaction that ended during the query.
pub(crate) fn blocker(row: &Row) -> Option<Blocker> {
    Some(match row.get("pid") {
        Some(pid) => Blocker::Session {
            pid,
            login: row.get("login"),
            application_name: row.get("application_name"),
        },
        None => Blocker::Prepared(row.get::<_, Option<_>>("prepared_name")?),
    })
}

/// A lock that blocks writes, or a request for one. `table_lock.sql` describes the fields.
#[derive(Clone, Debug, FromRow!)]
pub(crate) struct TableLock {
    pub(crate) relation: String,
    pub(crate) name: String,
    pub(crate) mode: String,
    pub(crate) waits_for: Vec<i32>,
    pub(crate) n_waiting: i64,
    pub(crate) waited_seconds: f64,
    #[derive_args(with = blocker)]
    pub(crate) owner: Option<Blocker>,
    pub(crate) open_seconds: Option<f64>,
}

/// Adds the lock to the server's timeout. The result stays as it is if no table is locked any more.
pub(crate) async fn name_lock<T>(
    store: &Store,
    result: Result<T, VerbError>,
) -> Result<T, VerbError> {
    let error = match result {
        Err(VerbError::Store(error)) if error.is_lock_timeout() || error.is_cancelled() => error,
        result => return result,
    };
    let locks = Box::pin(TableLock::find(store)).await.unwrap_or_default();
    // Planning a write waits for a weaker lock too. But such a lock doesn't explain a slow read.
    let weaker = locks.first().filter(|_| error.is_lock_timeout());
    Err(match locks.iter().find(|lock| lock.blocks_reads()).or(weaker) {
        Some(lock) => VerbError::Locked { lock: lock.sentence(), error },
        None => VerbError::Store(error),
    })
}

/// Like `name_lock`, for a read that is no request, and has explained its failure already.
pub async fn add_lock(store: &Store, failure: Failure) -> Failure {
    if failure.code != LOCK_TIMEOUT {
        return failure;
    }
    let locks = Box::pin(TableLock::find(store)).await.unwrap_or_default();
    match locks.iter().find(|lock| lock.blocks_reads()) {
        Some(lock) => failure.and(&format!("{}; see {BLOCKED_PRODUCERS}", lock.sentence())),
        None => failure,
    }
}

impl TableLock {
    /// Lists the locks, however brief they are.
    pub(crate) async fn find(store: &Store) -> Result<Vec<Self>, Error> {
        store.query(sql!("locks/table_lock.sql", store.schema())).await
    }

    pub(crate) fn blocks_reads(&self) -> bool {
        self.mode == "AccessExclusiveLock"
    }

    /// `holds a SHARE lock on it`, or what the request waits for.
    pub(crate) fn state(&self) -> String {
        let lock = match self.mode.as_str() {
            "ShareLock" => "a SHARE lock",
            "ShareRowExclusiveLock" => "a SHARE ROW EXCLUSIVE lock",
            "ExclusiveLock" => "an EXCLUSIVE lock",
            _ => "an ACCESS EXCLUSIVE lock",
        };
        match self.waits_for.first() {
            None => format!("holds {lock} on it"),
            Some(&pid) => format!(
                "waits for {lock} until {} ends its work, and later statements queue behind it",
                transaction(pid)
            ),
        }
    }

    fn sentence(&self) -> String {
        let pid = match self.owner {
            Some(Blocker::Session { pid, .. }) => pid,
            _ => 0,
        };
        format!("{} is locked: {} {}", self.relation, transaction(pid), self.state())
    }
}

fn transaction(pid: i32) -> String {
    if pid == 0 { "a prepared transaction".to_owned() } else { format!("process {pid}") }
}
