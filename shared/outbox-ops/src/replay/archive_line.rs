//! A line of the archive, and whether a replay or an erasure selects it.

use std::time::UNIX_EPOCH;

use outbox_store::PROBE_DESTINATION;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::moment::{Moment, read_time};
use crate::replay::step::ArchivedLine;
use crate::selection::MessageSelection;

/// A line of the archive. A field that later releases added is optional.
#[derive(Deserialize)]
#[expect(missing_docs, reason = "the columns of outbox.message, where each has its comment")]
pub struct ArchiveLine<'a> {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub message_group: Option<String>,
    pub correlation_id: Option<String>,
    pub created_at: String,
    pub dispatched_at: Option<String>,
    message_type: String,
    content_type: String,
    traceparent: Option<String>,
    tracestate: Option<String>,
    #[serde(borrow)]
    headers: &'a RawValue,
    /// Still JSON, because most lines are not selected.
    #[serde(borrow)]
    payload: &'a RawValue,
    pub(crate) replay_id: Option<i64>,
    enqueued_as: Option<i64>,
}

impl ArchiveLine<'_> {
    /// Whether a replay takes it, as in `walk.sql`. A replay's copy is no original. An empty
    /// payload was erased, and archived by the purge of an older release.
    pub fn is_selected(&self, selection: &MessageSelection) -> bool {
        self.replay_id.is_none()
            && self.destination != PROBE_DESTINATION
            && self.payload.get() != r#""""#
            && self.matches(selection)
    }

    /// As in `selection.sql`.
    pub(crate) fn matches(&self, selection: &MessageSelection) -> bool {
        // Without `..`, so that the compiler reports a filter that would be ignored.
        let MessageSelection {
            row_ids,
            message_id,
            destination,
            message_type,
            message_group,
            correlation_id,
            since,
            until,
            sent_since,
            sent_until,
            status: None,
            code: None,
            replay_id: None,
            dead_after: None,
            dead_before: None,
        } = selection
        else {
            return false;
        };

        row_ids.as_ref().is_none_or(|sorted| {
            let is_named = |id| sorted.binary_search(&id).is_ok();
            is_named(self.id) || self.enqueued_as.is_some_and(is_named)
        }) && message_id.is_none_or(|id| id == self.message_id)
            && destination.as_ref().is_none_or(|wanted| *wanted == self.destination)
            && (message_type.is_empty() || message_type.contains(&self.message_type))
            && (message_group.is_none() || *message_group == self.message_group)
            && (correlation_id.is_none() || *correlation_id == self.correlation_id)
            && is_between(&self.created_at, *since, *until)
            && is_between(
                self.dispatched_at.as_deref().unwrap_or_default(),
                *sent_since,
                *sent_until,
            )
    }

    /// What a replay's filters compare, for `possible_copies.sql`.
    pub fn summary(&self) -> Value {
        json!({
            "id": self.id,
            "enqueued_as": self.enqueued_as,
            "message_id": self.message_id,
            "replay_id": self.replay_id,
            "destination": self.destination,
            "message_type": self.message_type,
            "message_group": self.message_group,
            "correlation_id": self.correlation_id,
            "created_at": self.created_at,
            "dispatched_at": self.dispatched_at,
        })
    }

    /// The line as a replay sends it to the database, or `None` if its payload is no text.
    pub fn into_owned(self) -> Option<ArchivedLine> {
        Some(ArchivedLine {
            id: self.id,
            message_id: self.message_id,
            created_at: self.created_at,
            destination: self.destination,
            message_group: self.message_group,
            message_type: self.message_type,
            content_type: self.content_type,
            correlation_id: self.correlation_id,
            traceparent: self.traceparent,
            tracestate: self.tracestate,
            headers: self.headers.get().to_owned(),
            payload: serde_json::from_str(self.payload.get()).ok()?,
        })
    }
}

/// A plan's times are fixed, so neither end is an age.
fn is_between(time: &str, start: Option<Moment>, end: Option<Moment>) -> bool {
    let ms = || {
        let since_1970 = read_time(time).and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        since_1970.and_then(|it| i64::try_from(it.as_millis()).ok()).unwrap_or(0)
    };
    start.is_none_or(|start| matches!(start, Moment::At(first) if ms() >= first))
        && end.is_none_or(|end| matches!(end, Moment::At(last) if ms() <= last))
}
