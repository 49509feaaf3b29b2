//! The messages that a purge leaves for unfinished replays.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};

/// What unfinished replays have yet to read from the table.
#[derive(Clone, Debug, FromRow!)]
pub(super) struct UnreadByReplays {
    /// The replays' ids.
    pub(super) replays: Vec<i64>,
    /// The messages' ids, as the purge's statements take them.
    pub(super) ids: String,
}

/// Each statement of a purge reads this anew, because a replay may start at any time.
pub(super) async fn unread_by_replays(store: &Store) -> Result<UnreadByReplays, Error> {
    store.guarded(sql!("unread_by_replays.sql")).await
}
