//! One run of the purge. Each step deletes one batch, after archiving the next object if needed.

use std::time::{Duration, Instant};

use outbox_archive::{Archive, Object, ObjectBuilder};
use outbox_store::{Error, Store, TimeLimits};
use uuid::Uuid;

use super::archived::{ArchivedRow, PurgeableMessage, purge_archived, purgeable};
use super::batch_size::PurgeBatchSize;
use super::delete::{PurgeWindow, delete_window, purge_window};
use super::pass::Pass;
use super::report::{PurgeFailure, PurgeReport};
use super::retries::PurgeRetries;
use super::upload::Upload;
use crate::archive_state::ArchiveState;
use crate::limits::BEFORE_FIRST_ID;

/// The most messages in one object. One statement reads them all.
const OBJECT_MESSAGES: u32 = 10_000;

/// The most rows that one statement reads without deleting. It is large for stretches with few
/// purgeable rows, as after a long outage. Objects would otherwise be small there, and the purge
/// would need many steps to pass the other rows.
const WALKED: u32 = 20_000;

/// The most bytes of text in one object, before compression. A run holds about twice this in
/// memory.
const OBJECT_BYTES: u32 = 16 << 20;

/// One run, with what it has done so far.
pub(super) struct PurgeRun<'a> {
    store: &'a Store,
    retention: Duration,
    /// With `None`, the messages are only deleted.
    archive: Option<&'a Archive>,
    limits: TimeLimits,
    /// It takes the messages whose retention had ended at this time.
    cutoff: Instant,
    batch_size: PurgeBatchSize,
    pub(super) pass: Pass,
    pub(super) report: PurgeReport,
    /// In the archive, and not deleted yet.
    archived: Vec<ArchivedRow>,
    /// Whether any message of the latest object was deleted.
    has_deleted_some: bool,
    /// The id of that object's last message.
    object_end: i64,
    /// When reading the latest object began, and how long the last finished one took from reading
    /// to deleting.
    object_began: Instant,
    object_took: Duration,
}

/// What is left after a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PurgeStep {
    /// There may be more.
    More,
    /// Nothing, except rows that were locked or changed, or that another purge was deleting.
    End,
}

impl<'a> PurgeRun<'a> {
    pub(super) fn new(
        store: &'a Store,
        retention: Duration,
        cutoff: Instant,
        archive: Option<&'a Archive>,
        batch_size: u32,
        pass: Pass,
        limits: TimeLimits,
    ) -> Self {
        Self {
            store,
            retention,
            archive,
            limits,
            cutoff,
            batch_size: PurgeBatchSize::up_to(batch_size),
            pass,
            report: PurgeReport::default(),
            archived: Vec::new(),
            has_deleted_some: false,
            object_end: BEFORE_FIRST_ID,
            object_began: Instant::now(),
            object_took: Duration::ZERO,
        }
    }

    /// Takes steps until nothing is left or the time is up. `progress` gets the numbers of messages
    /// that each step has purged and archived.
    ///
    /// Messages that are already archived are still deleted after `start_until`. It starts no
    /// object if less time is left than the previous one took. Running out of time is no failure
    /// once it has deleted something, because the next purge continues. It retries transient errors
    /// of the database and of S3, until two minutes pass without a success.
    pub(super) async fn until_drained(
        &mut self,
        on_retry: impl Fn(&PurgeFailure),
        progress: impl Fn(u64, u64),
    ) -> Result<(), PurgeFailure> {
        let mut retries = PurgeRetries::within(self.limits);
        loop {
            let before = self.report;
            let step = self.step().await;
            // A step that fails to delete may have archived.
            if !matches!(step, Ok(PurgeStep::End)) {
                progress(
                    self.report.purged - before.purged,
                    self.report.archived - before.archived,
                );
            }
            match step {
                Ok(PurgeStep::More) => retries.reset(),
                Ok(PurgeStep::End) => {
                    self.pass.has_reached_end = true;
                    self.report.drained = !self.pass.left_some;
                    return Ok(());
                }
                Err(failure) if self.is_over(&failure) => return Ok(()),
                Err(PurgeFailure::Store(error)) if error.is_transient() => {
                    // It may have failed because it took too long.
                    self.batch_size.halve();
                    retries.wait_after(error.into(), &on_retry).await?;
                    continue;
                }
                Err(PurgeFailure::Archive(error)) if error.is_transient() => {
                    retries.wait_after(error.into(), &on_retry).await?;
                    continue;
                }
                Err(failure) => return Err(failure),
            }
            let is_enough = self.limits.is_late() || self.limits.is_too_short_for(self.object_took);
            if is_enough && self.archived.is_empty() {
                return Ok(());
            }
        }
    }

    /// Whether the run only ran out of time, after deleting something. A run that deleted nothing
    /// in all its time has failed, because every further run would do the same.
    fn is_over(&self, failure: &PurgeFailure) -> bool {
        let has_purged = self.report.purged > 0 || self.pass.n_purged_in_last_turn > 0;
        failure.is_cut_off_by(self.limits) && has_purged
    }

    /// Deletes one batch. If no archived rows are waiting, it first archives the next object.
    async fn step(&mut self) -> Result<PurgeStep, PurgeFailure> {
        let Some(archive) = self.archive else { return Ok(self.delete().await?) };

        if self.archived.is_empty() {
            self.object_began = Instant::now();
            let first_id = match self.find().await? {
                PurgeWindow { first_id: Some(first_id), .. } => first_id,
                PurgeWindow { last_id, is_last, .. } => {
                    return Ok(self.skip_window(last_id, is_last));
                }
            };
            self.archive(archive, first_id).await?;
            if self.archived.is_empty() {
                // Another purge has deleted them meanwhile.
                return Ok(PurgeStep::More);
            }
        }

        self.delete_archived().await?;
        if self.archived.is_empty() {
            self.object_took = self.object_began.elapsed();
            if !self.has_deleted_some {
                // Every message of the object was locked or changed. The next purge tries them
                // again.
                self.pass.after = self.object_end;
                self.pass.left_some = true;
            }
        }
        Ok(PurgeStep::More)
    }

    async fn delete(&mut self) -> Result<PurgeStep, Error> {
        if self.pass.is_among_kept {
            // Searching is cheaper than deleting, so it can pass more rows at once.
            let PurgeWindow { first_id, last_id, is_last } = self.find().await?;
            let Some(first_id) = first_id else { return Ok(self.skip_window(last_id, is_last)) };
            self.pass.after = first_id.saturating_sub(1);
        }
        let n_rows = self.batch_size.get();
        let began = Instant::now();
        let purged = delete_window(self.store, self.expired_at_cutoff(), self.pass.after, n_rows);
        let purged = self.limits.in_time(purged).await?;
        self.batch_size.took(began.elapsed());
        self.report.purged += purged.n_deleted;
        self.pass.left_some |= purged.n_left > 0;
        // If nothing was deleted, the next step searches further ahead to see whether anything is
        // left.
        self.pass.is_among_kept = purged.n_deleted == 0;
        self.pass.after = purged.last_id.unwrap_or(self.pass.after);
        Ok(PurgeStep::More)
    }

    /// Moves past a window that has nothing to purge.
    fn skip_window(&mut self, last_id: Option<i64>, is_last: bool) -> PurgeStep {
        self.pass.after = last_id.unwrap_or(self.pass.after);
        if is_last { PurgeStep::End } else { PurgeStep::More }
    }

    /// The age of a message whose retention ended at the cutoff. Under steady traffic more
    /// messages expire during every step, so a run that searched for those too would never end.
    fn expired_at_cutoff(&self) -> Duration {
        self.retention.saturating_add(self.cutoff.elapsed())
    }

    async fn find(&self) -> Result<PurgeWindow, Error> {
        let window = purge_window(self.store, self.expired_at_cutoff(), self.pass.after, WALKED);
        self.limits.in_time(window).await
    }

    async fn read(&mut self, first_id: i64) -> Result<Vec<PurgeableMessage>, Error> {
        // The rows before it need no second search.
        self.pass.after = first_id.saturating_sub(1);
        let (store, age) = (self.store, self.expired_at_cutoff());
        let read = purgeable(store, age, first_id, WALKED, OBJECT_MESSAGES, OBJECT_BYTES);
        self.limits.in_time(read).await
    }

    /// Archives the next messages. The outbox first records the place and the upload, so that an
    /// erasure misses neither.
    async fn archive(&mut self, archive: &Archive, first_id: i64) -> Result<(), PurgeFailure> {
        let (store, address) = (self.store, archive.location().to_string());
        let outbox = self.limits.in_time(store.record_archive(&address)).await?;
        let upload = self.limits.in_time(Upload::announce(store)).await?;
        let written = self.write_object(archive, first_id, outbox, &upload).await;
        if !matches!(&written, Err(PurgeFailure::Archive(error)) if error.may_be_stored()) {
            // If this fails, the announcement expires by itself.
            _ = self.limits.in_time(upload.end(store)).await;
        }
        written
    }

    /// Writes an object. Only then may its messages be deleted.
    async fn write_object(
        &mut self,
        archive: &Archive,
        first_id: i64,
        outbox: Uuid,
        upload: &Upload,
    ) -> Result<(), PurgeFailure> {
        let messages = self.read(first_id).await?;
        let Some(last) = messages.last() else { return Ok(()) };
        self.object_end = last.id;
        let lines = || messages.iter().filter(|message| !message.is_erased);
        let n_lines = lines().count();
        let sent_until = lines().map(PurgeableMessage::sent_at).max().map_or_default(str::to_owned);
        let (object, rows) = object_of(messages, outbox);
        if let Some(object) = object {
            archive.put(object, self.limits.time_left().min(upload.time_left())).await?;
            self.report.objects += 1;
            self.report.archived += n_lines as u64;
            let address = archive.location().to_string();
            self.limits.in_time(ArchiveState::record(self.store, &address, &sent_until)).await?;
        }
        self.archived = rows;
        self.has_deleted_some = false;
        Ok(())
    }

    async fn delete_archived(&mut self) -> Result<(), Error> {
        let n_rows = self.archived.len().min(self.batch_size.get() as usize);
        let began = Instant::now();
        let deleted = purge_archived(self.store, self.retention, &self.archived[..n_rows]);
        let n_deleted = self.limits.in_time(deleted).await?;
        self.batch_size.took(began.elapsed());
        self.archived.drain(..n_rows);
        self.report.purged += n_deleted;
        self.has_deleted_some |= n_deleted > 0;
        Ok(())
    }
}

/// Packs the messages into an object, and returns the rows to delete once it is stored. Each
/// message is freed as it is packed. Erased messages are left out, so there may be no object.
fn object_of(messages: Vec<PurgeableMessage>, outbox: Uuid) -> (Option<Object>, Vec<ArchivedRow>) {
    let mut object = ObjectBuilder::new(&messages[0].dispatched_on).of_outbox(outbox);
    let mut rows = Vec::with_capacity(messages.len());
    for message in messages {
        if !message.is_erased {
            object.push(message.id, &message).expect("a message is plain data, written to memory");
        }
        rows.push(message.row());
    }
    (object.finish().expect("it is compressed in memory"), rows)
}
