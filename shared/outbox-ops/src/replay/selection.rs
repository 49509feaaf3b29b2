//! What a replay selects, and its plan: the same with fixed times, so that it means the same
//! messages when it continues.

use outbox_store::Store;
use serde::{Deserialize, Serialize};

use super::usage;
use crate::failure::VerbError;
use crate::limits::BEFORE_FIRST_ID;
use crate::list::listing::{id_range, named_ids};
use crate::moment::Moment;
use crate::selection::MessageSelection;
use crate::selection::criteria::Criteria;
use crate::selection::cutoff::{Cutoff, clock_ms};
use crate::selection::filters::wrong_new_destination;
use crate::selection::state::State;
use crate::selection::walk::WalkFilter;

/// Which message ids a replay's copies get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[cfg_attr(feature = "args", derive(clap::ValueEnum))]
#[serde(rename_all = "snake_case")]
pub enum ReplayIds {
    /// A consumer skips the messages that its inbox has
    Same,
    /// Every consumer handles every message again
    New,
}

impl ReplayIds {
    /// What inboxes do with such a copy.
    pub fn consequences(self) -> &'static str {
        match self {
            Self::Same => {
                "With the same ids, a consumer skips every message that its inbox still has."
            }
            Self::New => {
                "With new ids, no inbox recognises a message, so every consumer handles each one again."
            }
        }
    }
}

/// The fields of a [`Replay`](super::Replay) that make it the same request.
///
/// An unknown field may be a later release's filter, so it is refused.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS), ts(optional_fields))]
#[expect(missing_docs, reason = "Replay describes them")]
#[serde(deny_unknown_fields)]
pub struct ReplaySelection {
    #[serde(flatten)]
    pub messages: MessageSelection,
    pub archive: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub other_outboxes: bool,
    pub to: Option<String>,
    pub ids: Option<ReplayIds>,
}

impl ReplaySelection {
    pub(super) fn check(&self) -> Result<(), VerbError> {
        self.messages.check(Some(State::Dispatched))?;
        if self.messages.status.is_some() {
            return usage("a replay takes only sent messages, so `status` can't name others");
        }
        if self.messages.replay_id.is_some() {
            return usage("a replay never copies another's copies, so it takes no `replay_id`");
        }
        let without_ends =
            MessageSelection { until: None, sent_until: None, ..self.messages.clone() };
        if without_ends == MessageSelection::default() {
            return usage(
                "select the messages by id, or by a filter such as `destination`, `since` or `sent_since`",
            );
        }
        if self.messages.code.is_some() && self.archive.is_some() {
            return usage("`code` can't be combined with `archive`, which has no error codes");
        }
        if self.other_outboxes && self.archive.is_none() {
            return usage("only a replay from an archive can take other outboxes' messages");
        }
        self.to.as_deref().and_then(wrong_new_destination).map_or(Ok(()), usage)
    }

    /// No selected message was sent before this, in milliseconds since 1970. It needs fixed times.
    pub fn earliest_sent_ms(&self) -> Option<i64> {
        let starts = [self.messages.since, self.messages.sent_since];
        starts.into_iter().filter_map(|start| start?.timestamp_ms()).max()
    }

    /// The part of it that was sent in this period, unless that is surely empty. It needs fixed
    /// times, and both ends are included.
    pub(super) fn sent_between(&self, first_ms: Option<i64>, last_ms: i64) -> Option<Self> {
        let given_end = self.messages.sent_until.and_then(Moment::timestamp_ms);
        let last_ms = given_end.map_or(last_ms, |end| end.min(last_ms));
        let first_ms = first_ms.max(self.earliest_sent_ms());
        let mut part = self.clone();
        part.messages.sent_since = first_ms.map(Moment::At);
        part.messages.sent_until = Some(Moment::At(last_ms));
        (first_ms <= Some(last_ms)).then_some(part)
    }
}

/// The column `plan` of `outbox.replay`. The SQL functions read `selection`, and its fields `to`
/// and `ids`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReplayPlan {
    pub(super) selection: ReplaySelection,
    pub(super) started_ms: i64,
    pub(super) after_id: i64,
    /// Plans that 0.7.0 to 0.11.0 have saved may call it `end_id`.
    #[serde(alias = "end_id")]
    pub(super) last_id: i64,
    /// Set if it reads the table as well as the archive: the ids to search there, after the first
    /// and up to the second. The purge keeps them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) table_ids: Option<(i64, i64)>,
}

impl ReplayPlan {
    pub(super) async fn of(
        mut selection: ReplaySelection,
        with_table: bool,
        store: &Store,
    ) -> Result<Self, VerbError> {
        let started_ms = clock_ms(store).await?;
        let messages = &mut selection.messages;
        messages.check_times(Some(started_ms))?;
        let since_ms = messages.since.map(|since| since.in_ms(started_ms));
        if messages.until.is_none() && since_ms > Some(started_ms) {
            return usage("the start time (`since`) is ahead of the database's clock");
        }
        *messages = messages.fixed_at(started_ms);
        messages.until.get_or_insert(Moment::At(started_ms));

        let (mut after_id, mut last_id) = id_range(store, since_ms).await?;
        if let Some(ids) = named_ids(store, &selection.messages.clone().into()).await? {
            last_id = last_id.min(ids.iter().copied().max().unwrap_or(after_id));
            after_id = ids.iter().min().map_or(after_id, |first| first - 1);
        }
        if selection.archive.is_none() {
            return Ok(Self { selection, started_ms, after_id, last_id, table_ids: None });
        }
        // The archive may have lower and higher ids than the table.
        let table_ids = with_table.then_some((after_id, last_id));
        Ok(Self { selection, started_ms, after_id: BEFORE_FIRST_ID, last_id: i64::MAX, table_ids })
    }

    /// The ids to search in the table, after the first and up to the second. `None` if it reads
    /// only the archive.
    pub(super) fn table_range(&self) -> Option<(i64, i64)> {
        if self.selection.archive.is_none() {
            return Some((self.after_id, self.last_id));
        }
        let (after_id, last_id) = self.table_ids?;
        Some((after_id.max(self.after_id), last_id.min(self.last_id)))
    }

    /// A message that was still pending at the start is left out, because its first copy is only
    /// just going out.
    pub(super) fn sought(&self) -> WalkFilter<'_> {
        let start = Cutoff::Clock { at_us: self.started_ms.saturating_mul(1_000) };
        WalkFilter {
            criteria: Criteria::from(self.selection.messages.clone()).up_to(start),
            sent_by_ms: Some(self.started_ms),
            ..WalkFilter::default()
        }
    }
}
