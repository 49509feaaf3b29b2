//! Redrive and discard: messages become pending again, go to another destination, or are deleted, because a person says so
//! and why.

mod check;

use std::num::NonZeroU32;

use outbox_store::{
    DeadCount, Discard, Done, Interrupted, PendingCount, Progress, Reach, Redrive, Selection,
    Store, TimeLimits,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::action::Action;
use crate::age::Age;
use crate::error::Error;

/// Which messages, how, and why: dead ones, unless a [`Reach`] says otherwise. Whatever is given must match; something must be.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// These ids only.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ids: Vec<i64>,
    /// This destination only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// Those whose last error has this code only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// This message group only, of whatever destination; in JSON also `group`, as on the command line.
    #[serde(default, alias = "group", skip_serializing_if = "Option::is_none")]
    pub message_group: Option<String>,
    /// Those that died longer ago than this only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_before: Option<Age>,
    /// Those that died no longer ago than this only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_after: Option<Age>,
    /// All that are left by the above: needed where nothing else is given, so that nobody takes everything by
    /// leaving something out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
    /// For a redrive: how many messages of each destination fall due a second; all at once if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<i64>,
    /// For a redrive: whether each message gets a fresh message id, so that a FIFO target does not take it for a copy of
    /// one from the last five minutes. Nor do consumers then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_dedup_id: bool,
    /// Only tell what is selected; nothing is changed or written down, and no reason is needed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Why; it is kept in `outbox.audit`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// What a redrive did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redriven {
    /// Messages that are pending again, or wait for another destination now.
    pub redriven: u64,
    /// Messages that match and stay as they were: somebody else held their rows, or, of pending ones, a relay has tried them or
    /// one before them in their group stays. `None` if they could not be counted.
    pub skipped: Option<u64>,
    /// Its name in the `selection` of `outbox.audit`.
    pub operation: Uuid,
}

/// What a discard did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Discarded {
    /// Messages that are gone.
    pub discarded: u64,
    /// Messages that match and are still there, because somebody else held their rows; `None` if they could not be
    /// counted.
    pub skipped: Option<u64>,
    /// Its name in the `selection` of `outbox.audit`.
    pub operation: Uuid,
}

/// What a redrive or a discard would take.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Preview {
    /// How many messages.
    pub matched: i64,
    /// The dead ones by destination and code.
    pub dead_letters: Vec<DeadCount>,
}

impl Operation {
    /// Counts what is selected; nothing is changed.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub async fn preview(&self, store: &Store) -> Result<Preview, Error> {
        Ok(self.preview_with(store, &Reach::default()).await?.0)
    }

    /// The same, for pending messages too, which it counts by destination.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub async fn preview_with(
        &self,
        store: &Store,
        reach: &Reach,
    ) -> Result<(Preview, Vec<PendingCount>), Error> {
        store.check_version().await?;
        let selection = self.selection();
        if reach.pending {
            let pending = store.pending_summary(&selection, reach.tried).await?;
            let matched = pending.iter().map(|count| count.messages).sum();
            return Ok((Preview { matched, dead_letters: Vec::new() }, pending));
        }
        let dead_letters = store.dead_summary(&selection).await?;
        let matched = dead_letters.iter().map(|count| count.messages).sum();
        Ok((Preview { matched, dead_letters }, Vec::new()))
    }

    /// Also returns how many messages the other destination already has. With `progress` it does one step, and clears
    /// `progress` if that was the last.
    pub(crate) async fn redrive(
        &self,
        store: &Store,
        reach: &Reach,
        actor: &str,
        limits: TimeLimits,
        progress: &mut Option<Progress>,
    ) -> Result<(Redriven, u64), Error> {
        store.check_version().await?;
        let redrive = Redrive {
            selection: self.selection(),
            rate: self.rate.and_then(|rate| u32::try_from(rate).ok()).and_then(NonZeroU32::new),
            new_dedup_id: self.new_dedup_id,
            actor: actor.to_owned(),
            reason: self.reason.trim().to_owned(),
        };
        let ended = match progress {
            Some(progress) => store.redrive_step(&redrive, reach, limits, progress).await,
            None => store.redrive_with(&redrive, reach, limits).await,
        };
        let n_already_there = ended.as_ref().map_or(0, |ended| ended.n_already_there);
        let Done { operation, n_messages, n_skipped } =
            done(ended.map(|ended| ended.done), Action::Redrive, progress)?;
        Ok((Redriven { redriven: n_messages, skipped: n_skipped, operation }, n_already_there))
    }

    pub(crate) async fn discard(
        &self,
        store: &Store,
        reach: &Reach,
        actor: &str,
        limits: TimeLimits,
        progress: &mut Option<Progress>,
    ) -> Result<Discarded, Error> {
        store.check_version().await?;
        let discard = Discard {
            selection: self.selection(),
            actor: actor.to_owned(),
            reason: self.reason.trim().to_owned(),
        };
        let ended = match progress {
            Some(progress) => store.discard_step(&discard, reach, limits, progress).await,
            None => store.discard_with(&discard, reach, limits).await,
        };
        let Done { operation, n_messages, n_skipped } = done(ended, Action::Discard, progress)?;
        Ok(Discarded { discarded: n_messages, skipped: n_skipped, operation })
    }

    fn selection(&self) -> Selection {
        Selection {
            ids: (!self.ids.is_empty()).then(|| self.ids.clone()),
            destination: self.destination.clone(),
            code: self.code.clone(),
            message_group: self.message_group.clone(),
            dead_before: self.dead_before.map(Age::duration),
            dead_after: self.dead_after.map(Age::duration),
        }
    }
}

/// A step that runs out of time has not failed. An operation that changed nothing fails with the plain error.
fn done(
    ended: Result<Done, Interrupted>,
    action: Action,
    progress: &mut Option<Progress>,
) -> Result<Done, Error> {
    match ended {
        Ok(done) => {
            *progress = None;
            Ok(done)
        }
        Err(Interrupted { operation, n_messages, source: outbox_store::Error::OutOfTime })
            if progress.is_some() =>
        {
            Ok(Done { operation, n_messages, n_skipped: None })
        }
        Err(Interrupted { n_messages: 0, source, .. }) => Err(Error::Store(source)),
        Err(interrupted) => Err(Error::Interrupted { action, interrupted }),
    }
}
