//! Lists everything that a bucket keeps: current objects, old versions and delete markers.

use std::collections::BTreeMap;

use crate::existing::cause;
use crate::{ATTEMPT_TIMEOUT, Objects};

/// One version of an object, or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// Unknown if versions may not be listed.
    pub id: Option<String>,
    /// Identifies its bytes.
    pub e_tag: Option<String>,
    /// Whether a plain read returns it.
    pub is_current: bool,
    /// When it was stored, in milliseconds since 1970. S3 drops the fraction of a second.
    pub stored_ms: Option<i64>,
    /// Its size.
    pub n_bytes: u64,
}

/// What a bucket keeps under one key.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The versions with data, newest first.
    pub versions: Vec<Version>,
    /// The delete markers.
    pub markers: Vec<Version>,
}

/// The result of a listing.
#[derive(Debug, Default)]
pub struct VersionListing {
    /// The wanted keys.
    pub by_key: BTreeMap<String, History>,
    /// Why old versions may be missing from it, such as `AccessDenied`.
    pub why_partial: Option<String>,
}

/// Which keys to list.
#[derive(Clone, Copy)]
pub struct WantedKeys<'a> {
    /// How they begin.
    pub prefix: &'a str,
    /// With `/`, the folders under the prefix are skipped.
    pub delimiter: Option<&'a str>,
    /// Only the keys that pass take memory.
    pub filter: &'a (dyn Fn(&str) -> bool + Sync),
}

impl VersionListing {
    fn history(&mut self, key: Option<String>, wanted: WantedKeys<'_>) -> Option<&mut History> {
        Some(self.by_key.entry(key.filter(|key| (wanted.filter)(key))?).or_default())
    }
}

impl Objects {
    /// Lists all versions. If that is refused, it lists the current objects.
    pub async fn histories(
        &self,
        bucket: &str,
        wanted: WantedKeys<'_>,
    ) -> Result<VersionListing, String> {
        match self.all_versions(bucket, wanted).await {
            Err(code) if matches!(&*code, "AccessDenied" | "NotImplemented") => {
                let listing = self.current_versions(bucket, wanted).await?;
                let why_partial =
                    self.may_keep_versions(bucket, ATTEMPT_TIMEOUT).await.then_some(code);
                Ok(VersionListing { why_partial, ..listing })
            }
            listed => listed,
        }
    }

    async fn all_versions(
        &self,
        bucket: &str,
        wanted: WantedKeys<'_>,
    ) -> Result<VersionListing, String> {
        let list = self.client.list_object_versions().bucket(bucket).prefix(wanted.prefix);
        let mut list = list.set_delimiter(wanted.delimiter.map(str::to_owned));
        let mut listing = VersionListing::default();

        loop {
            let page = list.clone().send().await.map_err(|error| cause(&error))?;
            for it in page.versions.into_iter().flatten() {
                if let Some(history) = listing.history(it.key, wanted) {
                    let is_current = it.is_latest == Some(true);
                    history.versions.push(Version {
                        id: it.version_id,
                        e_tag: it.e_tag,
                        is_current,
                        stored_ms: it.last_modified.and_then(|at| at.to_millis().ok()),
                        n_bytes: it.size.map_or(0, i64::unsigned_abs),
                    });
                }
            }
            for it in page.delete_markers.into_iter().flatten() {
                if let Some(history) = listing.history(it.key, wanted) {
                    history.markers.push(Version {
                        id: it.version_id,
                        e_tag: None,
                        is_current: false,
                        stored_ms: None,
                        n_bytes: 0,
                    });
                }
            }

            list = match (page.is_truncated, page.next_key_marker) {
                (Some(false), _) => return Ok(listing),
                (Some(true), Some(key)) => {
                    let version_id = page.next_version_id_marker.filter(|id| !id.is_empty());
                    list.key_marker(key).set_version_id_marker(version_id)
                }
                _ => return Err("the response is not a whole listing".to_owned()),
            };
        }
    }

    async fn current_versions(
        &self,
        bucket: &str,
        wanted: WantedKeys<'_>,
    ) -> Result<VersionListing, String> {
        let list = self.client.list_objects_v2().bucket(bucket).prefix(wanted.prefix);
        let mut pages =
            list.set_delimiter(wanted.delimiter.map(str::to_owned)).into_paginator().send();
        let mut listing = VersionListing::default();
        while let Some(page) = pages.try_next().await.map_err(|error| cause(&error))? {
            for it in page.contents.into_iter().flatten() {
                if let Some(history) = listing.history(it.key, wanted) {
                    history.versions.push(Version {
                        id: None,
                        e_tag: it.e_tag,
                        is_current: true,
                        stored_ms: it.last_modified.and_then(|at| at.to_millis().ok()),
                        n_bytes: it.size.map_or(0, i64::unsigned_abs),
                    });
                }
            }
        }
        Ok(listing)
    }
}
