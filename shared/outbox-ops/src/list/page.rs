//! The reply to `list` and `search`.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::list::clues::Clue;
use crate::list::excerpt::Excerpt;
use crate::moment::{age_seconds, optional_time, time};
use crate::selection::MessageSelection;

/// A page of messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Page {
    /// The messages, in order.
    pub messages: Vec<Item>,
    /// The id after which the next page begins, if there may be one.
    pub next: Option<i64>,
    /// Whether the search ran out of time before the page was full. Continue at `next`.
    pub ended_early: bool,
    /// Set if it ended before the selected times. Continuing after this id reaches them at once,
    /// but leaves the ids from `next` to here unread, and some of those may match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub skip_to: Option<i64>,
    /// For a search whose selection has ages: the same with the times that were searched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub selection: Option<MessageSelection>,
    /// Says that the range begins before the table does, and names the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub purged: Option<String>,
    /// For a search by one id or message id: who discarded a message that had it, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub discarded: Option<String>,
    /// What else is known about the message id, group or correlation id that was searched for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clues: Vec<Clue>,
}

impl Page {
    pub(crate) fn ids(&self) -> Vec<i64> {
        self.messages.iter().map(|item| item.id).collect()
    }
}

/// A listed message. Times are in UTC, by the database's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[expect(missing_docs, reason = "the columns of outbox.message_status, where each has its comment")]
pub struct Item {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub message_type: String,
    pub message_group: Option<String>,
    pub status: String,
    pub attempts: i32,
    #[derive_args(column = "created_ms", map = time)]
    pub created_at: String,
    /// How long ago that was, in seconds.
    #[derive_args(with = age_seconds)]
    pub age_seconds: i64,
    #[derive_args(column = "available_ms", map = optional_time)]
    pub available_at: Option<String>,
    #[derive_args(column = "dispatched_ms", map = optional_time)]
    pub dispatched_at: Option<String>,
    #[derive_args(column = "dead_ms", map = optional_time)]
    pub dead_at: Option<String>,
    pub dead_reason: Option<String>,
    pub last_error_code: Option<String>,
    pub correlation_id: Option<String>,
    /// For a pending message: `due`, `retrying` or `scheduled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_status: Option<String>,
    /// For a pending message: the seconds until it is due, which are negative once it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[derive_args(with = due_in_seconds)]
    pub due_in_seconds: Option<i64>,
    /// The replay that made this copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay_id: Option<i64>,
    /// Only on request, and as far as the time sufficed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[derive_args(with = fetched_later)]
    pub excerpt: Option<Excerpt>,
}

fn due_in_seconds(row: &Row) -> Option<i64> {
    row.get::<_, Option<&str>>("pending_status")?;
    let created_ms: i64 = row.get("created_ms");
    let due_ms = row.get::<_, Option<i64>>("available_ms").unwrap_or(created_ms).max(created_ms);
    Some(due_ms.saturating_sub(row.get("now_ms")) / 1_000)
}

fn fetched_later(_: &Row) -> Option<Excerpt> {
    None
}
