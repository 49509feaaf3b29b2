//! The settings that a deployed purge records in each outbox, so that a purge by hand can follow them.

use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

/// The settings of the function or the service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Deployed {
    pub(crate) retention_seconds: u64,
    /// Without the source's folder, which changes with a rename.
    pub(crate) archive: Option<String>,
    pub(crate) source: Option<String>,
}

/// The column `purge` of `outbox.identity`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    /// In a copy, this is still the original's id.
    pub(crate) outbox: Uuid,
    #[serde(flatten)]
    pub(crate) settings: Deployed,
}

impl Deployed {
    /// Writes only if they have changed. The outbox must have its id.
    pub(crate) async fn record(&self, store: &Store) -> Result<(), Error> {
        let identity = store.identity().await?;
        let record = json!(Record { outbox: identity.id, settings: self.clone() });
        if identity.purge.as_ref() != Some(&record) {
            store.record_purge(&record).await?;
        }
        Ok(())
    }
}
