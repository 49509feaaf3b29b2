//! The outbox's record of what each archive holds.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Identity, Store};

/// An archive that the outbox has recorded.
#[derive(Debug, FromRow!)]
pub(crate) struct ArchiveState {
    pub(crate) address: String,
    /// The latest time of sending among its messages, in milliseconds since 1970.
    pub(crate) until_ms: Option<i64>,
    /// Whether no purge has stored an object there.
    pub(crate) is_unused: bool,
}

impl ArchiveState {
    /// The archives that are or may be this outbox's. The one that reaches furthest comes first.
    pub(crate) async fn list(store: &Store, identity: &Identity) -> Result<Vec<Self>, Error> {
        let mut archives: Vec<Self> =
            store.guarded(sql!("archive_state/archive_state.sql")).await?;
        archives.retain(|Self { address, .. }| {
            identity.archives.contains(address) || identity.unsure_archives.contains(address)
        });
        Ok(archives)
    }

    /// Call it after an upload, and before its rows are deleted. `sent_until` is in UTC, without a
    /// zone.
    #[cfg(feature = "purge")]
    pub(crate) async fn record(
        store: &Store,
        address: &str,
        sent_until: &str,
    ) -> Result<(), Error> {
        store.guarded(sql!("archive_state/record_archived.sql", address, sent_until)).await
    }
}
