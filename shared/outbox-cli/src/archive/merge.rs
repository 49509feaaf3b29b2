//! The archive's selected messages, in order of id and each once.
//!
//! The id ranges of objects overlap, because a message that was sent late is purged late, and a purge may archive a message twice. So an
//! object is opened when the merge reaches its first id, and stays open until its last selected line.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, UNIX_EPOCH};

use outbox_archive::{Archive, StoredObject};
use outbox_ops::{ArchivedLine, Failure, ReplaySelection, read_time};

use super::{Line, fits, lines, open};

/// Above this, the objects that are needed last are closed, and read again when their turn comes.
const MOST_OPEN_BYTES: usize = 64 << 20;

/// Roughly what a line takes besides its payload and headers.
const LINE_BYTES: usize = 512;

pub(crate) struct Merge {
    archive: Archive,
    selection: ReplaySelection,
    /// The unfinished objects, by the lowest id that each may still give, and a number that keeps them apart.
    objects: BTreeMap<(i64, usize), Source>,
    open_bytes: usize,
}

struct Source {
    object: StoredObject,
    /// Its selected lines that are left; none while it is closed.
    lines: VecDeque<ArchivedLine>,
}

impl Merge {
    /// Lists the archive that the selection names. The merge starts after that id.
    pub(crate) async fn open(selection: &ReplaySelection, after_id: i64) -> Result<Self, Failure> {
        let (archive, listed) = open(selection.archive.as_deref().unwrap_or_default()).await?;
        // A message is dispatched on the day it was enqueued, or on any later one.
        let first_day = selection.times_ms().0.map(day).unwrap_or_default();
        let objects = (listed.into_iter().enumerate())
            .filter(|(_, object)| object.day >= first_day && object.last_id > after_id)
            .map(|(number, object)| {
                let from_id = object.first_id.max(after_id + 1);
                ((from_id, number), Source { object, lines: VecDeque::new() })
            })
            .collect();
        Ok(Self { archive, selection: selection.clone(), objects, open_bytes: 0 })
    }

    /// The messages with the next id, which is one unless the ids were restarted. It is empty at the end.
    pub(crate) async fn next(&mut self) -> Result<Vec<ArchivedLine>, Failure> {
        let mut found = Vec::<ArchivedLine>::new();
        while let Some(entry) = self.objects.first_entry() {
            let (from_id, number) = *entry.key();
            if found.first().is_some_and(|line| line.id < from_id) {
                break;
            }
            let mut source = entry.remove();
            if let Some(line) = source.lines.pop_front() {
                self.open_bytes -= size(&line);
                let is_same = |other: &ArchivedLine| {
                    (other.message_id, &other.destination) == (line.message_id, &line.destination)
                };
                if !found.iter().any(is_same) {
                    found.push(line);
                }
            } else {
                self.close_the_last();
                source.lines =
                    self.read(&source.object, from_id).await.map_err(Failure::problem)?;
                self.open_bytes += source.lines.iter().map(size).sum::<usize>();
            }
            if let Some(next) = source.lines.front() {
                self.objects.insert((next.id, number), source);
            }
        }
        Ok(found)
    }

    fn close_the_last(&mut self) {
        for source in self.objects.values_mut().rev() {
            if self.open_bytes <= MOST_OPEN_BYTES {
                return;
            }
            self.open_bytes -= std::mem::take(&mut source.lines).iter().map(size).sum::<usize>();
        }
    }

    async fn read(
        &self,
        object: &StoredObject,
        from_id: i64,
    ) -> Result<VecDeque<ArchivedLine>, String> {
        let contents = self.archive.read(object).await?;
        let mut selected = Vec::new();
        for (_, line) in lines(&self.archive, object, &contents)? {
            if line.id >= from_id && is_selected(&line, &self.selection) {
                let broken = format!("message {} has no text as its payload", line.id);
                selected.push(owned(line).ok_or(broken)?);
            }
        }
        selected.sort_by_key(|line| line.id);
        Ok(selected.into())
    }
}

/// As in `walk.sql`. A replay's copy is no original. An empty payload was erased, and archived by the purge of an older release.
fn is_selected(line: &Line<'_>, selection: &ReplaySelection) -> bool {
    let (since_ms, until_ms) = selection.times_ms();
    let is_in_time = || {
        let since_1970 =
            read_time(&line.created_at).and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        let created_ms = since_1970.and_then(|it| i64::try_from(it.as_millis()).ok()).unwrap_or(0);
        (since_ms.unwrap_or(i64::MIN)..=until_ms.unwrap_or(i64::MAX)).contains(&created_ms)
    };
    line.replay_id.is_none()
        && line.payload.get() != r#""""#
        && fits(selection.destination.as_deref(), Some(&line.destination))
        && fits(selection.message_type.as_deref(), Some(&line.message_type))
        && fits(selection.message_group.as_deref(), line.message_group.as_deref())
        && fits(selection.correlation_id.as_deref(), line.correlation_id.as_deref())
        && is_in_time()
}

fn owned(line: Line<'_>) -> Option<ArchivedLine> {
    Some(ArchivedLine {
        id: line.id,
        message_id: line.message_id,
        created_at: line.created_at,
        destination: line.destination,
        message_group: line.message_group,
        message_type: line.message_type,
        content_type: line.content_type,
        correlation_id: line.correlation_id,
        traceparent: line.traceparent,
        tracestate: line.tracestate,
        headers: line.headers.get().to_owned(),
        payload: serde_json::from_str(line.payload.get()).ok()?,
    })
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
