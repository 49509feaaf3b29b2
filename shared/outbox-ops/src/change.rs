//! Redrive and discard: selected messages become pending again, become due, go to another
//! destination, or are deleted.

pub(crate) mod action;
pub(crate) mod batches;
mod check;
pub(crate) mod count;
pub(crate) mod dead;
pub(crate) mod discard;
pub(crate) mod kind;
pub(crate) mod pending;
pub(crate) mod redrive;
pub(crate) mod run;
pub(crate) mod type_counts;

use std::num::NonZeroU32;

use outbox_store::{Store, TimeLimits};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::change::action::Action;
use crate::change::batches::{Done, Interrupted, Progress};
use crate::change::kind::{Change, ChangeRequest, Reach, Takes};
use crate::change::redrive::Rerouted;
use crate::change::run::run_change;
use crate::failure::VerbError;
use crate::json::is_default;
use crate::selection::MessageSelection;
use crate::selection::criteria::{Criteria, State};
use crate::selection::cutoff::Cutoff;

/// The options of a redrive or a discard. A message must match every filter, and `all` is needed if
/// there is none.
#[serde_with::apply(_ => #[serde(default, skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option of the command")]
pub struct Operation {
    /// Which messages.
    #[serde_with(skip_apply)]
    #[serde(flatten)]
    #[cfg_attr(feature = "args", command(flatten))]
    pub selection: MessageSelection,
    /// Select all messages; filters still apply
    #[cfg_attr(feature = "args", arg(long))]
    pub all: bool,
    /// Select pending messages that were never attempted, instead of dead ones; needs ids,
    /// --message-id, --replay or --destination
    #[cfg_attr(feature = "args", arg(long))]
    pub pending: bool,
    /// Include waiting messages that were attempted, and may already have been delivered
    #[cfg_attr(feature = "args", arg(long))]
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
    /// From the reply to its dry run. The change then takes only the messages that were counted.
    #[cfg_attr(feature = "args", arg(skip))]
    pub counted: Option<Cutoff>,
    /// Makes it do one step from there. See [`Request::step_from`](crate::Request::step_from).
    #[cfg_attr(feature = "args", arg(skip))]
    pub progress: Option<Progress>,
}

/// What a redrive did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Redriven {
    /// Messages that are pending again, are due now, or wait for another destination.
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

/// What one request has done: the whole change, or a step of it.
struct Outcome {
    done: Done,
    n_already_there: u64,
    /// Set if another step must follow.
    progress: Option<Progress>,
}

impl Operation {
    pub(crate) async fn redrive(
        &self,
        store: &Store,
        actor: &str,
        limits: TimeLimits,
    ) -> Result<Redriven, VerbError> {
        let Outcome { done, n_already_there, progress } =
            self.run(Action::Redrive, store, actor, limits).await?;
        Ok(Redriven {
            redriven: done.n_messages,
            skipped: done.n_skipped,
            operation: done.operation,
            already_there: n_already_there,
            progress,
        })
    }

    pub(crate) async fn discard(
        &self,
        store: &Store,
        actor: &str,
        limits: TimeLimits,
    ) -> Result<Discarded, VerbError> {
        let Outcome { done, progress, .. } =
            self.run(Action::Discard, store, actor, limits).await?;
        Ok(Discarded {
            discarded: done.n_messages,
            skipped: done.n_skipped,
            operation: done.operation,
            progress,
        })
    }

    async fn run(
        &self,
        action: Action,
        store: &Store,
        actor: &str,
        limits: TimeLimits,
    ) -> Result<Outcome, VerbError> {
        self.check(action)?;
        store.check_version().await?;
        self.selection.check_now(store).await?;

        let request = self.change_request(action, actor);
        let mut progress = self.progress.clone();
        match run_change(store, &request, limits, progress.as_mut()).await {
            Ok(Rerouted { done, n_already_there, .. }) => {
                Ok(Outcome { done, n_already_there, progress: None })
            }
            // A step that stops between two batches has not failed. The last one reports the totals.
            Err(Interrupted { operation, n_messages, source: outbox_store::Error::OutOfTime })
                if progress.is_some() =>
            {
                let done = Done { operation, n_messages, n_skipped: None };
                Ok(Outcome { done, n_already_there: 0, progress })
            }
            Err(Interrupted { n_messages: 0, source, .. }) => Err(VerbError::Store(source)),
            Err(interrupted) => Err(VerbError::Interrupted { action, interrupted }),
        }
    }

    fn change_request(&self, action: Action, actor: &str) -> ChangeRequest {
        ChangeRequest {
            change: self.change(action),
            criteria: Criteria { cutoff: self.counted, ..criteria(&self.selection) },
            reach: self.reach(),
            rate: self.rate.and_then(|rate| u32::try_from(rate).ok()).and_then(NonZeroU32::new),
            new_dedup_id: self.new_dedup_id,
            actor: actor.to_owned(),
            reason: self.reason.trim().to_owned(),
        }
    }

    /// What that verb does with these options, and which messages it takes.
    pub fn change(&self, action: Action) -> Change {
        match action {
            Action::Redrive => Change::for_redrive(&self.reach(), self.selection.status),
            Action::Discard => Change::Discard(Takes::from(&self.reach())),
        }
    }

    fn reach(&self) -> Reach {
        use State::{Due, Pending, Retrying, Scheduled};
        let pending = self.pending
            || matches!(self.selection.status, Some(Pending | Due | Retrying | Scheduled));
        Reach { pending, tried: self.tried, to: self.to.clone() }
    }
}

fn criteria(selection: &MessageSelection) -> Criteria {
    let mut criteria = selection.criteria();
    // These two choose the query (`Takes`), and need no filter.
    criteria.status.take_if(|status| matches!(status, State::Pending | State::Dead));
    criteria
}
