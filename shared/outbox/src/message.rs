//! A message: as an application enqueues it, and as a relay claims it.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::timestamp::Timestamp;

/// A message to enqueue; the fields are the named arguments of the SQL function `outbox.enqueue`.
///
/// It is also one line of `outbox enqueue --file`. Unknown fields are refused, so that a misspelt
/// `message_grup` can't silently lose the order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewMessage {
    /// Logical name of where it goes, such as `orders`; the relay's settings map it to a queue or
    /// topic.
    pub destination: String,
    /// Logical, versioned name of what happened, such as `order.placed.v1`.
    pub message_type: String,
    /// The body, which is sent byte for byte.
    pub payload: String,
    /// Ordering key: messages of one group of a destination are published in `id` order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_group: Option<String>,
    /// The id that every copy carries, unique per destination. By default, the database generates
    /// one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_id: Option<Uuid>,
    /// Further message attributes: a JSON string is sent as `String`, a JSON number as `Number`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, serde_json::Value>,
    /// Earliest time of publication, as Postgres reads a `timestamptz` (`2026-12-24T18:00:00Z`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub available_at: Option<String>,
    /// Links the message to something larger, such as a request or an order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correlation_id: Option<String>,
    /// W3C trace context of the producer, sent on as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
    /// W3C trace state of the producer: sent with `traceparent` while there is room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tracestate: Option<String>,
    /// Media type of the payload; `application/json` when left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
}

impl NewMessage {
    /// A message with the three fields that every message has.
    pub fn new(
        destination: impl Into<String>,
        message_type: impl Into<String>,
        payload: impl Into<String>,
    ) -> Self {
        Self {
            destination: destination.into(),
            message_type: message_type.into(),
            payload: payload.into(),
            ..Self::default()
        }
    }

    /// Puts the message into an ordering group.
    #[must_use]
    pub fn in_group(mut self, message_group: impl Into<String>) -> Self {
        self.message_group = Some(message_group.into());
        self
    }

    /// Sets the message id, which makes enqueueing idempotent.
    #[must_use]
    pub fn with_message_id(mut self, message_id: Uuid) -> Self {
        self.message_id = Some(message_id);
        self
    }

    /// Adds a message attribute: a string or a number. It replaces an earlier one of the same name.
    #[must_use]
    pub fn with_header(
        mut self,
        name: impl Into<String>,
        value: impl Into<serde_json::Value>,
    ) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }

    /// Holds the message until this time, by the database's clock. It also takes the times of
    /// `chrono`, `time` and `jiff`.
    ///
    /// A time before 1970 counts as 1970. Enqueueing refuses a time after the year 9999.
    #[must_use]
    pub fn with_available_at(mut self, time: impl Into<SystemTime>) -> Self {
        let micros = time.into().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        let time = Timestamp::from_unix_micros(micros.try_into().unwrap_or(i64::MAX));
        self.available_at = Some(time.rfc3339().unwrap_or_else(|| "infinity".to_owned()));
        self
    }

    /// Sets what the message belongs to, such as a request.
    #[must_use]
    pub fn with_correlation_id(mut self, correlation_id: impl Into<String>) -> Self {
        self.correlation_id = Some(correlation_id.into());
        self
    }

    /// Sets the W3C trace context.
    #[must_use]
    pub fn with_traceparent(mut self, traceparent: impl Into<String>) -> Self {
        self.traceparent = Some(traceparent.into());
        self
    }

    /// Sets the W3C trace state.
    #[must_use]
    pub fn with_tracestate(mut self, tracestate: impl Into<String>) -> Self {
        self.tracestate = Some(tracestate.into());
        self
    }

    /// Sets the payload's media type.
    #[must_use]
    pub fn with_content_type(mut self, content_type: impl Into<String>) -> Self {
        self.content_type = Some(content_type.into());
        self
    }
}

/// A claimed row of `outbox.message`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// Order of publication inside a group.
    pub id: i64,
    /// The id that consumers see. A replay's copy may have that of its original.
    pub message_id: Uuid,
    /// The row's column `message_id`, which a replay's copy never shares with its original.
    pub row_message_id: Uuid,
    /// Logical name of the destination.
    pub destination: String,
    /// Logical, versioned name of what happened.
    pub message_type: String,
    /// Ordering key; `None` is unordered.
    pub message_group: Option<String>,
    /// The body as stored.
    pub payload: String,
    /// Media type of the payload.
    pub content_type: String,
    /// The `headers` column: the text of a JSON object.
    pub headers: String,
    /// The producer's correlation id.
    pub correlation_id: Option<String>,
    /// The producer's trace context.
    pub traceparent: Option<String>,
    /// The producer's trace state.
    pub tracestate: Option<String>,
    /// When it was enqueued; set only if an envelope or a bus may need it.
    pub created_at: Option<Timestamp>,
    /// How often the message has been claimed, this claim included: 1 or more.
    pub attempts: i32,
    /// Claims in a row before this one that ended without an outcome.
    pub lost_claims: i32,
    /// Whether it has since been isolated as the suspect of a crash, and that claim was lost too.
    pub was_alone: bool,
    /// Whether an attempt has failed since it was enqueued or redriven.
    pub has_failed: bool,
}

/// Identifies one claim. Each claim has a new one, so a relay that lost its lease can't mark
/// anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ClaimToken(Uuid);

impl ClaimToken {
    /// A token made of a random number that no other claim has.
    #[must_use]
    pub fn new(fresh: Uuid) -> Self {
        Self(fresh)
    }

    /// The token as stored in `claim_token`.
    pub fn as_uuid(self) -> Uuid {
        self.0
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The default message for this crate's tests.
    pub(crate) fn message(id: i64) -> Message {
        Message {
            id,
            message_id: Uuid::from_u128(u128::try_from(id).unwrap()),
            row_message_id: Uuid::from_u128(u128::try_from(id).unwrap()),
            destination: "orders".into(),
            message_type: "order.placed.v1".into(),
            message_group: None,
            payload: r#"{"id":42}"#.into(),
            content_type: "application/json".into(),
            headers: "{}".into(),
            correlation_id: None,
            traceparent: None,
            tracestate: None,
            created_at: None,
            attempts: 1,
            lost_claims: 0,
            was_alone: false,
            has_failed: false,
        }
    }

    #[test]
    fn a_new_message_and_a_claim_token_keep_the_values_they_are_built_from() {
        let id = Uuid::from_u128(42);
        let message = NewMessage::new("d", "t", "p").in_group("g").with_message_id(id);
        let group = Some("g".to_owned());
        let message_id = Some(id);
        let destination = "d".to_owned();
        let message_type = "t".to_owned();
        let payload = "p".to_owned();
        let expected = NewMessage {
            destination,
            message_type,
            payload,
            message_group: group,
            message_id,
            ..NewMessage::default()
        };
        assert_eq!(message, expected);
        assert_eq!(ClaimToken::new(id).as_uuid(), id);
    }

    #[test]
    fn an_available_at_before_1970_counts_as_1970() {
        let time = UNIX_EPOCH - std::time::Duration::from_secs(1);
        let message = NewMessage::default().with_available_at(time);
        assert_eq!(message.available_at.unwrap(), "1970-01-01T00:00:00.000000Z");
    }

    #[test]
    fn a_misspelt_field_is_refused_by_name() {
        let line = r#"{"destination":"d","message_type":"t","payload":"p","message_grup":"g"}"#;
        let error = serde_json::from_str::<NewMessage>(line).unwrap_err().to_string();
        assert!(error.contains("message_grup"), "{error}");
    }
}
