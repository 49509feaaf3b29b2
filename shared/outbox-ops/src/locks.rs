//! Names the lock that has made a read time out.

use macro_rules_attribute::derive;
use outbox_store::Store;
use outbox_store::statement::{FromRow, sql};

use crate::failure::VerbError;

/// An ACCESS EXCLUSIVE lock, or a request for one.
#[derive(FromRow!)]
struct TableLock {
    relation: String,
    /// `None` for a prepared transaction.
    pid: Option<i32>,
    /// Empty once the lock is granted. A prepared transaction has the process id 0 here.
    waits_for: Vec<i32>,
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
    let found: Result<Vec<TableLock>, _> =
        Box::pin(store.query(sql!("locks/table_lock.sql", store.schema()))).await;
    Err(match found.unwrap_or_default().first() {
        Some(lock) => VerbError::Locked { lock: lock.sentence(), error },
        None => VerbError::Store(error),
    })
}

impl TableLock {
    fn sentence(&self) -> String {
        let (relation, owner) = (&self.relation, transaction(self.pid.unwrap_or(0)));
        match self.waits_for.first() {
            None => format!("{relation} is locked: {owner} holds an ACCESS EXCLUSIVE lock on it"),
            Some(&blocker) => format!(
                "{relation} is locked: {owner} waits for an ACCESS EXCLUSIVE lock until {} ends \
                 its work, and later statements queue behind it",
                transaction(blocker)
            ),
        }
    }
}

fn transaction(pid: i32) -> String {
    if pid == 0 { "a prepared transaction".to_owned() } else { format!("process {pid}") }
}
