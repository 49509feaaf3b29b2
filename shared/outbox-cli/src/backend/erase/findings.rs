//! What an erasure has removed from S3, and what it has left there.

use std::collections::{BTreeSet, HashSet};

use outbox_archive::{Archive, VersionListing};
use outbox_ops::{ErasedInS3, ErasureState};
use serde_json::Value;
use uuid::Uuid;

use super::place::ErasurePlace;
use crate::archive::Whose;

#[derive(Default)]
pub(super) struct Findings {
    /// By message id and row id, because several versions and objects may have the same line.
    pub(super) archived_messages: HashSet<(Uuid, i64)>,
    pub(super) n_bodies: u64,
    /// Whether any line of an archive has the destination that was named.
    pub(super) has_seen_destination: bool,
    /// The summaries of the lines that an erasure by id names, if it must judge replays by them.
    pub(super) named_lines: Vec<Value>,
    left: BTreeSet<String>,
    notes: BTreeSet<String>,
    places_with_copies: HashSet<String>,
}

impl Findings {
    /// Names something that may hold a copy. The erasure is then not complete.
    pub(super) fn leave(&mut self, problem: impl Into<String>) {
        self.left.insert(problem.into());
    }

    /// The same for a place that may be another database's. It does nothing for a confirmed one.
    pub(super) fn ask_about(&mut self, place: &ErasurePlace) {
        self.left.extend(place.question());
    }

    /// Names a place that could not be searched.
    pub(super) fn leave_unsearched(&mut self, place: &ErasurePlace, problem: String) {
        self.leave(problem);
        self.ask_about(place);
    }

    /// Names objects that were seen. Later erasures search that place again.
    pub(super) fn leave_at(
        &mut self,
        place: &ErasurePlace,
        problems: impl IntoIterator<Item = String>,
    ) {
        for problem in problems {
            self.places_with_copies.insert(place.location().to_string());
            self.leave(problem);
            self.ask_about(place);
        }
    }

    pub(super) fn has_copies_at(&self, address: &str) -> bool {
        self.places_with_copies.contains(address)
    }

    pub(super) fn note(&mut self, note: String) {
        self.notes.insert(note);
    }

    /// Reports a matching object that is not known to be this outbox's.
    pub(super) fn skip_foreign(&mut self, place: &Archive, key: &str, whose: Whose) {
        if whose == Whose::Other {
            let place = place.location();
            self.note(format!("left another outbox's matches at {place}; to erase them, give that address and --other-outboxes"));
        } else {
            let address = place.address_of(key, None);
            self.leave(format!(
                "{address} matches, but may be another outbox's; --other-outboxes erases it too"
            ));
        }
    }

    /// Reports what a listing could not show.
    pub(super) fn check(&mut self, place: &ErasurePlace, listing: &VersionListing) {
        if let Some(cause) = &listing.why_partial {
            let address = place.location();
            let problem = format!(
                "cannot list old versions at {address}: {cause}; it needs s3:ListBucketVersions"
            );
            self.leave_unsearched(place, problem);
        }
    }

    pub(super) fn add_to(self, state: &mut ErasureState) {
        state.is_destination_unknown &= !self.has_seen_destination;
        state.erased.notes.extend(self.notes);
        state.erased.in_s3 = Some(ErasedInS3 {
            archived_messages: self.archived_messages.len() as u64,
            bodies: self.n_bodies,
            n_left: self.left.len() as u64,
            left: self.left.into_iter().collect(),
        });
    }
}
