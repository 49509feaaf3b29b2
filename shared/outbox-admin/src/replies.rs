//! The released replies, frozen so that those of `outbox-ops` can grow.

use outbox_ops::{Explanation, Moment, PastAction as Deed};
use outbox_store::{DeadCount, Listed, ListedMessage, Message};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use uuid::Uuid;

use crate::convert::{FixedText, convert, fixed_text};

/// What a pause did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paused {
    /// False if it was already paused.
    pub paused: bool,
    /// A warning, for example that no message has that destination.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// What a resume did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resumed {
    /// False if it was neither paused nor held, and its breaker was closed.
    pub resumed: bool,
    /// A warning, for example that another pause still applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// What a redrive did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redriven {
    /// Messages that are pending again, or wait for another destination now.
    pub redriven: u64,
    /// Messages that match but were left alone: locked, already attempted, or behind such a message
    /// in their group. `None` if they could not be counted.
    pub skipped: Option<u64>,
    /// Its name in the `selection` of `outbox.audit`.
    pub operation: Uuid,
}

/// What a discard did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Discarded {
    /// Messages that are gone.
    pub discarded: u64,
    /// Messages that match but were locked, and so still exist. `None` if they could not be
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

/// The reply to `show`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Shown {
    /// The messages; none if they are not in the outbox.
    pub messages: Vec<ShownMessage>,
    /// What operators did to it, newest first. Only the latest rows of `outbox.audit` are searched.
    pub audit: Vec<Deed>,
    /// What to do if there is no message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
}

/// A message. Times are in UTC, by the database's clock.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the columns of outbox.message, where each has its comment")]
pub struct ShownMessage {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub message_type: String,
    pub message_group: Option<String>,
    /// `pending`, `claimed`, `dispatched` or `dead`.
    pub status: String,
    /// What it waits for, a sentence each; nothing if it is finished.
    pub waits_for: Vec<String>,
    /// Commands that may help.
    pub next: Vec<String>,
    pub attempts: i32,
    pub lost_claims: i32,
    pub created_at: String,
    /// How long ago that was, in seconds.
    pub age_seconds: i64,
    pub available_at: Option<String>,
    pub claimed_by: Option<String>,
    pub locked_until: Option<String>,
    pub first_failed_at: Option<String>,
    pub last_error: Option<LastError>,
    pub dispatched_at: Option<String>,
    pub broker_message_id: Option<String>,
    pub dead_at: Option<String>,
    pub dead_reason: Option<String>,
    pub holds_group: bool,
    pub correlation_id: Option<String>,
    pub traceparent: Option<String>,
    pub tracestate: Option<String>,
    pub content_type: String,
    pub header_names: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headers: Option<Box<RawValue>>,
    pub payload_bytes: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
}

/// The latest failure, and what it means.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastError {
    /// Its code, as in `docs/reference/codes.md`.
    pub code: Option<String>,
    /// Its text.
    pub text: Option<String>,
    /// What the code means.
    #[serde(deserialize_with = "fixed_text")]
    pub meaning: FixedText,
    /// What to do.
    #[serde(deserialize_with = "fixed_text")]
    pub advice: FixedText,
}

impl From<Message> for ShownMessage {
    fn from(of: Message) -> Self {
        let Explanation { waits_for, next, last_error, .. } = Explanation::of(&of, None);
        Self {
            id: of.id,
            message_id: of.message_id,
            destination: of.destination,
            message_type: of.message_type,
            message_group: of.message_group,
            status: of.status,
            waits_for,
            next,
            attempts: of.attempts,
            lost_claims: of.lost_claims,
            created_at: time(of.created_ms),
            age_seconds: of.now_ms.saturating_sub(of.created_ms) / 1_000,
            available_at: of.available_ms.map(time),
            claimed_by: of.claimed_by,
            locked_until: of.locked_until_ms.map(time),
            first_failed_at: of.first_failed_ms.map(time),
            last_error: convert(&last_error),
            dispatched_at: of.dispatched_ms.map(time),
            broker_message_id: of.broker_message_id,
            dead_at: of.dead_ms.map(time),
            dead_reason: of.dead_reason,
            holds_group: of.holds_group,
            correlation_id: of.correlation_id,
            traceparent: of.traceparent,
            tracestate: of.tracestate,
            content_type: of.content_type,
            header_names: of.header_names,
            headers: of.headers.map(|json| RawValue::from_string(json).unwrap_or_default()),
            payload_bytes: of.payload_bytes,
            payload: of.payload,
        }
    }
}

/// A page of messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The messages, in order.
    pub messages: Vec<Item>,
    /// The id after which the next page begins, if there may be one.
    pub next: Option<i64>,
    /// Whether the search ran out of time before the page was full. Continue at `next`.
    pub ended_early: bool,
}

/// A listed message, without payload and headers. Times are in UTC, by the database's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the columns of outbox.message_status, where each has its comment")]
pub struct Item {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub message_type: String,
    pub message_group: Option<String>,
    pub status: String,
    pub attempts: i32,
    pub created_at: String,
    /// How long ago that was, in seconds.
    pub age_seconds: i64,
    pub available_at: Option<String>,
    pub dispatched_at: Option<String>,
    pub dead_at: Option<String>,
    pub dead_reason: Option<String>,
    pub last_error_code: Option<String>,
    pub correlation_id: Option<String>,
}

impl From<Listed> for Page {
    fn from(listed: Listed) -> Self {
        let messages = listed.messages.into_iter().map(Item::from).collect();
        Self { messages, next: listed.next, ended_early: listed.ended_early }
    }
}

impl From<ListedMessage> for Item {
    fn from(of: ListedMessage) -> Self {
        Self {
            id: of.id,
            message_id: of.message_id,
            destination: of.destination,
            message_type: of.message_type,
            message_group: of.message_group,
            status: of.status,
            attempts: of.attempts,
            created_at: time(of.created_ms),
            age_seconds: of.now_ms.saturating_sub(of.created_ms) / 1_000,
            available_at: of.available_ms.map(time),
            dispatched_at: of.dispatched_ms.map(time),
            dead_at: of.dead_ms.map(time),
            dead_reason: of.dead_reason,
            last_error_code: of.last_error_code,
            correlation_id: of.correlation_id,
        }
    }
}

fn time(ms: i64) -> String {
    Moment::At(ms).to_string()
}
