//! What a replay selects, and its plan: the same with fixed times, so that it means the same
//! messages when it continues.

use outbox_store::statement::{Row, sql};
use outbox_store::{BEFORE_FIRST_ID, Store};
use serde::{Deserialize, Serialize};

use super::usage;
use crate::failure::VerbError;
use crate::filters::{Filters, TimeRange, wrong_new_destination};
use crate::moment::Moment;
use crate::walk::WalkFilter;

/// Which message ids a replay's copies get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[cfg_attr(feature = "args", derive(clap::ValueEnum))]
#[serde(rename_all = "snake_case")]
pub enum ReplayIds {
    /// A consumer skips the messages that its inbox has, and a FIFO target those of the last five
    /// minutes
    Same,
    /// Every consumer handles every message again
    New,
}

impl ReplayIds {
    /// What FIFO deduplication and inboxes do with such a copy.
    pub fn consequences(self) -> &'static str {
        match self {
            Self::Same => {
                "With the same ids, a consumer skips every message that its inbox still has, and a FIFO target drops those that \
                 it accepted in the last five minutes."
            }
            Self::New => {
                "With new ids, no inbox or FIFO target recognises a message, so every consumer handles each one again."
            }
        }
    }
}

/// The fields of a [`Replay`](super::Replay) that make it the same request.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS), ts(optional_fields))]
#[expect(missing_docs, reason = "Replay describes them")]
pub struct ReplaySelection {
    pub destination: Option<String>,
    pub message_type: Option<String>,
    pub message_group: Option<String>,
    pub correlation_id: Option<String>,
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub since: Option<Moment>,
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub until: Option<Moment>,
    pub archive: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub other_outboxes: bool,
    pub to: Option<String>,
    pub ids: Option<ReplayIds>,
}

impl ReplaySelection {
    pub(super) fn check(&self) -> Result<(), VerbError> {
        let filters = Filters {
            destination: self.destination.as_deref(),
            message_type: self.message_type.as_deref(),
            message_group: self.message_group.as_deref(),
            correlation_id: self.correlation_id.as_deref(),
            ..Filters::default()
        };
        if filters.is_empty() && self.since.is_none() {
            return usage(
                "select the messages by `destination`, `message_type`, `message_group`, `correlation_id` or `since`",
            );
        }
        filters.allowing_spaces().check()?;
        TimeRange::enqueued(self.since, self.until).check(None)?;
        if self.other_outboxes && self.archive.is_none() {
            return usage("only a replay from an archive can take other outboxes' messages");
        }
        self.to.as_deref().and_then(wrong_new_destination).map_or(Ok(()), usage)
    }

    /// The times in milliseconds since 1970, once they are fixed.
    pub fn times_ms(&self) -> (Option<i64>, Option<i64>) {
        (self.since.and_then(Moment::timestamp_ms), self.until.and_then(Moment::timestamp_ms))
    }
}

/// The column `plan` of `outbox.replay`. The SQL functions read `selection`, and its fields `to`
/// and `ids`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReplayPlan {
    pub(super) selection: ReplaySelection,
    pub(super) started_ms: i64,
    pub(super) after_id: i64,
    pub(super) last_id: i64,
}

impl ReplayPlan {
    /// Also returns when the table's first original was enqueued.
    pub(super) async fn of(
        mut selection: ReplaySelection,
        store: &Store,
    ) -> Result<(Self, Option<i64>), VerbError> {
        let started_ms = store.now_ms().await?;
        let since_ms = selection.since.map(|since| since.in_ms(started_ms));
        let until_ms = selection.until.map_or(started_ms, |until| until.in_ms(started_ms));
        TimeRange::enqueued(selection.since, selection.until).check(Some(started_ms))?;
        if since_ms.is_some_and(|since_ms| since_ms > until_ms) {
            return usage("the start time (`since`) is ahead of the database's clock");
        }
        selection.since = since_ms.map(Moment::At);
        selection.until = Some(Moment::At(until_ms));
        if selection.archive.is_some() {
            let plan = Self { selection, started_ms, after_id: BEFORE_FIRST_ID, last_id: i64::MAX };
            return Ok((plan, None));
        }
        let range: Row = store.guarded(sql!("replay_range.sql", since_ms)).await?;
        let (after_id, last_id) = (range.get("after_id"), range.get("last_id"));
        Ok((Self { selection, started_ms, after_id, last_id }, range.get("first_created_ms")))
    }

    /// A message that was still pending at the start is left out, because its first copy is only
    /// just going out.
    pub(super) fn sought(&self) -> WalkFilter<'_> {
        let (since_ms, until_ms) = self.selection.times_ms();
        WalkFilter {
            destination: self.selection.destination.as_deref(),
            message_type: self.selection.message_type.as_deref(),
            message_group: self.selection.message_group.as_deref(),
            correlation_id: self.selection.correlation_id.as_deref(),
            since_ms,
            until_ms,
            sent_by_ms: Some(self.started_ms),
        }
    }
}
