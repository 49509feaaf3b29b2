//! The one selection that list, redrive, discard and replay take: its flags, its JSON and its checks.
//!
//! `selection/selection.sql` says what it matches. Each verb adds its own states and safeguards.

pub(crate) mod criteria;
pub(crate) mod cutoff;
pub(crate) mod filters;
pub(crate) mod state;
pub(crate) mod types;
pub(crate) mod walk;

use outbox_runtime::advice::Command;
use outbox_store::Store;
use serde::{Deserialize, Deserializer, Serialize};
use uuid::Uuid;

use crate::failure::VerbError;
use crate::moment::Moment;
use crate::selection::filters::{TimeRange, check_destination, check_text};
use crate::selection::state::State;

/// To select more messages, use a filter.
pub(crate) const MAX_IDS: usize = 10_000;

/// Selects messages. A message must match every filter.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS), ts(optional_fields))]
pub struct MessageSelection {
    // In a replay, `ids` is another option.
    /// Ids from `outbox list`
    #[serde(default, alias = "ids", deserialize_with = "not_null")]
    #[cfg_attr(feature = "args", arg(value_name = "ID", value_parser = crate::args::row_id))]
    pub row_ids: Option<Vec<i64>>,
    /// Only this status; pending includes due, retrying and scheduled, and sent means dispatched
    #[cfg_attr(feature = "args", arg(long, alias = "state", value_parser = crate::args::state()))]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub status: Option<State>,
    /// Only this message id
    #[cfg_attr(feature = "args", arg(long, value_name = "UUID"))]
    pub message_id: Option<Uuid>,
    /// Only this destination
    #[cfg_attr(feature = "args", arg(long, value_name = "NAME", value_hint = clap::ValueHint::Other))]
    pub destination: Option<String>,
    /// Only this message type; repeat it for several
    #[serde(default, alias = "type", skip_serializing_if = "Vec::is_empty", with = "types")]
    #[cfg_attr(feature = "args", arg(long = "type", value_name = "TYPE"))]
    #[cfg_attr(feature = "_typescript", ts(optional = nullable, type = "string | Array<string>"))]
    pub message_type: Vec<String>,
    /// Only this message group
    #[serde(alias = "group")]
    #[cfg_attr(feature = "args", arg(long = "group", value_name = "GROUP"))]
    pub message_group: Option<String>,
    /// Only this correlation id
    #[cfg_attr(feature = "args", arg(long, value_name = "ID"))]
    pub correlation_id: Option<String>,
    /// Only messages whose last error has this code
    #[cfg_attr(feature = "args", arg(long, value_hint = clap::ValueHint::Other))]
    pub code: Option<String>,
    /// Only the copies that this replay has made
    #[cfg_attr(feature = "args", arg(long = "replay", alias = "replay-id", value_name = "ID"))]
    pub replay_id: Option<i64>,
    /// Only messages enqueued since this age (2h) or time (2026-11-30T18:00:00Z)
    #[cfg_attr(feature = "args", arg(long, value_name = "TIME"))]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub since: Option<Moment>,
    /// Only messages enqueued up to this age or time; a date means the start of that day, in UTC
    #[cfg_attr(feature = "args", arg(long, value_name = "TIME"))]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub until: Option<Moment>,
    /// Only messages sent since this age or time
    #[cfg_attr(feature = "args", arg(long, value_name = "TIME"))]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub sent_since: Option<Moment>,
    /// Only messages sent up to this age or time
    #[cfg_attr(feature = "args", arg(long, value_name = "TIME"))]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub sent_until: Option<Moment>,
    /// Only messages that died since this age or time
    #[cfg_attr(feature = "args", arg(long, value_name = "TIME"))]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub dead_after: Option<Moment>,
    /// Only messages that died up to this age or time
    #[cfg_attr(feature = "args", arg(long, value_name = "TIME"))]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub dead_before: Option<Moment>,
}

impl MessageSelection {
    /// The selected ids; empty if it selects only by filter.
    pub fn ids(&self) -> &[i64] {
        self.row_ids.as_deref().unwrap_or_default()
    }

    /// Sorts the ids. An id that is given twice counts once.
    pub fn sort_ids(&mut self) {
        if let Some(ids) = &mut self.row_ids {
            ids.sort_unstable();
            ids.dedup();
        }
    }

    /// A note if a range ends at a midnight.
    pub fn day_left_out(&self) -> Option<String> {
        self.ranges().iter().find_map(|range| range.end.1?.day_left_out())
    }

    /// Refuses a selection that no message in that state can match. `None` stands for any state.
    pub(crate) fn check(&self, state: Option<State>) -> Result<(), VerbError> {
        self.check_texts()?;
        self.check_times(None)?;
        let problem = self.wrong_ids().or_else(|| self.wrong_state(state));
        problem.map_or(Ok(()), |problem| Err(VerbError::Usage(problem)))
    }

    pub(crate) fn check_texts(&self) -> Result<(), VerbError> {
        check_destination(self.destination.as_deref())?;
        for name in &self.message_type {
            check_text("message_type", Some(name), "order.placed.v1")?;
        }
        check_text("message_group", self.message_group.as_deref(), "customer-7")?;
        check_text("correlation_id", self.correlation_id.as_deref(), "order-42")?;
        check_text("code", self.code.as_deref(), "too_large")
    }

    pub(crate) fn check_times(&self, now_ms: Option<i64>) -> Result<(), VerbError> {
        self.ranges().iter().try_for_each(|range| range.check(now_ms))
    }

    /// The checks that need the database's clock.
    pub(crate) async fn check_now(&self, store: &Store) -> Result<(), VerbError> {
        for range in self.ranges() {
            range.check_now(store).await?;
        }
        Ok(())
    }

    /// Its status, or the one that its times imply. Only a sent message has a time of sending, and
    /// only a dead one a time of death.
    pub(crate) fn implied_state(&self) -> Option<State> {
        self.status.or(self.ranges_that_imply_a_state().next().map(|(_, state)| state))
    }

    /// Turns its ages into times, so that it still means the same messages later.
    pub(crate) fn fixed_at(&self, now_ms: i64) -> Self {
        let fixed = |time: Option<Moment>| time.map(|time| Moment::At(time.in_ms(now_ms)));
        Self {
            since: fixed(self.since),
            until: fixed(self.until),
            sent_since: fixed(self.sent_since),
            sent_until: fixed(self.sent_until),
            dead_after: fixed(self.dead_after),
            dead_before: fixed(self.dead_before),
            ..self.clone()
        }
    }

    /// Each filter with its label, for a replay's summary.
    pub fn in_words(&self) -> Vec<(&'static str, Option<String>)> {
        let rows = self.row_ids.as_ref().map(|ids| match ids.len() {
            ..=5 => ids.iter().map(i64::to_string).collect::<Vec<_>>().join(" "),
            n_ids => format!("{} and {} more", ids[0], n_ids - 1),
        });
        vec![
            ("message", rows),
            ("message id", self.message_id.map(|id| id.to_string())),
            ("destination", self.destination.clone()),
            ("type", (!self.message_type.is_empty()).then(|| self.message_type.join(" or "))),
            ("group", self.message_group.clone()),
            ("correlation id", self.correlation_id.clone()),
            ("code", self.code.clone()),
            ("sent since", self.sent_since.map(String::from)),
            ("sent until", self.sent_until.map(String::from)),
            ("enqueued since", self.since.map(String::from)),
            ("enqueued until", self.until.map(String::from)),
        ]
    }

    fn ranges(&self) -> [TimeRange; 3] {
        [
            TimeRange { start: ("since", self.since), end: ("until", self.until) },
            TimeRange {
                start: ("sent_since", self.sent_since),
                end: ("sent_until", self.sent_until),
            },
            TimeRange {
                start: ("dead_after", self.dead_after),
                end: ("dead_before", self.dead_before),
            },
        ]
    }

    fn ranges_that_imply_a_state(&self) -> impl Iterator<Item = (TimeRange, State)> {
        let [_, sent, died] = self.ranges();
        let both = [(sent, State::Dispatched), (died, State::Dead)];
        both.into_iter().filter(|(range, _)| range.start.1.or(range.end.1).is_some())
    }

    fn wrong_state(&self, state: Option<State>) -> Option<String> {
        let state = state.or(self.implied_state())?;
        let (range, needed) =
            self.ranges_that_imply_a_state().find(|(_, needed)| *needed != state)?;
        Some(format!(
            "`{}` and `{}` apply only to {} messages, and this selects {} ones. For the time of \
             enqueue, use `since` and `until`",
            range.start.0,
            range.end.0,
            needed.as_str(),
            state.as_str()
        ))
    }

    fn wrong_ids(&self) -> Option<String> {
        let ids = self.row_ids.as_ref()?;
        if ids.is_empty() {
            let advice = "name at least one, for example [7], or leave ids out to select by filter";
            return Some(format!("ids is empty: {advice}"));
        }
        if let Some(id) = ids.iter().find(|&&id| id < 1) {
            return Some(format!(
                "the id {id} is not allowed; allowed: whole numbers from 1, as `{}` shows them, \
                 for example 7",
                Command::new("list")
            ));
        }
        (ids.len() > MAX_IDS).then(|| {
            format!("{} ids are too many: give {MAX_IDS} at most, or select by filter", ids.len())
        })
    }
}

/// Refuses `"ids": null`. Like an empty list, it is more likely a mistake than a wish to select
/// everything.
fn not_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<i64>>, D::Error> {
    Vec::deserialize(deserializer).map(Some)
}
