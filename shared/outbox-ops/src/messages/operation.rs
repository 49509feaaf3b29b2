//! Redrive and discard: selected messages become pending again, go to another destination, or are
//! deleted.

mod check;

use std::num::NonZeroU32;

use outbox_store::{
    DeadCount, Discard, Done, Interrupted, PendingCount, Progress, Reach, Redrive, Store,
    TimeLimits,
};
use serde::{Deserialize, Serialize, Serializer};
use uuid::Uuid;

use crate::failure::VerbError;
use crate::json::is_default;
use crate::messages::action::Action;
use crate::selection::MessageSelection;

/// The options of a redrive or a discard. A message must match every filter, and `all` is needed if
/// there is none.
#[serde_with::apply(_ => #[serde(default, skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "the fields of the released JSON")]
pub struct Operation {
    /// Which messages.
    #[serde_with(skip_apply)]
    #[serde(flatten, serialize_with = "with_released_name")]
    #[cfg_attr(feature = "args", command(flatten))]
    pub selection: MessageSelection,
    /// Select all messages; filters still apply
    #[cfg_attr(feature = "args", arg(long))]
    pub all: bool,
    /// Select pending messages that were never attempted, instead of dead ones; needs ids,
    /// --message-id or --destination
    #[cfg_attr(feature = "args", arg(long))]
    pub pending: bool,
    /// With --pending, include attempted messages, which may already have been delivered
    #[cfg_attr(feature = "args", arg(long, requires = "pending"))]
    pub tried: bool,
    /// For a redrive: the destination to move the messages to.
    #[cfg_attr(feature = "args", arg(skip))]
    pub to: Option<String>,
    /// For a redrive: how many messages of each destination become due per second. By default, all
    /// are due at once.
    #[cfg_attr(feature = "args", arg(skip))]
    pub rate: Option<i64>,
    /// For a redrive: gives each message a new message id. Neither a FIFO target nor a consumer
    /// then sees it as a duplicate.
    #[cfg_attr(feature = "args", arg(skip))]
    pub new_dedup_id: bool,
    /// Only counts the selected messages, and needs no reason.
    #[cfg_attr(feature = "args", arg(skip))]
    pub dry_run: bool,
    /// The reason, which `outbox.audit` records.
    #[cfg_attr(feature = "args", arg(skip))]
    pub reason: String,
    /// Makes it do one step from there. See [`Request::step_from`](crate::Request::step_from).
    #[cfg_attr(feature = "args", arg(skip))]
    pub progress: Option<Progress>,
}

/// What a redrive did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Redriven {
    /// Messages that are pending again, or wait for another destination now.
    pub redriven: u64,
    /// Messages that match but were left alone: locked, already attempted, or behind such a message
    /// in their group. `None` if they could not be counted.
    pub skipped: Option<u64>,
    /// The operation's id, as in the column `selection` of `outbox.audit`.
    pub operation: Uuid,
    /// Messages that were not moved, because the new destination already has their message id.
    #[serde(default, skip_serializing_if = "is_default")]
    pub already_there: u64,
    /// Set if this was a step, and work is left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(skip))]
    pub progress: Option<Progress>,
}

/// What a discard did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Discarded {
    /// Messages that are gone.
    pub discarded: u64,
    /// Messages that match but were left alone, as in a redrive. `None` if they could not be
    /// counted.
    pub skipped: Option<u64>,
    /// The operation's id, as in the column `selection` of `outbox.audit`.
    pub operation: Uuid,
    /// Set if this was a step, and work is left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(skip))]
    pub progress: Option<Progress>,
}

/// What a redrive or a discard would select.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Preview {
    /// How many messages.
    pub matched: i64,
    /// The dead ones by destination and code.
    pub dead_letters: Vec<DeadCount>,
    /// The pending ones by destination.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending: Vec<PendingCount>,
    /// If the selection has ages: the same with the times that were counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub selection: Option<MessageSelection>,
}

impl Operation {
    pub(crate) async fn redrive(
        &self,
        store: &Store,
        actor: &str,
        limits: TimeLimits,
    ) -> Result<Redriven, VerbError> {
        self.check(Action::Redrive)?;
        store.check_version().await?;
        self.selection.check_now(store).await?;

        let redrive = Redrive {
            rate: self.rate.and_then(|rate| u32::try_from(rate).ok()).and_then(NonZeroU32::new),
            new_dedup_id: self.new_dedup_id,
            actor: actor.to_owned(),
            reason: self.reason.trim().to_owned(),
            ..Redrive::default()
        };
        let criteria = self.selected().criteria();
        let mut progress = self.progress.clone();
        let ended =
            store.run_redrive(&redrive, &criteria, &self.reach(), limits, progress.as_mut()).await;

        let already_there = ended.as_ref().map_or(0, |ended| ended.n_already_there);
        let (done, progress) = outcome(ended.map(|ended| ended.done), Action::Redrive, progress)?;
        Ok(Redriven {
            redriven: done.n_messages,
            skipped: done.n_skipped,
            operation: done.operation,
            already_there,
            progress,
        })
    }

    pub(crate) async fn discard(
        &self,
        store: &Store,
        actor: &str,
        limits: TimeLimits,
    ) -> Result<Discarded, VerbError> {
        self.check(Action::Discard)?;
        store.check_version().await?;
        self.selection.check_now(store).await?;

        let discard = Discard {
            actor: actor.to_owned(),
            reason: self.reason.trim().to_owned(),
            ..Discard::default()
        };
        let criteria = self.selected().criteria();
        let mut progress = self.progress.clone();
        let ended =
            store.run_discard(&discard, &criteria, &self.reach(), limits, progress.as_mut()).await;

        let (done, progress) = outcome(ended, Action::Discard, progress)?;
        Ok(Discarded {
            discarded: done.n_messages,
            skipped: done.n_skipped,
            operation: done.operation,
            progress,
        })
    }

    /// The dry run of that action.
    pub(crate) async fn preview(
        &self,
        store: &Store,
        action: Action,
    ) -> Result<Preview, VerbError> {
        self.check(action)?;
        self.count(store).await
    }

    /// Counts the selected messages.
    pub async fn count(&self, store: &Store) -> Result<Preview, VerbError> {
        store.check_version().await?;
        self.selection.check_now(store).await?;
        let fixed = self.selected().fixed_at(store.now_ms().await?);
        let criteria = fixed.criteria();
        let selection = (fixed != self.selected()).then_some(fixed);

        if self.pending {
            let pending = store.preview_pending(&criteria, self.tried).await?;
            let matched = pending.iter().map(|count| count.messages).sum();
            return Ok(Preview { matched, dead_letters: Vec::new(), pending, selection });
        }
        let dead_letters = store.preview_dead(&criteria).await?;
        let matched = dead_letters.iter().map(|count| count.messages).sum();
        Ok(Preview { matched, dead_letters, pending: Vec::new(), selection })
    }

    /// The operation with the times of its dry run. Otherwise an age would move on to other
    /// messages while the operator reads the count.
    #[must_use]
    pub fn as_counted(&self, preview: &Preview) -> Self {
        let selection = preview.selection.as_ref().unwrap_or(&self.selection).clone();
        Self { selection, ..self.clone() }
    }

    fn reach(&self) -> Reach {
        let mut reach = Reach::default();
        reach.pending = self.pending;
        reach.tried = self.tried;
        reach.to.clone_from(&self.to);
        reach
    }

    /// A released request may have an empty list of ids beside `all`, and means all by that.
    fn selected(&self) -> MessageSelection {
        let mut selection = self.selection.clone();
        selection.row_ids.take_if(|ids| self.all && ids.is_empty());
        selection
    }
}

/// Returns what was done, and the progress if another step must follow. A step that runs out of
/// time has not failed.
fn outcome(
    ended: Result<Done, Interrupted>,
    action: Action,
    progress: Option<Progress>,
) -> Result<(Done, Option<Progress>), VerbError> {
    match ended {
        Ok(done) => Ok((done, None)),
        Err(Interrupted { operation, n_messages, source: outbox_store::Error::OutOfTime })
            if progress.is_some() =>
        {
            Ok((Done { operation, n_messages, n_skipped: None }, progress))
        }
        Err(Interrupted { n_messages: 0, source, .. }) => Err(VerbError::Store(source)),
        Err(interrupted) => Err(VerbError::Interrupted { action, interrupted }),
    }
}

/// An older admin function knows `row_ids` only as `ids`.
fn with_released_name<S: Serializer>(
    selection: &MessageSelection,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut fields = serde_json::json!(MessageSelection { row_ids: None, ..selection.clone() });
    if let Some(ids) = &selection.row_ids {
        fields["ids"] = ids.as_slice().into();
    }
    fields.serialize(serializer)
}
