//! The names, ids and places that an outbox has had, and how each change affects them.

use std::collections::{BTreeMap, BTreeSet};

use macro_rules_attribute::derive;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::statement::FromRow;

/// Places in S3, each as `s3://BUCKET/PREFIX`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[serde(default)]
pub struct PlacesInS3 {
    /// Archives.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub archives: Vec<String>,
    /// Places of large bodies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bodies: Vec<String>,
}

impl PlacesInS3 {
    /// Adds those places.
    pub fn extend(&mut self, more: Self) {
        self.archives.extend(more.archives);
        self.bodies.extend(more.bodies);
    }
}

/// What an outbox knows about its past.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Identity {
    /// Marks its objects in S3. It is nil until an id is recorded.
    pub id: Uuid,
    /// The source that it serves.
    pub source: Option<String>,
    /// Its first sign of use. `None` if it was purged before it got an id.
    pub created_ms: Option<i64>,
    /// Each source name that it has had, and since when. `renames.rs` adds keys of its own.
    pub names: BTreeMap<String, Option<i64>>,
    /// Every archive that it has used.
    pub archives: Vec<String>,
    /// Every place for large bodies that it has used.
    pub bodies: Vec<String>,
    /// The places that a relay or purge has used in this very database, since its server started.
    /// It may have copied all others from another database, so no command changes them unless the
    /// operator names them.
    pub confirmed: PlacesInS3,
    /// Ids that are either its own or those of an outbox that it was copied from, oldest first.
    pub unsure_ids: Vec<Uuid>,
    /// The same for archives.
    pub unsure_archives: Vec<String>,
    /// The same for places for large bodies.
    pub unsure_bodies: Vec<String>,
    /// The settings of the deployed purge. In a copy, they still name the original's id.
    pub purge: Option<serde_json::Value>,
    /// Whether it is a copy that is not recorded yet, so that its running replays are the
    /// original's.
    pub is_new_copy: bool,
}

/// A change of the source that an outbox belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renamed {
    /// `None` if it was used as a single outbox.
    pub from: Option<String>,
    /// The source that it belongs to now.
    pub to: String,
    /// Whether it is a clone, whose original may still have the former name.
    #[serde(default)]
    pub is_clone: bool,
}

/// What has happened to an outbox since its identity was recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IdentityChange {
    /// It has no id yet. If earlier releases gave its source folders in S3, any other place may be
    /// an original's.
    FirstUse { had_own_folders: bool },
    /// It is the same outbox, with another name or in another place.
    Update,
    /// It gets a new id. It keeps the original's past as unsure, because a copy may be a restore
    /// that later replaces the original.
    Copy,
}

impl Identity {
    /// Since when it has used that place. An older object there belongs to another outbox, unless
    /// it is marked.
    pub fn since_ms(&self, address: &str) -> Option<i64> {
        let since = folders(address).rev().find_map(|folder| self.names.get(folder));
        since.copied().unwrap_or(self.created_ms)
    }

    /// When it left that place, if that is the folder of an earlier name. A newer object there may
    /// be the next owner's.
    pub fn until_ms(&self, address: &str) -> Option<i64> {
        let (name, since) = folders(address).rev().find_map(|it| self.names.get_key_value(it))?;
        let next = self.folder_names().map(|it| it.0).filter(|later| later > since).min()?;
        next.filter(|_| self.source.as_ref() != Some(name))
    }

    /// Applies the change, and returns the places that no longer count as its own.
    pub(super) fn apply(
        &mut self,
        change: IdentityChange,
        source: Option<&str>,
        now_ms: i64,
    ) -> Vec<String> {
        let former = self.sends_as().to_owned();
        let disowned = match change {
            IdentityChange::Update | IdentityChange::FirstUse { had_own_folders: false } => {
                Vec::new()
            }
            _ => self.doubt_places(source.filter(|_| source != self.source.as_deref())),
        };

        if change == IdentityChange::Copy {
            self.unsure_ids.push(std::mem::take(&mut self.id));
            self.names = self.names_for_a_copy();
            self.source = None;
            self.created_ms = Some(now_ms);
            self.is_new_copy = true;
        }

        if let Some(name) = source {
            let is_first = self.folder_names().next().is_none();
            let since = if is_first { self.created_ms } else { Some(now_ms) };
            self.names.entry(name.to_owned()).or_insert(since);
            self.source = Some(name.to_owned());
        }
        if !matches!(change, IdentityChange::FirstUse { .. }) {
            self.note_rename(&former, now_ms);
        }
        disowned
    }

    /// Makes the places unsure and returns them. It spares the new source's folders, which an
    /// earlier release may have used already.
    fn doubt_places(&mut self, new_source: Option<&str>) -> Vec<String> {
        let is_doubted =
            |it: &mut String| new_source.is_none() || folders(it).next_back() != new_source;
        let archives: Vec<_> = self.archives.extract_if(.., is_doubted).collect();
        let bodies: Vec<_> = self.bodies.extract_if(.., is_doubted).collect();
        self.unsure_archives.extend_from_slice(&archives);
        self.unsure_bodies.extend_from_slice(&bodies);
        self.confirmed.archives.retain(|it| !archives.contains(it));
        self.confirmed.bodies.retain(|it| !bodies.contains(it));
        [archives, bodies].concat()
    }

    /// The source names that its original may have. A source's places end in its name.
    pub(super) fn names_of_original(&self) -> BTreeSet<String> {
        let places = self.unsure_archives.iter().chain(&self.unsure_bodies);
        places.filter_map(|it| folders(it).next_back()).map(str::to_owned).collect()
    }
}

fn folders(address: &str) -> impl DoubleEndedIterator<Item = &str> {
    address.splitn(4, '/').nth(3).unwrap_or_default().split('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outbox_owns_the_s3_folder_of_a_source_name_only_while_it_has_that_name() {
        let mut identity = Identity::default();
        identity.apply(IdentityChange::FirstUse { had_own_folders: true }, Some("acme"), 1);
        identity.apply(IdentityChange::Update, Some("globex"), 2);
        assert_eq!(
            ["s3://b/acme", "s3://b/globex"].map(|it| identity.until_ms(it)),
            [Some(2), None]
        );
        identity.apply(IdentityChange::Update, Some("acme"), 3);
        assert_eq!(identity.until_ms("s3://b/acme"), None);
        let places = ["s3://b/acme", "s3://b/acme/globex", "s3://b/globex/day", "s3://globex"];
        assert_eq!(places.map(|it| identity.since_ms(it)), [None, Some(2), Some(2), None]);
    }

    #[test]
    fn a_folder_that_an_earlier_release_used_under_another_name_is_marked_unsure() {
        let archives = vec!["s3://b/acme".to_owned(), "s3://b/sandbox".to_owned()];
        let mut identity = Identity { archives, ..Identity::default() };
        let disowned =
            identity.apply(IdentityChange::FirstUse { had_own_folders: true }, Some("sandbox"), 1);
        assert_eq!(identity.archives, ["s3://b/sandbox"]);
        assert_eq!([disowned, identity.unsure_archives], [["s3://b/acme"]; 2]);
    }
}
