//! One step of a replay: find the next messages, see how many may go, and copy those.
//!
//! The ids in the table and in the archive interleave, because a message that was sent late is
//! purged late. A message can also be in both. So a step goes only as far as it has seen both.

use std::time::Instant;

use outbox_store::Store;
use outbox_store::statement::sql;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::pace::{NextCopy, UnsentCopy, admit, allowance};
use super::selection::ReplayPlan;
use super::state::{Replayed, StoredReplay};
use super::{check_rate, stored, usage};
use crate::failure::VerbError;
use crate::selection::walk::{Found, rest_ms};

/// Short, so that copies arrive evenly between live messages.
const BETWEEN_STEPS_MS: u64 = 50;

const WHILE_BLOCKED_MS: u64 = 1_000;

/// Takes a replay's next step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContinueReplay {
    /// The replay.
    pub id: i64,
    /// Changes its rate.
    #[serde(default)]
    pub rate: Option<u32>,
    /// For a replay with an archive. Without it, such a replay only reports its position.
    #[serde(default)]
    pub archived: Option<ArchivedBatch>,
}

/// The next selected messages of the archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ArchivedBatch {
    /// The position that they follow. If the replay has another, the step does nothing.
    pub after: i64,
    /// In order of id. Lines with the same id are in the same batch.
    pub lines: Vec<ArchivedLine>,
    /// Whether no more follow.
    pub is_last: bool,
}

/// A message of the archive, as `outbox.step_replay` takes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the columns of outbox.message")]
pub struct ArchivedLine {
    pub id: i64,
    pub message_id: Uuid,
    pub created_at: String,
    pub destination: String,
    pub message_group: Option<String>,
    pub message_type: String,
    pub content_type: String,
    pub correlation_id: Option<String>,
    pub traceparent: Option<String>,
    pub tracestate: Option<String>,
    /// As JSON text, so that numbers keep their digits.
    pub headers: String,
    pub payload: String,
}

/// What a step is about to do.
struct PlannedStep {
    to_position: i64,
    is_last: bool,
    /// The messages to copy from the table.
    ids: Vec<i64>,
    /// Those to copy from the archive.
    lines: Option<Value>,
    is_blocked: bool,
}

/// What decides a step.
struct StepFacts<'a> {
    replay: &'a StoredReplay,
    plan: ReplayPlan,
    unsent: Vec<UnsentCopy>,
    rate: u32,
}

impl ContinueReplay {
    /// Also returns whether it inserted copies.
    pub(crate) async fn run(&self, store: &Store) -> Result<(Replayed, bool), VerbError> {
        check_rate(self.rate)?;
        store.check_version().await?;
        let replay = stored(store, self.id).await?;
        if replay.ended_ms.is_some() {
            return Ok((Replayed { is_earlier: true, ..Replayed::of(replay)? }, false));
        }
        let facts = StepFacts {
            replay: &replay,
            plan: replay.plan()?,
            unsent: store.guarded(sql!("unsent_copies.sql", self.id)).await?,
            rate: self.rate.unwrap_or(replay.rate.unsigned_abs()),
        };
        let started = Instant::now();
        let next = match (&facts.plan.selection.archive, &self.archived) {
            (None, None) => facts.next(store, &[], true).await?,
            (Some(_), Some(batch)) if batch.after == replay.position => {
                let (lines, is_last) = batch.up_to(facts.plan.last_id)?;
                facts.next(store, lines, is_last).await?
            }
            (Some(_), _) => return Ok((Replayed::of(replay)?, false)),
            (None, Some(_)) => return usage(format!("replay {} reads no archive", self.id)),
        };
        let searched_ms = rest_ms(started);
        facts.take(&next, store).await?;

        let mut now = Replayed::of(stored(store, self.id).await?)?;
        let n_copied = now.replayed - replay.n_messages.unsigned_abs();
        let n_unsent = facts.unsent.len() as u64 + n_copied;
        now.waits_for = next.is_blocked.then_some(n_unsent);
        // Each step reads all unsent copies, so steps slow down as those pile up.
        let paced_ms = (BETWEEN_STEPS_MS + n_unsent / 40).max(500 / u64::from(facts.rate));
        now.wait_ms = if next.is_blocked { WHILE_BLOCKED_MS } else { paced_ms.max(searched_ms) };
        Ok((now, n_copied > 0))
    }
}

impl ArchivedBatch {
    /// Its lines up to that id, and whether they are the last. The purge may have archived more
    /// since the count.
    fn up_to(&self, last_id: i64) -> Result<(&[ArchivedLine], bool), VerbError> {
        let Self { after, lines, is_last } = self;
        if !lines.is_sorted_by_key(|line| line.id) || lines.iter().any(|line| line.id <= *after) {
            return usage("the archive's lines must follow the position, in order of id");
        }
        let counted = lines_up_to(lines, last_id);
        Ok((counted, *is_last || counted.len() < lines.len()))
    }
}

fn lines_up_to(lines: &[ArchivedLine], last_id: i64) -> &[ArchivedLine] {
    &lines[..lines.partition_point(|line| line.id <= last_id)]
}

/// Whether the archive has this row too. After a restore, its id alone may be another message's.
fn has_line(lines: &[ArchivedLine], row: &Found) -> bool {
    let from_its_id = &lines[lines.partition_point(|line| line.id < row.id)..];
    lines_up_to(from_its_id, row.id).iter().any(|line| line.message_id == row.message_id)
}

impl StepFacts<'_> {
    /// Merges the archive's next lines with the table's messages among them.
    async fn next(
        &self,
        store: &Store,
        lines: &[ArchivedLine],
        are_last_lines: bool,
    ) -> Result<PlannedStep, VerbError> {
        let position = self.replay.position;
        let lines_end =
            if are_last_lines { i64::MAX } else { lines.last().map_or(position, |it| it.id) };
        let (mut rows, seen_to) = self.rows_up_to(store, lines_end).await?;
        let lines = lines_up_to(lines, seen_to);
        rows.retain(|row| !has_line(lines, row));

        let of_rows = rows.iter().map(|row| {
            let n_bytes = usize::try_from(row.n_bytes).unwrap_or_default();
            (row.id, self.copy_of(&row.destination, row.message_group.as_deref(), n_bytes))
        });
        let of_lines = lines.iter().map(|line| {
            let n_bytes = line.payload.len();
            (line.id, self.copy_of(&line.destination, line.message_group.as_deref(), n_bytes))
        });
        let mut candidates: Vec<_> = of_rows.chain(of_lines).collect();
        candidates.sort_by_key(|(id, _)| *id);
        let (ids, candidates): (Vec<_>, Vec<_>) = candidates.into_iter().unzip();
        let admitted = admit(&candidates, &self.unsent, self.allowance());

        // Two messages can have one id if the ids were restarted, and the position can't lie
        // between the two.
        let last_copied = ids[..admitted.n_messages].last().copied().unwrap_or(position);
        let waiting = ids.iter().find(|&&id| id > last_copied);
        let is_last = waiting.is_none() && seen_to == i64::MAX;
        let to_position = match waiting {
            Some(id) => id - 1,
            None if is_last => last_copied.max(self.plan.table_range().map_or(position, |it| it.1)),
            None => seen_to,
        };
        let copied_lines = lines_up_to(lines, to_position);
        Ok(PlannedStep {
            to_position,
            is_last,
            ids: rows.iter().map(|row| row.id).filter(|&id| id <= to_position).collect(),
            lines: (!copied_lines.is_empty()).then(|| json!(copied_lines)),
            is_blocked: admitted.is_blocked,
        })
    }

    /// The table's next messages, and the id up to which there is no other. That is `end` once the
    /// search has reached it.
    async fn rows_up_to(&self, store: &Store, end: i64) -> Result<(Vec<Found>, i64), VerbError> {
        let range = (self.plan.table_range())
            .map(|(after_id, last_id)| (after_id.max(self.replay.position), last_id.min(end)))
            .filter(|(after_id, last_id)| after_id < last_id);
        let Some(range) = range else { return Ok((Vec::new(), end)) };
        // One more shows whether these are the last.
        let walked = self.plan.sought().walk(store, range, self.allowance() + 1).await?;
        Ok((walked.found, if walked.is_last { end } else { walked.to_id }))
    }

    fn allowance(&self) -> usize {
        allowance(self.replay.saved_seconds, self.rate)
    }

    fn copy_of<'a>(
        &'a self,
        destination: &'a str,
        message_group: Option<&'a str>,
        n_bytes: usize,
    ) -> NextCopy<'a> {
        let destination = self.plan.selection.to.as_deref().unwrap_or(destination);
        NextCopy { destination, message_group, n_bytes }
    }

    /// Does nothing if the replay has ended or moved since it was read.
    async fn take(&self, step: &PlannedStep, store: &Store) -> Result<(), VerbError> {
        let StoredReplay { id, position, .. } = self.replay;
        let PlannedStep { to_position, is_last, ids, lines, .. } = step;
        let rate = self.rate.cast_signed();
        let unsent: Vec<i64> = self.unsent.iter().map(|copy| copy.id).collect();
        let step =
            sql!("step_replay.sql", id, position, to_position, is_last, rate, ids, lines, unsent);
        Ok(store.guarded(step).await?)
    }
}
