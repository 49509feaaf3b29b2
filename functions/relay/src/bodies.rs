//! The messages of the wake queue. Those of a single outbox name no source.
//!
//! ```text
//! {"source": "acme"}                                   from a producer
//! {"source": "acme", "delayed": {...}}                 a delayed wake of that source
//! {"source": "acme", "n_failures": 2}                  another try after a failed visit
//! {"sweep": {"sources": ["acme"], "until_ms": 1}}      a slice of the timer's sweep
//! ```
//!
//! A *wake* is an SQS message that starts the relay. A *source* is one of many outboxes that a
//! relay serves.

use std::collections::BTreeMap;

use outbox_sources::UNNAMED;
use outbox_sources::wake::source_in;
use serde::{Deserialize, Serialize};

use crate::event::{DelayedWake, OwnWake, RelayEvent, Wake};
use crate::rules::Wakes;

/// What the relay sends to itself.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Body {
    /// It is read by [`source_in`], which also knows what producers send.
    #[serde(skip_deserializing, skip_serializing_if = "String::is_empty")]
    pub(crate) source: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) delayed: Option<DelayedWake>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) n_failures: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sweep: Option<Slice>,
}

/// Sources that a sweep has not visited yet.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Slice {
    pub(crate) sources: Vec<String>,
    /// After this time the slice is dropped. Otherwise sweeps that can't keep up would fill the
    /// queue.
    pub(crate) until_ms: u64,
}

/// The messages of one invocation.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ReceivedWakes {
    pub(crate) wakes: BTreeMap<String, Wakes>,
    pub(crate) slices: Vec<Slice>,
}

impl Body {
    pub(crate) fn waking(source: &str) -> Self {
        Self { source: source.to_owned(), ..Self::default() }
    }
}

impl ReceivedWakes {
    /// Any body wakes a single outbox.
    pub(crate) fn for_single(event: &RelayEvent, now_ms: u64, served_until_ms: u64) -> Self {
        let wakes = Wakes::classify(&event.wakes, now_ms, served_until_ms);
        Self { wakes: [(UNNAMED.to_owned(), wakes)].into(), slices: Vec::new() }
    }

    pub(crate) fn for_sources(event: &RelayEvent, now_ms: u64) -> Self {
        let mut by_source: BTreeMap<String, (Vec<Wake>, u8)> = BTreeMap::new();
        let mut slices = Vec::new();
        for (&wake, text) in event.wakes.iter().zip(&event.bodies) {
            let body: Body = serde_json::from_str(text).unwrap_or_default();
            if let Some(slice) = body.sweep {
                slices.push(slice);
            } else if wake != Wake::Own(OwnWake::SelfTest {})
                && let Some(source) = source_in(text)
            {
                let (wakes, n_failures) = by_source.entry(source).or_insert((Vec::new(), u8::MAX));
                wakes.push(
                    body.delayed.map_or(wake, |delayed| Wake::Own(OwnWake::Delayed(delayed))),
                );
                *n_failures = body.n_failures.unwrap_or(0).min(*n_failures);
            }
        }
        let wakes = by_source.into_iter().map(|(source, (wakes, n_failures))| {
            (source, Wakes { n_failures, ..Wakes::classify(&wakes, now_ms, 0) })
        });
        Self { wakes: wakes.collect(), slices }
    }

    /// The sources that need a visit.
    pub(crate) fn due(&self) -> impl Iterator<Item = &str> {
        let woken = self.wakes.iter().filter(|(_, wakes)| wakes.needs_run).map(|(name, _)| name);
        woken.chain(self.slices.iter().flat_map(|slice| &slice.sources)).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn wakes_are_grouped_by_source_and_an_invalid_source_name_is_dropped() {
        let bodies = [
            json!({"source": "acme", "n_failures": 3}),
            json!({"source": "acme"}),
            json!({"source": "later", "delayed": {"due_ms": 60_000, "key": 7, "n_futile": 0}}),
            json!({"source": "failing", "n_failures": 2}),
            json!({"source": "../other"}),
            json!({"probe": {}}),
            json!({"sweep": {"sources": ["a"], "until_ms": 5}}),
            json!("wake"),
        ];
        let records =
            bodies.map(|body| json!({"eventSource": "aws:sqs", "body": body.to_string()}));
        let event = serde_json::from_value(json!({ "Records": records })).expect("any event");
        let received = ReceivedWakes::for_sources(&event, 0);
        let found = received
            .wakes
            .iter()
            .map(|(name, wakes)| (name.as_str(), wakes.needs_run, wakes.n_failures));
        let expected =
            [("acme", true, 0), ("default", true, 0), ("failing", true, 2), ("later", false, 0)];
        assert_eq!(found.collect::<Vec<_>>(), expected);
        assert_eq!(received.slices, [Slice { sources: vec!["a".to_owned()], until_ms: 5 }]);
    }
}
