//! The inbox's size, which no count of messages shows.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

/// The size of the table `outbox.inbox`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct InboxSize {
    /// Its rows, as Postgres estimates them.
    pub rows: i64,
    /// Its size on disk, with its indexes.
    pub bytes: i64,
}

impl InboxSize {
    pub(crate) async fn find(store: &Store) -> Result<Option<Self>, Error> {
        let mut found: Vec<Self> = store.query(sql!("inbox_size.sql")).await?;
        Ok(found.pop())
    }
}
