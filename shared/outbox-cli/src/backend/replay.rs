//! Runs a replay to its end: it sends the steps, waits between them, and feeds them from the archive.

use std::time::Duration;

use outbox_advice::Command;
use outbox_ops::{
    ArchivedBatch, ArchivedLine, ContinueReplay, Failure, Replay, ReplayPreview, Replayed, Request,
};
use outbox_store::BEFORE_FIRST_ID;
use tokio::time::sleep;

use super::Backend;
use crate::archive::{Merge, is_own, own_location, size};
use crate::output::messages;
use crate::wake::StepWaker;

/// Lambda takes requests of 6 MB. A batch can exceed this by one message, and JSON makes it larger.
const MOST_BATCH_BYTES: usize = 1 << 20;

impl Backend {
    /// For a source, turns the archive into that source's folder in it.
    pub(crate) fn in_own_archive(&self, replay: &Replay) -> Result<Replay, Failure> {
        let mut replay = replay.clone();
        if let (Some(address), Some(_)) = (&mut replay.archive, self.source()) {
            *address = own_location(address, self.source())?.to_string();
        }
        Ok(replay)
    }

    /// Counts what a replay would send, and shows the count so far after each step.
    pub(crate) async fn preview_replay(
        &self,
        replay: &Replay,
        actor: &str,
        show: impl Fn(&ReplayPreview),
    ) -> Result<ReplayPreview, Failure> {
        let replay = &self.in_own_archive(replay)?;
        let mut counted = None;
        let mut preview = loop {
            let step = Replay { dry_run: true, counted, ..replay.clone() };
            let (preview, _): (ReplayPreview, _) =
                self.step(Request::Replay(step.into()), actor).await?;
            show(&preview);
            let Some(wait_ms) = preview.wait_ms() else { break preview };
            sleep(Duration::from_millis(wait_ms)).await;
            counted = Some(preview);
        };
        if replay.archive.is_some() {
            let unfinished = preview.earlier.as_ref().filter(|earlier| !earlier.has_ended());
            let after_id = unfinished.map_or(BEFORE_FIRST_ID, |earlier| earlier.position);
            let mut merge = Merge::open(&preview.selection, after_id).await?;
            while let lines @ [_, ..] = &mut *merge.next().await? {
                for line in lines {
                    preview.add(std::mem::take(&mut line.destination));
                }
                show(&preview);
            }
        }
        Ok(preview)
    }

    /// Starts a replay, or finds the one that the same request started.
    pub(crate) async fn start_replay(
        &self,
        replay: &Replay,
        actor: &str,
    ) -> Result<Replayed, Failure> {
        let replay = &self.in_own_archive(replay)?;
        // A wrong address or a missing right must not leave a replay that can never finish.
        if let Some(address) = &replay.archive {
            crate::archive::open(address).await?;
        }
        Ok(self.step(Request::Replay(replay.clone().into()), actor).await?.0)
    }

    /// Sends a replay's steps until it has ended, and shows it after each.
    pub(crate) async fn finish_replay(
        &self,
        id: i64,
        rate: Option<u32>,
        actor: &str,
        show: impl Fn(&Replayed),
    ) -> Result<Replayed, Failure> {
        let mut waker = StepWaker::default();
        let mut feed = None::<Feed>;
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
                    return Ok(Some(replay));
                }
                if let Some(address) = &replay.selection.archive {
                    if !is_own(address, self.source()) {
                        return Err(Failure::usage(format!(
                            "{address} is not this source's folder"
                        )));
                    }
                    let feed = match &mut feed {
                        Some(feed) => feed,
                        None => feed.insert(Feed::open(&replay).await?),
                    };
                    archived = Some(feed.next_batch(&replay).await?);
                }
                sleep(Duration::from_millis(replay.wait_ms)).await;
                Ok::<_, Failure>(None)
            };
            match Box::pin(next_step).await {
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
struct Feed {
    merge: Merge,
    lines: Vec<ArchivedLine>,
    is_last: bool,
}

impl Feed {
    async fn open(replay: &Replayed) -> Result<Self, Failure> {
        let merge = Merge::open(&replay.selection, replay.position).await?;
        Ok(Self { merge, lines: Vec::new(), is_last: false })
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
        let lines = self.lines.clone();
        Ok(ArchivedBatch { after: replay.position, lines, is_last: self.is_last })
    }
}
