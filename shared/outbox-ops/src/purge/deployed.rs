//! The settings that a deployed purge records in each outbox. Later purges take from them what they
//! are not given.

use std::time::Duration;

use outbox::S3Location;
use outbox_runtime::settings::PurgeSettings;
use outbox_store::Store;
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

use super::PurgeFailure;
use crate::purger::{PurgeKind, PurgeTerms};

/// The function or the service, in one outbox.
#[derive(Clone, Copy)]
pub(crate) struct Deployed<'a> {
    pub(crate) settings: &'a PurgeSettings,
    /// Set if it serves many outboxes.
    pub(crate) source: Option<&'a str>,
}

/// The column `purge` of `outbox.identity`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    /// In a copy, this is still the original's id.
    pub(crate) outbox: Uuid,
    pub(crate) retention_seconds: u64,
    /// Without the source's folder, which changes with a rename.
    pub(crate) archive: Option<String>,
    source: Option<String>,
}

impl Deployed<'_> {
    /// Chooses the terms, and returns the retention. It records them and confirms the archive,
    /// unless that is done already. The outbox must have its id.
    pub(crate) async fn record_terms(self, store: &Store) -> Result<Duration, PurgeFailure> {
        let identity = store.identity().await?;
        let (given, kind) = (self.settings, PurgeKind::Deployed);
        let terms = PurgeTerms::find_for(&identity, given, kind, store, self.source).await?;
        let folder = terms.folder(self.source).map(|it| it.to_string());
        if let Some(folder) = folder.as_ref().filter(|it| !identity.confirmed.archives.contains(it))
        {
            store.record_archive(folder).await?;
        }

        // A service that serves one source has that source's folder in its settings already.
        let source = self.source.or(store.source_name());
        let suffix = source.map_or_default(|name| format!("/{name}"));
        let record = json!(Record {
            outbox: identity.id,
            retention_seconds: terms.retention.as_secs(),
            archive: folder.map(|it| it.strip_suffix(&suffix).unwrap_or(&it).to_owned()),
            source: source.map(str::to_owned),
        });
        if identity.purge.as_ref() != Some(&record) {
            store.record_purge(&record).await?;
        }
        Ok(terms.retention)
    }
}

impl Record {
    /// Where it archives, with the source's folder.
    pub(crate) fn folder(&self) -> Option<S3Location> {
        let archive = S3Location::parse(self.archive.as_deref()?).ok()?;
        Some(self.source.as_deref().map_or_else(|| archive.clone(), |name| archive.folder(name)))
    }
}
