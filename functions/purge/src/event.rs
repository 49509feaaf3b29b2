//! Reads an invocation's event.
//!
//! Don't import from this crate here, because the fuzz target in `tests/fuzz` compiles this file
//! too.

use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Any JSON is accepted, and starts a purge unless it is `{"command": "doctor"}`.
pub(crate) struct PurgeEvent {
    pub(crate) is_doctor: bool,
    /// The source that the doctor checks.
    pub(crate) source: Option<String>,
    /// The admin function that the commands in its advice go through.
    pub(crate) suggest_via: Option<String>,
}

impl<'de> Deserialize<'de> for PurgeEvent {
    fn deserialize<D: Deserializer<'de>>(event: D) -> Result<Self, D::Error> {
        let event = Value::deserialize(event).unwrap_or_default();
        let source = event["source"].as_str().map(str::to_owned);
        let suggest_via = event["suggest_via"].as_str().map(str::to_owned);
        Ok(Self { is_doctor: event["command"] == "doctor", source, suggest_via })
    }
}
