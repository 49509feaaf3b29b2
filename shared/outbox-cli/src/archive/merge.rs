//! The archive's selected messages, in order of id and each once.
//!
//! The id ranges of objects overlap, because a message that was sent late is purged late, and a
//! purge may archive a message twice. So an object is opened when the merge reaches its first id,
//! and stays open until its last selected line.

mod folders;

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, UNIX_EPOCH};

use folders::ArchiveFolder;
pub(crate) use folders::{is_whole_archive, named_folder};
use outbox_archive::StoredObject;
use outbox_ops::{ArchivedLine, Failure, Moment, ReplaySelection};
use outbox_runtime::advice::for_a_shell;
use outbox_store::Identity;

use super::{ReadAhead, Whose, is_among, lines, whose};
use crate::output::messages;

/// Above this, the objects that are needed last are closed, and read again when their turn comes.
const MOST_OPEN_BYTES: usize = 64 << 20;

/// Roughly what a line takes besides its payload and headers.
const LINE_BYTES: usize = 512;

pub(crate) struct Merge {
    /// The first is the one that the operator named.
    folders: Vec<ArchiveFolder>,
    identity: Identity,
    source: Option<String>,
    folder_notes: Vec<String>,
    /// For each folder, how many selected lines were not this outbox's.
    left_out: Vec<u64>,
    selection: ReplaySelection,
    /// The unfinished objects, by the lowest id that each may still give, and a number that keeps
    /// them apart.
    objects: BTreeMap<(i64, usize), Input>,
    open_bytes: usize,
    reader: ReadAhead,
}

struct Input {
    folder: usize,
    object: StoredObject,
    /// Whether `left_out` has counted its lines.
    was_read: bool,
    /// Its selected lines that are left; none while it is closed.
    lines: VecDeque<ArchivedLine>,
}

impl Merge {
    /// Lists the archive that the selection names, and the outbox's other folders. The merge starts
    /// after that id.
    pub(crate) async fn open(
        selection: &ReplaySelection,
        identity: Identity,
        source: Option<&str>,
        after_id: i64,
    ) -> Result<Self, Failure> {
        let named = selection.archive.as_deref().unwrap_or_default();
        let (mut folders, folder_notes) = folders::list(named, &identity, source.is_some()).await?;

        // A message is dispatched on the day it was enqueued, or on any later one.
        let first_day = selection.earliest_sent_ms().map_or_default(day);
        let last_day = match selection.messages.sent_until {
            Some(Moment::At(ms)) => Some(day(ms)),
            _ => None,
        };
        let mut objects = BTreeMap::new();
        for (folder, listed) in folders.iter_mut().enumerate() {
            for object in std::mem::take(&mut listed.objects) {
                let is_too_late = last_day.as_ref().is_some_and(|last| object.day > *last);
                if object.day >= first_day && !is_too_late && object.last_id > after_id {
                    let key = (object.first_id.max(after_id + 1), objects.len());
                    objects.insert(
                        key,
                        Input { folder, object, was_read: false, lines: VecDeque::new() },
                    );
                }
            }
        }

        let mut reader = ReadAhead::default();
        for input in objects.values() {
            reader.plan(&folders[input.folder].archive, &input.object, None);
        }

        Ok(Self {
            reader,
            left_out: vec![0; folders.len()],
            folders,
            identity,
            source: source.map(str::to_owned),
            folder_notes,
            selection: selection.clone(),
            objects,
            open_bytes: 0,
        })
    }

    /// Refuses a replay with the table that would lack archived messages. `needed` is from the dry
    /// run's first step. Call it before [`Self::next`].
    pub(crate) async fn check_whole(
        &mut self,
        needed: BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        // A former folder may have been emptied on purpose, which matters only if the range asks for it.
        let may_be_empty = self.selection.earliest_sent_ms().is_none()
            && self.folders.iter().any(|folder| !folder.is_empty);
        for (address, problem) in needed {
            let folder = self.folders.iter().find(|folder| folder.address == address);
            if folder.is_none_or(|folder| folder.is_empty && !may_be_empty) {
                return Err(Failure::problem(problem));
            }
        }

        let found = self.find_in_past(&[Whose::Unsure]).await.map_err(Failure::problem)?;
        let Some(address) = found else { return Ok(()) };
        Err(Failure::problem(format!(
            "this replay would lack messages that were archived before this database was copied. If \
             it replaces the original, replay the archive first, with --archive {} --other-outboxes. \
             Then replay the table, without --archive. If it is only a clone, disown the original \
             (docs/operating/erasure.md#if-it-exits-1)",
            for_a_shell(&address)
        )))
    }

    /// The first folder with a selected line of these kinds, from this outbox or from one that it
    /// was copied from. Call it before [`Self::next`].
    pub(crate) async fn find_in_past(&mut self, kinds: &[Whose]) -> Result<Option<String>, String> {
        let (identity, source) = (&self.identity, self.source.as_deref());
        let with_own = kinds.contains(&Whose::Own);
        let mut candidates = Vec::new();
        for Input { folder, object, .. } in self.objects.values() {
            let folder = &self.folders[*folder];
            let (is_own, is_originals) = match object.outbox {
                Some(id) => (id == identity.id, identity.unsure_ids.contains(&id)),
                None => (
                    is_among(&folder.address, &identity.archives),
                    is_among(&folder.address, &identity.unsure_archives),
                ),
            };
            if is_originals || (with_own && is_own) {
                candidates.push((folder, object));
            }
        }

        let mut reader = ReadAhead::default();
        for (folder, object) in &candidates {
            reader.plan(&folder.archive, object, None);
        }
        for (ArchiveFolder { address, archive, .. }, object) in candidates {
            let contents = reader.read(archive, object, None).await?;
            let contents = contents.ok_or_else(|| archive.missing(object))?;
            for (_, line) in lines(archive, object, &contents)? {
                if line.is_selected(&self.selection.messages)
                    && kinds.contains(&whose(identity, source, address, object, &line))
                {
                    return Ok(Some(address.clone()));
                }
            }
        }
        Ok(None)
    }

    /// Which other folders it reads, and what it has left out so far.
    pub(crate) fn notes(&self) -> Vec<String> {
        let counts = self.folders.iter().zip(&self.left_out).filter(|(_, n)| **n > 0);
        let left_out = counts.map(|(ArchiveFolder { address, .. }, n)| {
            format!(
                "Left out {} at {address} that another outbox seems to have archived. To take them too, name that archive and \
                 add --other-outboxes.",
                messages(*n)
            )
        });
        self.folder_notes.iter().cloned().chain(left_out).collect()
    }

    /// The messages with the next id, which is one unless the ids were restarted. It is empty at
    /// the end.
    pub(crate) async fn next(&mut self) -> Result<Vec<ArchivedLine>, Failure> {
        let mut found = Vec::<ArchivedLine>::new();
        while let Some(entry) = self.objects.first_entry() {
            let (from_id, number) = *entry.key();
            if found.first().is_some_and(|line| line.id < from_id) {
                break;
            }

            let mut input = entry.remove();
            if let Some(line) = input.lines.pop_front() {
                self.open_bytes -= size(&line);
                let is_same = |other: &ArchivedLine| {
                    (other.message_id, &other.destination) == (line.message_id, &line.destination)
                };
                if !found.iter().any(is_same) {
                    found.push(line);
                }
            } else {
                self.close_the_last();
                self.read(&mut input, from_id).await.map_err(Failure::problem)?;
                self.open_bytes += input.lines.iter().map(size).sum::<usize>();
            }

            if let Some(next) = input.lines.front() {
                self.objects.insert((next.id, number), input);
            }
        }
        Ok(found)
    }

    fn close_the_last(&mut self) {
        for input in self.objects.values_mut().rev() {
            if self.open_bytes <= MOST_OPEN_BYTES {
                return;
            }
            self.open_bytes -= std::mem::take(&mut input.lines).iter().map(size).sum::<usize>();
        }
    }

    async fn read(&mut self, input: &mut Input, from_id: i64) -> Result<(), String> {
        let ArchiveFolder { address, archive, .. } = &self.folders[input.folder];
        // The outbox's earlier folder may be a new tenant's by now, so the flag applies only to the
        // named one.
        let takes_all = self.selection.other_outboxes && input.folder == 0;
        let contents = self.reader.read(archive, &input.object, None).await?;
        let contents = contents.ok_or_else(|| archive.missing(&input.object))?;
        let mut selected = Vec::new();
        for (_, line) in lines(archive, &input.object, &contents)? {
            if line.id < from_id || !line.is_selected(&self.selection.messages) {
                continue;
            }
            let of = whose(&self.identity, self.source.as_deref(), address, &input.object, &line);
            if takes_all || of == Whose::Own {
                let broken = format!("message {} has no text as its payload", line.id);
                selected.push(line.into_owned().ok_or(broken)?);
            } else if !input.was_read {
                self.left_out[input.folder] += 1;
            }
        }
        selected.sort_by_key(|line| line.id);
        (input.lines, input.was_read) = (selected.into(), true);
        Ok(())
    }
}

/// The memory that a line takes.
pub(crate) fn size(line: &ArchivedLine) -> usize {
    line.payload.len() + line.headers.len() + LINE_BYTES
}

/// The UTC day of a time in milliseconds since 1970, as `2026-11-30`.
fn day(ms: i64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(ms.max(0).unsigned_abs());
    humantime::format_rfc3339_seconds(time).to_string()[..10].to_owned()
}
