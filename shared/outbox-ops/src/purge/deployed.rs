//! The settings that a deployed purge records in each outbox, so that a purge by hand can follow
//! them.

use outbox::S3Location;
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
    /// Where it archives, with the source's folder.
    pub(crate) fn folder(&self) -> Option<S3Location> {
        let archive = S3Location::parse(self.archive.as_deref()?).ok()?;
        Some(self.source.as_deref().map_or_else(|| archive.clone(), |name| archive.folder(name)))
    }

    /// Records the settings and confirms the archive, unless that is done already. The outbox must
    /// have its id.
    pub(crate) async fn record(&self, store: &Store) -> Result<(), Error> {
        let identity = store.identity().await?;
        if let Some(folder) = self.folder().map(|it| it.to_string())
            && !identity.confirmed.archives.contains(&folder)
        {
            store.record_archive(&folder).await?;
        }
        let settings = self.clone().without_folder_of(store.source_name());
        let record = json!(Record { outbox: identity.id, settings });
        if identity.purge.as_ref() != Some(&record) {
            store.record_purge(&record).await?;
        }
        Ok(())
    }

    /// A service that serves one source has that source's folder in its settings already.
    fn without_folder_of(mut self, source: Option<&str>) -> Self {
        if let (None, Some(name)) = (&self.source, source) {
            let folder = format!("/{name}");
            self.archive =
                self.archive.map(|it| it.strip_suffix(&folder).unwrap_or(&it).to_owned());
            self.source = Some(name.to_owned());
        }
        self
    }
}
