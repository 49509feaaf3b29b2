//! `outbox discard --save`: writes the counted messages to a file, and then deletes those that are
//! in it. `outbox-ops` has the steps.

mod file;

use std::path::Path;

use indicatif::ProgressBar;
use outbox_ops::{Discarded, Failure, Operation, Request, RowVersion, RowsToSave, Save, SaveStep};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tempfile::TempPath;
use uuid::Uuid;

use crate::args::{Form, Who};
use crate::backend::Backend;
use crate::output::{Output, messages, plain, print};
use crate::signals::{check_interruption, unless_interrupted};
use crate::wake::warn;
use file::PartialFile;

/// How many messages one request reads, unless their payloads are large.
const IDS_PER_READ: usize = 2_000;

/// The most messages in one transaction, as in any other discard.
const BATCH_SIZE: usize = 5_000;

/// What a discard has saved and deleted.
#[derive(Serialize)]
pub(super) struct SavedAndDiscarded {
    #[serde(flatten)]
    pub(super) discard: Discarded,
    /// The messages in the file.
    saved: u64,
    /// `None` if nothing was deleted, which leaves no file.
    file: Option<String>,
    /// The erased messages in the file.
    #[serde(skip)]
    n_erased: u64,
}

/// The part of a saved row that says whether it was erased.
#[derive(Deserialize)]
struct SavedRow {
    erased_at: Option<String>,
}

impl SavedAndDiscarded {
    /// Prints the line above the discard's summary. JSON has fields instead. It also warns of
    /// erased messages.
    pub(super) fn show_file(&self, output: Output) -> Result<(), Failure> {
        if self.file.is_some() && self.n_erased > 0 {
            warn(Some(&format!(
                "enqueue --file refuses erased messages, and the file has {}: remove the lines \
                 whose erased_at is not null before you enqueue it",
                self.n_erased
            )));
        }
        let (Some(file), Form::Table) = (&self.file, output.0) else { return Ok(()) };
        let saved = format!("saved {} to {}", messages(self.saved), plain(file));
        match self.saved - self.discard.discarded {
            0 => print(&saved),
            n_left => {
                print(&format!("{saved}, including {n_left} that this discard did not delete"))
            }
        }
    }
}

pub(super) struct SavingDiscard<'a> {
    pub(super) backend: &'a Backend,
    pub(super) discard: &'a Operation,
    pub(super) who: &'a Who,
    pub(super) path: &'a Path,
}

impl SavingDiscard<'_> {
    /// Tries the file and the steps without any message. So a name that is taken or a missing
    /// privilege stops the command before it counts.
    pub(super) async fn check(&self) -> Result<(), Failure> {
        drop(PartialFile::create(self.path)?);
        self.read(&[]).await?;
        if !self.discard.dry_run {
            self.delete(Uuid::nil(), &[], None).await?;
        }
        Ok(())
    }

    /// `skipped` is what the count has left out.
    pub(super) async fn run(
        &self,
        skipped: Option<u64>,
        bar: &ProgressBar,
    ) -> Result<SavedAndDiscarded, Failure> {
        let written = unless_interrupted(self.write_file(bar)).await;
        let (mut file, saved, n_erased) = written.map_err(nothing_discarded)?;
        bar.reset();

        let (operation, mut n_deleted) = (Uuid::new_v4(), 0);
        let mut batches = saved.chunks(BATCH_SIZE).peekable();
        check_interruption().map_err(nothing_discarded)?;
        // From here on, even a batch that fails may have been committed.
        file.disable_cleanup(true);
        while let Some(batch) = batches.next() {
            let next_id = batches.peek().map(|next| next[0].id);
            let deleted = self.delete(operation, batch, next_id).await;
            n_deleted += deleted.map_err(|failure| self.stopped(failure, operation, n_deleted))?;
            bar.set_position(n_deleted);
            if next_id.is_some() {
                check_interruption()
                    .map_err(|failure| self.stopped(failure, operation, n_deleted))?;
            }
        }

        let is_kept = n_deleted > 0;
        file.disable_cleanup(is_kept);
        Ok(SavedAndDiscarded {
            discard: Discarded { discarded: n_deleted, skipped, operation, progress: None },
            saved: if is_kept { saved.len() as u64 } else { 0 },
            file: is_kept.then(|| self.path.to_string_lossy().into_owned()),
            n_erased,
        })
    }

    /// Returns the synced file, the messages that are in it, and how many of them are erased.
    async fn write_file(
        &self,
        bar: &ProgressBar,
    ) -> Result<(TempPath, Vec<RowVersion>, u64), Failure> {
        let mut file = PartialFile::create(self.path)?;
        let (mut saved, mut n_erased) = (Vec::new(), 0);
        let mut after = i64::MIN;
        loop {
            let ids: Vec<i64> = self.send(SaveStep::Ids { after }).await?;
            let Some(&last) = ids.last() else { break };
            after = last;

            let mut unread = ids.as_slice();
            while !unread.is_empty() {
                let requested = &unread[..unread.len().min(IDS_PER_READ)];
                let RowsToSave { rows, next_id } = self.read(requested).await?;
                for (row, json) in rows {
                    file.write_line(json.get())?;
                    saved.push(row);
                    let parsed = serde_json::from_str::<SavedRow>(json.get());
                    n_erased += u64::from(parsed.is_ok_and(|it| it.erased_at.is_some()));
                }
                let n_read = requested.partition_point(|&id| next_id.is_none_or(|next| id < next));
                unread = &unread[n_read..];
                bar.set_position(saved.len() as u64);
            }
        }
        Ok((file.finish()?, saved, n_erased))
    }

    async fn read(&self, ids: &[i64]) -> Result<RowsToSave, Failure> {
        let read = self.send(SaveStep::Rows { ids: ids.to_vec() }).await;
        read.map_err(|failure| match ids.first() {
            Some(id) if failure.code == "reply_too_large" => Failure::problem(format!(
                "the payload of message {id} is too large for the admin function, because Lambda \
                 returns at most 6 MB: connect to the database directly to save it"
            )),
            _ => failure,
        })
    }

    async fn delete(
        &self,
        operation: Uuid,
        batch: &[RowVersion],
        next_id: Option<i64>,
    ) -> Result<u64, Failure> {
        self.send(SaveStep::Delete { operation, saved: batch.to_vec(), next_id }).await
    }

    async fn send<T: DeserializeOwned>(&self, step: SaveStep) -> Result<T, Failure> {
        let request = Request::Save(Box::new(Save { discard: self.discard.clone(), step }));
        self.backend.send_as(request, self.who, &ProgressBar::hidden()).await
    }

    fn stopped(&self, failure: Failure, operation: Uuid, n_deleted: u64) -> Failure {
        failure.and(&format!(
            "messages discarded so far: {n_deleted} (operation {operation} in outbox.audit). Keep \
             {}, and run the command again with another file for the rest",
            file::name(self.path)
        ))
    }
}

fn nothing_discarded(failure: Failure) -> Failure {
    failure.and("nothing was discarded")
}
