//! Removes the selected lines from every version of an archive's objects. One version is unpacked
//! at a time.

use outbox_archive::{Contents, History, StoredObject};
use outbox_ops::ErasureMatch;
use uuid::Uuid;

use super::bodies::BodyEraser;
use super::findings::Findings;
use super::job::ErasureJob;
use super::place::ErasurePlace;
use crate::archive::{ReadAhead, Whose, lines, whose};

/// An object is listed and read again after each change, whether this erasure made it or another.
const MOST_PASSES: usize = 12;

pub(super) struct ArchiveEraser<'a, 'b> {
    pub(super) job: &'a ErasureJob<'a>,
    pub(super) archive: &'a ErasurePlace,
    pub(super) bodies: &'a mut BodyEraser<'b>,
    pub(super) findings: &'a mut Findings,
    pub(super) reader: ReadAhead,
}

#[derive(PartialEq)]
enum Pass {
    Done,
    Again,
}

/// The lines of one version.
#[derive(Default)]
struct Split<'a> {
    kept: Vec<&'a str>,
    /// By message id and row id.
    erased: Vec<(Uuid, i64)>,
}

impl ArchiveEraser<'_, '_> {
    /// Returns `false` if the archive surely has no objects.
    pub(super) async fn search(mut self, show: &dyn Fn(String)) -> bool {
        let listing = match self.archive.histories().await {
            Ok(listing) => listing,
            Err(_) if self.was_mistyped().await => {
                let address = self.archive.location();
                self.findings.note(format!(
                    "the bucket of {address} doesn't exist, and no purge has stored anything there"
                ));
                return false;
            }
            Err(problem) => {
                self.findings.leave_unsearched(self.archive, problem);
                return true;
            }
        };
        self.findings.check(self.archive, &listing);
        let n_objects = listing.by_key.len();
        let archive = self.archive;
        let objects: Vec<_> = (listing.by_key.into_iter())
            .filter_map(|(key, history)| Some((archive.object(key)?, history)))
            .collect();
        for (object, history) in &objects {
            for version in &history.versions {
                self.reader.plan(archive, object, Some(version));
            }
        }
        for (n_done, (object, history)) in objects.into_iter().enumerate() {
            show(format!("searching {}: {n_done} of {n_objects} objects", self.archive.location()));
            let erased = Box::pin(self.erase_object(&object, history)).await;
            self.findings.leave_at(self.archive, erased.err());
        }
        n_objects > 0
    }

    /// A purge records its archive before S3 has seen the address. A missing bucket alone proves
    /// nothing, because a wrong endpoint gives the same answer.
    async fn was_mistyped(&self) -> bool {
        let address = self.archive.location().to_string();
        self.job.unused_archives.contains(&address)
            && !self.job.erase.archives.contains(&address)
            && Box::pin(self.archive.list()).await.is_err_and(|error| error.is_missing_bucket())
    }

    async fn erase_object(
        &mut self,
        object: &StoredObject,
        mut history: History,
    ) -> Result<(), String> {
        for _ in 0..MOST_PASSES {
            if self.pass(object, history).await == Pass::Done {
                return Ok(());
            }
            history = self.archive.history(&object.key).await?;
        }
        Err(format!("cannot rewrite {}: it keeps changing", self.archive.address(object)))
    }

    /// Rewrites the current version if it has matches. Otherwise it deletes the old versions that
    /// have some.
    async fn pass(&mut self, object: &StoredObject, history: History) -> Pass {
        let (archive, is_dry_run) = (self.archive, self.job.erase.dry_run);
        let (mut doomed, mut their_lines) = (History::default(), Vec::new());
        // Whether a newer version has the other customers' lines.
        let mut is_superseded = false;
        for version in &history.versions {
            let contents = match self.reader.read(archive, object, Some(version)).await {
                Ok(Some(contents)) => contents,
                Ok(None) => return Pass::Again,
                Err(problem) => {
                    self.report_unreadable(object, problem);
                    continue;
                }
            };
            let Split { kept, erased } = self.split(object, &contents).await;
            let is_last_copy = !is_superseded && !version.is_current && !kept.is_empty();
            is_superseded |= !kept.is_empty();
            if erased.is_empty() {
                continue;
            }

            let address = archive.address_of(&object.key, version.id.as_deref());
            let problem = if self.bodies.needs_lines {
                format!("{address} keeps its lines until their bodies can be deleted")
            } else if is_last_copy {
                format!(
                    "{address} is also the last copy of other messages: delete this version, or restore it"
                )
            } else if version.is_current && !is_dry_run {
                match archive.keep_only(object, &contents, &kept).await {
                    Ok(is_rewritten) => {
                        self.findings
                            .archived_messages
                            .extend(erased.iter().filter(|_| is_rewritten));
                        return Pass::Again;
                    }
                    Err(problem) => problem,
                }
            } else {
                their_lines.extend(erased);
                doomed.versions.push(version.clone());
                continue;
            };
            self.findings.leave_at(archive, [problem]);
        }

        let mut left = Vec::new();
        if !is_dry_run && !doomed.versions.is_empty() {
            if doomed.versions == history.versions {
                doomed.markers = history.markers;
            }
            left = archive.delete_versions(&object.key, &doomed).await;
        }
        if left.is_empty() {
            self.findings.archived_messages.extend(their_lines);
        }
        self.findings.leave_at(archive, left);
        Pass::Done
    }

    /// Finds the lines to erase. It deletes their bodies now, if only these lines lead to them.
    async fn split<'c>(&mut self, object: &StoredObject, contents: &'c Contents) -> Split<'c> {
        let (job, address) = (self.job, self.archive.location().to_string());
        let lines = lines(self.archive, object, contents)
            .map_err(|problem| self.report_unreadable(object, problem));
        let (mut split, mut bodies) = (Split::default(), Vec::new());
        for (text, line) in lines.unwrap_or_default() {
            let owner = || whose(&job.identity, job.backend.source(), &address, object, &line);
            let its_bodies = self.bodies.take_orphans(&line, owner);
            self.findings.has_seen_destination |=
                job.sought.destination.as_ref() == Some(&line.destination);
            let matched = job.sought.of_line(&line);
            if matched != ErasureMatch::No
                && job.sought.has_new_id_replays()
                && job.wants(self.archive, owner())
            {
                self.findings.named_lines.push(line.summary());
            }
            if matched == ErasureMatch::No {
                split.kept.push(text);
            } else if matched == ErasureMatch::Elsewhere {
                split.kept.push(text);
                self.findings.note(format!("left messages of other destinations in {address}"));
            } else if job.takes(self.archive, owner()) {
                split.erased.push((line.message_id, line.id));
                bodies.extend(its_bodies);
            } else {
                split.kept.push(text);
                job.skip(self.archive, &object.key, owner(), self.findings);
            }
        }
        self.bodies.delete(bodies, self.findings).await;
        split
    }

    /// Another outbox's object holds no copy of this one's messages.
    fn report_unreadable(&mut self, object: &StoredObject, problem: String) {
        let owner = object.outbox.map(|id| self.job.whose_mark(self.archive, |it| it == id));
        if owner == Some(Whose::Other) && !self.job.wants(self.archive, Whose::Other) {
            self.findings.note(problem);
        } else {
            self.findings.leave_at(self.archive, [problem]);
        }
    }
}
