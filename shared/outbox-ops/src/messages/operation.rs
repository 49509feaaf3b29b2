//! Redrive and discard: selected messages become pending again, go to another destination, or are
//! deleted.

mod check;

use std::num::NonZeroU32;

use outbox_store::{
    DeadCount, DeadTimes, Discard, Done, Interrupted, PendingCount, Progress, Reach, Redrive,
    Selection, Store, TimeLimits,
};
use serde::{Deserialize, Deserializer, Serialize};
use uuid::Uuid;

use crate::age::Age;
use crate::failure::VerbError;
use crate::json::is_default;
use crate::messages::action::Action;
use crate::moment::Moment;

/// The options of a redrive or a discard. A message must match every filter, and `all` is needed if
/// there is none.
#[serde_with::apply(_ => #[serde(default, skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "the fields of the released JSON")]
pub struct Operation {
    /// Ids from `outbox list`
    #[serde(deserialize_with = "not_null")]
    #[cfg_attr(feature = "args", arg(value_name = "ID", value_parser = crate::args::row_id))]
    pub ids: Option<Vec<i64>>,
    /// Only this destination
    #[cfg_attr(feature = "args", arg(long, value_name = "NAME"))]
    pub destination: Option<String>,
    /// Only messages whose last error has this code
    #[cfg_attr(feature = "args", arg(long))]
    pub code: Option<String>,
    /// Only this message group
    #[serde(alias = "group")]
    #[cfg_attr(feature = "args", arg(long = "group", value_name = "GROUP"))]
    pub message_group: Option<String>,
    /// Only messages that died before this age (2h) or time (2026-11-30T18:00:00Z)
    #[cfg_attr(feature = "args", arg(long, value_name = "TIME"))]
    pub dead_before: Option<Moment>,
    /// Only messages that died since this age or time
    #[cfg_attr(feature = "args", arg(long, value_name = "TIME"))]
    pub dead_after: Option<Moment>,
    /// Select all messages; filters still apply
    #[cfg_attr(feature = "args", arg(long))]
    pub all: bool,
    /// Select pending messages that were never attempted, instead of dead ones; needs ids or
    /// --destination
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
        self.dead_range().check_now(store).await?;
        let redrive = Redrive {
            selection: self.selection(),
            rate: self.rate.and_then(|rate| u32::try_from(rate).ok()).and_then(NonZeroU32::new),
            new_dedup_id: self.new_dedup_id,
            actor: actor.to_owned(),
            reason: self.reason.trim().to_owned(),
        };
        let mut progress = self.progress.clone();
        let ended = store.run_redrive(&redrive, &self.reach(), limits, progress.as_mut()).await;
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
        self.dead_range().check_now(store).await?;
        let discard = Discard {
            selection: self.selection(),
            actor: actor.to_owned(),
            reason: self.reason.trim().to_owned(),
        };
        let mut progress = self.progress.clone();
        let ended = store.run_discard(&discard, &self.reach(), limits, progress.as_mut()).await;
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
        self.dead_range().check_now(store).await?;
        let selection = self.selection();
        if self.pending {
            let pending = store.pending_summary(&selection, self.tried).await?;
            let matched = pending.iter().map(|count| count.messages).sum();
            return Ok(Preview { matched, dead_letters: Vec::new(), pending });
        }
        let dead_letters = store.dead_summary_within(&selection, self.dead_times()).await?;
        let matched = dead_letters.iter().map(|count| count.messages).sum();
        Ok(Preview { matched, dead_letters, pending: Vec::new() })
    }

    /// The selected ids; empty if it selects only by filter.
    pub fn ids(&self) -> &[i64] {
        self.ids.as_deref().unwrap_or_default()
    }

    fn reach(&self) -> Reach {
        let mut reach = Reach::default();
        reach.pending = self.pending;
        reach.tried = self.tried;
        reach.to.clone_from(&self.to);
        reach.dead_times = self.dead_times();
        reach
    }

    fn dead_times(&self) -> DeadTimes {
        DeadTimes {
            before_ms: self.dead_before.and_then(Moment::timestamp_ms),
            after_ms: self.dead_after.and_then(Moment::timestamp_ms),
        }
    }

    fn selection(&self) -> Selection {
        Selection {
            ids: self.ids.clone().filter(|ids| !ids.is_empty()),
            destination: self.destination.clone(),
            code: self.code.clone(),
            message_group: self.message_group.clone(),
            dead_before: self.dead_before.and_then(Moment::age).map(Age::duration),
            dead_after: self.dead_after.and_then(Moment::age).map(Age::duration),
        }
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

/// Refuses `"ids": null`. Like an empty list, it is more likely a mistake than a wish to select
/// everything.
fn not_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<i64>>, D::Error> {
    Vec::deserialize(deserializer).map(Some)
}
