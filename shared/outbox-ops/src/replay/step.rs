//! One step of a replay: find the next messages, see how many may go, and copy those.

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
use crate::selection::walk::rest_ms;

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
    /// For a replay from the archive. Without it, such a replay only reports its position.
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
            (None, None) => facts.next_of_table(store).await?,
            (Some(_), Some(batch)) if batch.after == replay.position => facts.next_of(batch)?,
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

impl StepFacts<'_> {
    async fn next_of_table(&self, store: &Store) -> Result<PlannedStep, VerbError> {
        let range = (self.replay.position, self.plan.last_id);
        // One more shows whether these are the last.
        let walked = self.plan.sought().walk(store, range, self.allowance() + 1).await?;
        let candidates: Vec<_> = (walked.found.iter())
            .map(|found| NextCopy {
                destination: self.destination_of(&found.destination),
                message_group: found.message_group.as_deref(),
                n_bytes: usize::try_from(found.n_bytes).unwrap_or_default(),
            })
            .collect();
        let admitted = admit(&candidates, &self.unsent, self.allowance());
        let (copied, waiting) = walked.found.split_at(admitted.n_messages);
        Ok(PlannedStep {
            to_position: waiting.first().map_or(walked.to_id, |next| next.id - 1),
            is_last: walked.is_last && waiting.is_empty(),
            ids: copied.iter().map(|found| found.id).collect(),
            lines: None,
            is_blocked: admitted.is_blocked,
        })
    }

    fn next_of(&self, batch: &ArchivedBatch) -> Result<PlannedStep, VerbError> {
        let ArchivedBatch { after, lines, is_last } = batch;
        if !lines.is_sorted_by_key(|line| line.id) || lines.iter().any(|line| line.id <= *after) {
            return usage("the archive's lines must follow the position, in order of id");
        }
        // The purge may have archived more since the count.
        let (lines, uncounted) =
            lines.split_at(lines.partition_point(|it| it.id <= self.plan.last_id));
        let is_last = *is_last || !uncounted.is_empty();

        let candidates: Vec<_> = (lines.iter())
            .map(|line| NextCopy {
                destination: self.destination_of(&line.destination),
                message_group: line.message_group.as_deref(),
                n_bytes: line.payload.len(),
            })
            .collect();
        let admitted = admit(&candidates, &self.unsent, self.allowance());
        let to_position = lines[..admitted.n_messages].last().map_or(*after, |line| line.id);
        // An archive can have an id twice if the ids were restarted, and the position can't lie
        // between the two.
        let (copied, waiting) = lines.split_at(lines.partition_point(|it| it.id <= to_position));

        Ok(PlannedStep {
            to_position,
            is_last: is_last && waiting.is_empty(),
            ids: Vec::new(),
            lines: Some(json!(copied)),
            is_blocked: admitted.is_blocked,
        })
    }

    fn allowance(&self) -> usize {
        allowance(self.replay.saved_seconds, self.rate)
    }

    fn destination_of<'a>(&'a self, original: &'a str) -> &'a str {
        self.plan.selection.to.as_deref().unwrap_or(original)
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
