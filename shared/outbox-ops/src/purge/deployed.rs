//! The settings that a deployed purge records in each outbox, so that a purge by hand can follow
//! them.
//!
//! A deployed purge without an archive setting *waits* while the record names an archive, because
//! it would delete what another purge is meant to archive. It only adds `waiting_since` to the
//! record. A purge that archives overwrites that mark, so only an archive that nobody uses any more
//! lets the mark grow old.

use std::time::Duration;

use outbox::S3Location;
use outbox_store::statement::sql;
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

use crate::doctor::{Finding, subjects};
use crate::status::purge_wait::{ADVICE, PurgeWait};

/// It outlasts a weekend, and two failed runs of a daily purge.
const LONGEST_WAIT: Duration = Duration::from_hours(3 * 24);

/// The settings of the function or the service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Deployed {
    pub(crate) retention_seconds: u64,
    /// Without the source's folder, which changes with a rename.
    pub(crate) archive: Option<String>,
    pub(crate) source: Option<String>,
    /// Whether the setting names a place or is `off`.
    #[serde(skip)]
    pub(crate) is_archive_given: bool,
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
    /// have its id. If this purge must wait, it records only that, and returns the time left.
    pub(crate) async fn record_or_wait(&self, store: &Store) -> Result<Option<Duration>, Error> {
        let identity = store.identity().await?;
        let names_archive = identity.purge.as_ref().is_some_and(|it| it["archive"].is_string());
        if names_archive && !self.is_archive_given {
            let left = mark_waiting(store).await?;
            if !left.is_zero() {
                return Ok(Some(left));
            }
        }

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
        Ok(None)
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

/// For the `doctor` of a purge without an archive setting. The purge's runs report a record that
/// can't be read.
pub async fn note_of_wait(store: &Store) -> Option<Finding> {
    let wait = PurgeWait::find(store).await.ok()??;
    let text = format!(
        "it deletes nothing for three days, because it has no archive setting and the outbox has \
         an archive: {ADVICE}"
    );
    let is_waiting = wait.waited_seconds < LONGEST_WAIT.as_secs_f64();
    is_waiting.then(|| Finding::note(subjects::PURGE_WAIT, text))
}

/// Returns how much of the wait is left, by the database's clock.
async fn mark_waiting(store: &Store) -> Result<Duration, Error> {
    store.guarded::<()>(sql!("mark_waiting.sql")).await?;
    // If another purge has just removed the mark, the wait starts again.
    let waited = PurgeWait::find(store).await?.map_or(0.0, |it| it.waited_seconds);
    Ok(LONGEST_WAIT.saturating_sub(Duration::try_from_secs_f64(waited).unwrap_or_default()))
}
