//! Finds and deletes large bodies. Each place is listed once, and no body is read.
//!
//! A body's name has its message id, and its tags say whose it is. If that doesn't decide, as in an
//! erasure by type, the body is matched with a row, an earlier erasure or a line of the archive.

use std::collections::{HashMap, HashSet};

use futures_util::{StreamExt, stream};
use outbox::{BodyName, BodyTags};
use outbox_archive::History;
use outbox_ops::{ArchiveLine, ErasureRow, Failure, MadeBy, body_name};

use super::findings::Findings;
use super::job::ErasureJob;
use super::place::ErasurePlace;
use crate::archive::Whose;

const REQUESTS_AT_ONCE: usize = 16;

/// It keeps a request and its reply far below the sizes that Lambda allows.
const IDS_IN_A_REQUEST: usize = 2_000;

/// S3's clock may be this far behind the database's.
const CLOCK_SKEW_MS: i64 = 60_000;

pub(super) struct BodyEraser<'a> {
    job: &'a ErasureJob<'a>,
    /// How the names of the erased rows' bodies begin.
    erased_names: &'a HashSet<String>,
    own_places: &'a [String],
    /// The undecided bodies whose row is gone, by that row's id.
    orphans: HashMap<i64, Vec<FoundBody<'a>>>,
    /// Whether an undecided body may be left. Only its line in the archive would lead to it
    /// again.
    pub(super) needs_lines: bool,
}

pub(super) struct FoundBody<'a> {
    place: &'a ErasurePlace,
    key: String,
    name: BodyName,
    history: History,
    whose: Whose,
    /// Whether its row has got another message id since.
    was_redriven: bool,
    /// Whether its name doesn't show if it is selected.
    is_undecided: bool,
}

impl<'a> BodyEraser<'a> {
    pub(super) fn new(
        job: &'a ErasureJob<'a>,
        erased_names: &'a HashSet<String>,
        own_places: &'a [String],
    ) -> Self {
        Self { job, erased_names, own_places, orphans: HashMap::new(), needs_lines: false }
    }

    pub(super) async fn search(
        &mut self,
        place: &'a ErasurePlace,
        findings: &mut Findings,
    ) -> Result<(), Failure> {
        let mut candidates = self.list(place, findings).await.into_iter().peekable();
        while candidates.peek().is_some() {
            let batch: Vec<_> = candidates.by_ref().take(IDS_IN_A_REQUEST).collect();
            let owners =
                self.job.body_owners(batch.iter().map(|body| body.name.id).collect()).await?;
            let former_names: HashSet<_> = owners.former_names.into_iter().collect();
            let rows: HashMap<_, _> = owners.rows.into_iter().map(|row| (row.id, row)).collect();

            let mut matches = Vec::new();
            for mut body in batch {
                body.was_redriven = former_names.contains(&start_of(&body.name));
                let row = rows.get(&body.name.id);
                let row =
                    row.filter(|row| body.was_redriven || row.message_id == body.name.message_id);
                if self.is_match(&body, row, findings) {
                    matches.push(body);
                } else if row.is_none() {
                    // Even one in another destination may be a replay's copy of a named row.
                    body.is_undecided = true;
                    self.orphans.entry(body.name.id).or_default().push(body);
                }
            }

            self.delete(matches, findings).await;
        }
        Ok(())
    }

    /// Lists the bodies that may be selected.
    async fn list(
        &mut self,
        place: &'a ErasurePlace,
        findings: &mut Findings,
    ) -> Vec<FoundBody<'a>> {
        let (sought, erased_names) = (&self.job.sought, self.erased_names);
        let has_keys = |tags: BodyTags| {
            let filters = &sought.filters;
            filters.message_group.as_ref().is_none_or(|group| tags.has_group(group))
                && filters.correlation_id.as_ref().is_none_or(|id| tags.has_correlation_id(id))
        };
        let is_candidate = |name: BodyName| {
            (name.tags.is_none_or(has_keys) && sought.may_name_body(name.message_id, name.id))
                || erased_names.contains(&start_of(&name))
        };
        let listing =
            place.histories_of(|key| BodyName::of_key(key).is_some_and(is_candidate)).await;
        self.needs_lines |= listing.is_err();
        let listing =
            listing.map_err(|it| findings.leave_unsearched(place, it)).unwrap_or_default();
        findings.check(place, &listing);

        let is_own_place = self.own_places.contains(&place.location().to_string());
        let bodies = listing.by_key.into_iter().filter_map(|(key, history)| {
            let name = BodyName::of_key(&key)?;
            let whose = match name.tags {
                Some(tags) => self.job.whose_mark(place, |id| tags.is_of_outbox(id)),
                None if is_own_place => Whose::Own,
                None => Whose::Unsure,
            };
            let is_undecided = sought.needs_message() || name.tags.is_none();
            Some(FoundBody { place, key, name, history, whose, was_redriven: false, is_undecided })
        });
        bodies.collect()
    }

    /// Whether a listed body is to be erased. One whose message may still be sent has to stay.
    fn is_match(
        &self,
        body: &FoundBody<'_>,
        row: Option<&ErasureRow>,
        findings: &mut Findings,
    ) -> bool {
        if self.erased_names.contains(&start_of(&body.name)) {
            return true;
        }

        let (sought, ids) = (&self.job.sought, (body.name.message_id, body.name.id));
        let Some(tags) = body.name.tags else {
            // Only a message id that is selected in every destination decides without tags.
            let is_anywhere =
                sought.is_only_by_id() && sought.is_here(ids, MadeBy::Producer, |_| false);
            return is_anywhere && row.is_none();
        };
        if body.is_undecided {
            return false;
        }
        let is_here = sought.is_here(ids, MadeBy::Producer, |name| match row {
            Some(row) => name == row.destination,
            None => tags.has_destination(name),
        });
        if !is_here {
            findings
                .note(format!("left bodies of other destinations at {}", body.place.location()));
            return false;
        }

        let is_needed =
            row.is_some_and(|row| !row.is_erased) && self.job.takes(body.place, body.whose);
        if is_needed {
            let (address, id) = (body.place.address_of(&body.key, None), body.name.id);
            findings
                .leave_at(body.place, [format!("{address} stays until message {id} is erased")]);
        }
        !is_needed
    }

    /// Takes the undecided bodies that this line of the archive accounts for.
    pub(super) fn take_orphans(
        &mut self,
        line: &ArchiveLine<'_>,
        whose: impl Fn() -> Whose,
    ) -> Vec<FoundBody<'a>> {
        let Some(bodies) = self.orphans.get_mut(&line.id) else { return Vec::new() };
        let is_its = |body: &mut FoundBody<'_>| {
            body.name.message_id == line.message_id || body.was_redriven && whose() == Whose::Own
        };
        bodies.extract_if(.., is_its).collect()
    }

    /// Deletes all versions of these bodies, unless they may be another outbox's or another
    /// database's.
    pub(super) async fn delete(&mut self, bodies: Vec<FoundBody<'_>>, findings: &mut Findings) {
        let (taken, skipped): (Vec<_>, Vec<_>) =
            bodies.into_iter().partition(|body| self.job.takes(body.place, body.whose));
        for body in skipped.iter().filter(|body| !body.history.versions.is_empty()) {
            self.job.skip(body.place, &body.key, body.whose, findings);
            self.needs_lines |= !body.place.is_confirmed && body.is_undecided;
        }
        let is_dry_run = self.job.erase.dry_run;
        let deletions = stream::iter(taken).map(|body| async move {
            let left = if is_dry_run {
                Vec::new()
            } else {
                body.place.delete_whole(&body.key, &body.history).await
            };
            (body, left)
        });
        let mut deletions = deletions.buffer_unordered(REQUESTS_AT_ONCE);
        while let Some((body, left)) = deletions.next().await {
            findings.n_bodies += u64::from(left.is_empty() && !body.history.versions.is_empty());
            self.needs_lines |= !left.is_empty() && body.is_undecided;
            findings.leave_at(body.place, left);
        }
    }

    /// Names each version of the bodies that nothing has accounted for.
    pub(super) fn name_the_rest(self, findings: &mut Findings) {
        let sought = &self.job.sought;
        for body in self.orphans.into_values().flatten() {
            let BodyName { message_id, id, tags, .. } = body.name;
            let is_elsewhere = tags.is_some_and(|tags| {
                !sought
                    .is_here((message_id, id), MadeBy::Unknown, |name| tags.has_destination(name))
            });
            if is_elsewhere
                || (body.whose == Whose::Other && !self.job.wants(body.place, body.whose))
            {
                continue;
            }
            for version in &body.history.versions {
                // A body is stored after its message was enqueued.
                let times = version.stored_ms.zip(sought.since_ms());
                if times.is_some_and(|(stored_ms, since_ms)| stored_ms + CLOCK_SKEW_MS < since_ms) {
                    continue;
                }
                if !body.place.is_confirmed {
                    findings.ask_about(body.place);
                    continue;
                }
                let address = body.place.address_of(&body.key, version.id.as_deref());
                findings.leave(if tags.is_some() {
                    format!("{address} may match, but its message is gone: erase it with --message-id {message_id} alone, or let it expire")
                } else {
                    format!("{address} may be anyone's, because its message is gone: delete it, or let it expire")
                });
            }
        }
    }
}

fn start_of(name: &BodyName) -> String {
    body_name(name.message_id, name.id)
}
