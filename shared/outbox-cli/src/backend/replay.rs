//! Runs a replay to its end: it sends the steps, waits between them, and feeds them from the
//! archive.

use std::time::Duration;

use outbox_ops::{
    ArchivedBatch, ArchivedLine, BEFORE_FIRST_ID, ContinueReplay, Failure, RenamedPart, Replay,
    ReplayIds, ReplayPreview, ReplaySelection, Replayed, Request,
};
use outbox_runtime::advice::Command;
use outbox_store::Identity;
use tokio::time::{sleep, timeout};

use super::Backend;
use crate::archive::{
    Merge, Whose, is_among, is_own, is_whole_archive, location, named_folder, size,
};
use crate::output::messages;
use crate::signals::unless_interrupted;
use crate::wake::StepWaker;

/// Lambda takes requests of 6 MB. A batch can exceed this by one message, and JSON makes it larger.
const MOST_BATCH_BYTES: usize = 1 << 20;

/// A third of the time after which `outbox status` calls a replay interrupted.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(5);

impl Backend {
    /// For a source, turns the archive into that source's folder in it, unless it is a folder that
    /// the outbox remembers. It also decides whether the replay reads the table too.
    pub(crate) async fn in_own_archive(&self, replay: &Replay) -> Result<Replay, Failure> {
        replay.archive.as_deref().map(location).transpose()?;
        let mut replay = replay.clone();
        if let (Some(address), Some(_)) = (&mut replay.archive, self.source()) {
            let identity = self.identity().await?;
            *address = named_folder(address, &identity, self.source(), replay.other_outboxes)?;
        }
        // Another outbox's ids have nothing to do with this table's.
        replay.with_table =
            replay.archive.as_deref().is_some_and(is_whole_archive) && !replay.other_outboxes;
        Ok(replay)
    }

    /// The outbox's id and folders.
    async fn identity(&self) -> Result<Identity, Failure> {
        Ok(self.step(Request::Identity {}, "replay").await?.0)
    }

    async fn merge(&self, selection: &ReplaySelection, after_id: i64) -> Result<Merge, Failure> {
        let address = selection.archive.as_deref().unwrap_or_default();
        let identity = self.identity().await?;
        let meant = named_folder(address, &identity, self.source(), selection.other_outboxes)?;
        if meant != location(address)?.to_string() {
            return Err(Failure::usage(format!("{address} is not this source's folder")));
        }
        Box::pin(Merge::open(selection, identity, self.source(), after_id)).await
    }

    /// Sends empty steps while `reading` lasts, so that the replay doesn't look interrupted.
    async fn keeping_alive<T>(
        &self,
        replay: &Replayed,
        actor: &str,
        reading: impl Future<Output = T>,
    ) -> T {
        let mut reading = Box::pin(reading);
        loop {
            if let Ok(read) = timeout(KEEP_ALIVE_EVERY, &mut reading).await {
                return read;
            }
            let empty = ArchivedBatch { after: replay.position, lines: Vec::new(), is_last: false };
            let step = ContinueReplay { id: replay.id, rate: None, archived: Some(empty) };
            // The next real step reports a failure that lasts.
            _ = self.step::<Replayed>(Request::ContinueReplay(step), actor).await;
        }
    }

    /// Counts what a replay would send, and shows the count so far after each step.
    pub(crate) async fn preview_replay(
        &self,
        replay: &Replay,
        actor: &str,
        show: &dyn Fn(&ReplayPreview),
    ) -> Result<ReplayPreview, Failure> {
        let replay = &self.in_own_archive(replay).await?;
        let (mut counted, mut table_keys) = (None, Vec::new());
        let mut preview = loop {
            let step = Replay { dry_run: true, counted, ..replay.clone() };
            let (mut preview, _): (ReplayPreview, _) =
                self.step(Request::Replay(step.into()), actor).await?;
            table_keys.append(&mut preview.table_keys);
            show(&preview);
            let Some(wait_ms) = preview.wait_ms() else { break preview };
            sleep(Duration::from_millis(wait_ms)).await;
            counted = Some(preview);
        };

        // The archive comes second, so that a message that is purged meanwhile is still counted.
        if preview.selection.archive.is_some() {
            let renamed = Box::pin(self.refuse_renamed(&preview)).await?;
            let renamed = renamed.filter(|note| !preview.notes.contains(note));
            preview.notes.extend(renamed);
            table_keys.sort_unstable();
            let unfinished = preview.earlier.as_ref().filter(|earlier| !earlier.has_ended());
            let after_id = unfinished.map_or(BEFORE_FIRST_ID, |earlier| earlier.position);
            let identity = self.identity().await?;
            let mut merge =
                Box::pin(Merge::open(&preview.selection, identity, self.source(), after_id))
                    .await?;
            if replay.with_table && preview.earlier.is_none() {
                Box::pin(merge.check_whole(std::mem::take(&mut preview.needed_archives))).await?;
            }
            while let lines @ [_, ..] = &mut *merge.next().await? {
                for line in lines {
                    let key = ReplayPreview::key(line.id, line.message_id);
                    if table_keys.binary_search(&key).is_err() {
                        preview.add(line.id, std::mem::take(&mut line.destination));
                    }
                }
                show(&preview);
            }
            preview.notes.extend(merge.notes());
        }

        Ok(preview)
    }

    /// Searches the archive for a message that was sent under another source name, as the dry
    /// run's first step has searched the table. Returns a note if the ids are not chosen yet.
    async fn refuse_renamed(&self, preview: &ReplayPreview) -> Result<Option<String>, Failure> {
        if preview.earlier.is_some() {
            return Ok(None);
        }
        let (whole, identity) = (&preview.selection, self.identity().await?);
        let refuse = |problem: String| {
            if whole.ids.is_some() { Err(Failure::usage(problem)) } else { Ok(Some(problem)) }
        };
        for RenamedPart { selection, problem } in RenamedPart::list(whole, &identity) {
            let mut merge = self.merge(&selection, BEFORE_FIRST_ID).await?;
            // This outbox's former names say nothing about another outbox's messages.
            let has_message = if whole.other_outboxes {
                let found = Box::pin(merge.find_in_past(&[Whose::Own, Whose::Unsure])).await;
                found.map_err(Failure::problem)?.is_some()
            } else {
                !merge.next().await?.is_empty()
            };
            if has_message {
                return refuse(problem);
            }
        }

        // All that is known of another outbox's name is its folder.
        let address = whole.archive.as_deref().unwrap_or_default();
        let is_known = is_own(address, self.source())
            || is_among(address, &identity.archives)
            || is_among(address, &identity.unsure_archives);
        if whole.other_outboxes && whole.ids != Some(ReplayIds::New) && !is_known {
            return refuse(format!(
                "--ids same can't be used here: {address} is not this source's folder, so its \
                 messages were sent under another name. No inbox would recognise their copies. \
                 Choose --ids new"
            ));
        }
        Ok(None)
    }

    /// Starts a replay, or finds the one that the same request started.
    pub(crate) async fn start_replay(
        &self,
        replay: &Replay,
        actor: &str,
    ) -> Result<Replayed, Failure> {
        let replay = &self.in_own_archive(replay).await?;
        // A wrong address or a missing right must not leave a replay that can never finish.
        if replay.archive.is_some() {
            let first_step = Replay { dry_run: true, counted: None, ..replay.clone() };
            let (mut preview, _): (ReplayPreview, _) =
                self.step(Request::Replay(first_step.into()), actor).await?;
            let mut merge = self.merge(&preview.selection, BEFORE_FIRST_ID).await?;
            if replay.with_table && preview.earlier.is_none() {
                Box::pin(merge.check_whole(std::mem::take(&mut preview.needed_archives))).await?;
            }
            if replay.ids == Some(ReplayIds::Same) {
                Box::pin(self.refuse_renamed(&preview)).await?;
            }
        }
        Ok(self.step(Request::Replay(replay.clone().into()), actor).await?.0)
    }

    /// Sends a replay's steps until it has ended, and shows it after each.
    pub(crate) async fn finish_replay(
        &self,
        id: i64,
        rate: Option<u32>,
        actor: &str,
        show: &dyn Fn(&Replayed),
    ) -> Result<Replayed, Failure> {
        let mut waker = StepWaker::default();
        let mut feed = None::<ArchiveFeed>;
        let mut archived = None;
        let mut n_replayed = None;

        loop {
            let next_step = async {
                let step = ContinueReplay { id, rate, archived: archived.take() };
                let (mut replay, needs_wake): (Replayed, _) =
                    self.step(Request::ContinueReplay(step), actor).await?;
                if let (Self::Database { store, .. }, true) = (self, needs_wake) {
                    waker.wake(store, self.source()).await;
                }

                // Another program may end it, which is no reason to call this run a repeat.
                replay.is_earlier &= n_replayed.is_none();
                n_replayed = Some(replay.replayed);
                show(&replay);
                if replay.has_ended() {
                    replay.notes.extend(feed.iter().flat_map(|feed| feed.merge.notes()));
                    return Ok(Some(replay));
                }

                if replay.selection.archive.is_some() {
                    let read = async {
                        let feed = match &mut feed {
                            Some(feed) => feed,
                            None => feed.insert(ArchiveFeed::new(
                                self.merge(&replay.selection, replay.position).await?,
                            )),
                        };
                        feed.next_batch(&replay).await
                    };
                    archived = Some(self.keeping_alive(&replay, actor, read).await?);
                }

                sleep(Duration::from_millis(replay.wait_ms)).await;
                Ok::<_, Failure>(None)
            };

            match unless_interrupted(Box::pin(next_step)).await {
                Ok(Some(ended)) => return Ok(ended),
                Ok(None) => {}
                Err(failure) => return Err(with_how_to_go_on(failure, id, n_replayed)),
            }
        }
    }
}

fn with_how_to_go_on(failure: Failure, id: i64, n_replayed: Option<u64>) -> Failure {
    let Some(n_replayed) = n_replayed else { return failure };
    failure.and(&format!(
        "replay {id} stopped after at least {}; {} goes on without sending any twice",
        messages(n_replayed),
        Command::new("replay").option("continue", id)
    ))
}

/// The archive's next messages. It keeps those that a step did not take.
struct ArchiveFeed {
    merge: Merge,
    lines: Vec<ArchivedLine>,
    is_last: bool,
}

impl ArchiveFeed {
    fn new(merge: Merge) -> Self {
        Self { merge, lines: Vec::new(), is_last: false }
    }

    async fn next_batch(&mut self, replay: &Replayed) -> Result<ArchivedBatch, Failure> {
        let is_new = |line: &ArchivedLine| line.id > replay.position;
        self.lines.retain(is_new);
        let n_wanted = replay.rate as usize / 4 + 1;
        let mut n_bytes: usize = self.lines.iter().map(size).sum();
        while !self.is_last && self.lines.len() < n_wanted && n_bytes < MOST_BATCH_BYTES {
            let next = self.merge.next().await?;
            self.is_last = next.is_empty();
            for line in next.into_iter().filter(is_new) {
                n_bytes += size(&line);
                self.lines.push(line);
            }
        }
        Ok(ArchivedBatch {
            after: replay.position,
            lines: self.lines.clone(),
            is_last: self.is_last,
        })
    }
}
