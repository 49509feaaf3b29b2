//! Reads an invocation's event. Any JSON is accepted.
//!
//! Don't import from this crate here, because the fuzz target in `tests/fuzz` compiles this file
//! too.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// An invocation's event. Unknown events count as the timer's, and `outbox.helper` starts an extra
/// relay.
#[derive(Clone, Debug)]
pub(crate) struct RelayEvent {
    pub(crate) is_extra_relay: bool,
    /// `{"command": "doctor"}` asks for checks instead of a run.
    pub(crate) is_doctor: bool,
    /// The messages of an event from SQS. Any other event has none.
    pub(crate) wakes: Vec<Wake>,
    /// Their bodies, in the same order. With sources, they say more (`bodies.rs`).
    pub(crate) bodies: Vec<String>,
    /// The source that the event of a doctor or an extra relay names.
    pub(crate) source: Option<String>,
    /// The admin function that the commands in a doctor's advice go through.
    pub(crate) suggest_via: Option<String>,
    /// The highest delivery count among the messages, including this delivery.
    pub(crate) n_deliveries: u32,
}

/// A message of the wake queue. Times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wake {
    /// From a producer, with any body. An unknown time counts as the latest.
    Commit {
        sent_ms: u64,
    },
    Own(OwnWake),
}

/// The body of a wake that the relay sends to itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum OwnWake {
    /// Only tests the queue.
    #[serde(rename = "probe")]
    SelfTest {},
    Delayed(DelayedWake),
}

/// Asks for a run at `due_ms`. `Store::next_wake` explains the other fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DelayedWake {
    pub(crate) due_ms: u64,
    pub(crate) key: i64,
    pub(crate) n_futile: u8,
}

impl RelayEvent {
    /// Whether no producer asked for this run. The event is the timer's, its test of the wake
    /// queue, or the wake that it sends when the database fails.
    pub(crate) fn stems_from_timer(&self) -> bool {
        let own = [OwnWake::SelfTest {}, OwnWake::Delayed(DelayedWake::default())].map(Wake::Own);
        !self.is_extra_relay && self.wakes.iter().all(|wake| own.contains(wake))
    }
}

impl Wake {
    fn from_record(record: &Value) -> Self {
        let sent_ms = record["attributes"]["SentTimestamp"].as_str().and_then(|ms| ms.parse().ok());
        let own = serde_json::from_str(record["body"].as_str().unwrap_or_default());
        own.map_or(Self::Commit { sent_ms: sent_ms.unwrap_or(u64::MAX) }, Self::Own)
    }
}

fn n_deliveries(record: &Value) -> Option<u32> {
    record["attributes"]["ApproximateReceiveCount"].as_str()?.parse().ok()
}

impl<'de> Deserialize<'de> for RelayEvent {
    fn deserialize<D: Deserializer<'de>>(event: D) -> Result<Self, D::Error> {
        let event = Value::deserialize(event).unwrap_or_default();
        // Any value but `false` means an extra relay. That is the safe reading, because it starts
        // no others.
        let helper = event.get("outbox").and_then(|outbox| outbox.get("helper"));
        let is_extra_relay = helper.is_some_and(|helper| *helper != Value::Bool(false));
        let records = event["Records"].as_array().into_iter().flatten();
        let records = records.filter(|record| record["eventSource"] == "aws:sqs");
        let n_deliveries = records.clone().filter_map(n_deliveries).max().unwrap_or(1);
        let is_doctor = event["command"] == "doctor";
        let body = |record: &Value| record["body"].as_str().unwrap_or_default().to_owned();
        let bodies = records.clone().map(body).collect();
        let source = if is_doctor || is_extra_relay {
            event["source"].as_str().map(str::to_owned)
        } else {
            None
        };
        let wakes = records.map(Wake::from_record).collect();
        let suggest_via = event["suggest_via"].as_str().map(str::to_owned);
        Ok(Self { is_extra_relay, is_doctor, wakes, bodies, source, suggest_via, n_deliveries })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Any other JSON is accepted as an ordinary event.
    #[test]
    fn only_an_event_with_the_outbox_helper_field_runs_as_an_extra_relay() {
        let is_extra_relay = |text: &str| {
            serde_json::from_str::<RelayEvent>(text).expect("any event").is_extra_relay
        };
        for ordinary in [
            "null",
            "7",
            "[]",
            "\"helper\"",
            "{}",
            r#"{"helper":true}"#,
            r#"{"outbox":null}"#,
            r#"{"outbox":"helper"}"#,
            r#"{"outbox":{}}"#,
            r#"{"outbox":{"helper":false}}"#,
            r#"{"version":"0","detail":{}}"#,
        ] {
            assert!(!is_extra_relay(ordinary), "{ordinary}");
        }
        for helper in [
            r#"{"outbox":{"helper":true}}"#,
            r#"{"outbox":{"helper":"yes"}}"#,
            r#"{"outbox":{"helper":null}}"#,
            r#"{"outbox":{"helper":{}},"more":1}"#,
        ] {
            assert!(is_extra_relay(helper), "{helper}");
        }
    }
}
