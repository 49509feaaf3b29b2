//! The settings that a deployed purge records in each outbox. Later purges take from them what they
//! are not given.

use std::time::Duration;

use outbox::S3Location;
use outbox_store::{Error, Identity, Store};
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

/// The column `purge` of `outbox.identity`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Record {
    /// In a copy, this is still the original's id.
    pub(super) outbox: Uuid,
    pub(super) retention_seconds: u64,
    /// Without the source's folder, which changes with a rename.
    pub(super) archive: Option<String>,
    source: Option<String>,
}

impl Record {
    /// Records the terms and confirms the archive's folder, unless that is done already. `source` is
    /// set if the purge serves many outboxes.
    pub(super) async fn save(
        store: &Store,
        identity: &Identity,
        retention: Duration,
        folder: Option<S3Location>,
        source: Option<&str>,
    ) -> Result<(), Error> {
        let folder = folder.map(|it| it.to_string());
        if let Some(folder) = folder.as_ref().filter(|it| !identity.confirmed.archives.contains(it))
        {
            store.record_archive(folder).await?;
        }

        // A service that serves one source has that source's folder in its settings already.
        let source = source.or(store.source_name());
        let suffix = source.map_or_default(|name| format!("/{name}"));
        let record = json!(Self {
            outbox: identity.id,
            retention_seconds: retention.as_secs(),
            archive: folder.map(|it| it.strip_suffix(&suffix).unwrap_or(&it).to_owned()),
            source: source.map(str::to_owned),
        });
        if identity.purge.as_ref() != Some(&record) {
            store.record_purge(&record).await?;
        }
        Ok(())
    }

    /// Where it archives, with the source's folder.
    pub(super) fn folder(&self) -> Option<S3Location> {
        let archive = S3Location::parse(self.archive.as_deref()?).ok()?;
        Some(self.source.as_deref().map_or_else(|| archive.clone(), |name| archive.folder(name)))
    }
}
