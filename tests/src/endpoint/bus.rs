//! The wire format and validation of a Classic bus's `PutEvents`. Events have no ids, so each gets
//! its index.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Answer, Received, Request};

/// Bus and entries of a request.
pub(super) fn read(body: &[u8]) -> Option<(String, Vec<Received>)> {
    let request: Value = serde_json::from_slice(body).ok()?;
    let entries = request["Entries"].as_array()?.iter().enumerate().map(|(index, entry)| {
        let text = |name: &str| entry[name].as_str().map(str::to_owned);
        Received {
            target: text("EventBusName").unwrap_or_default(),
            id: index.to_string(),
            body: text("Detail").unwrap_or_default(),
            source: text("Source").unwrap_or_default(),
            detail_type: text("DetailType").unwrap_or_default(),
            time: entry["Time"].as_f64().map(|seconds| seconds.to_string()),
            trace_header: text("TraceHeader"),
            ..Received::default()
        }
    });
    let entries: Vec<_> = entries.collect();
    Some((entries.first().map_or_default(|entry| entry.target.clone()), entries))
}

/// The error that AWS would return for the request or for its invalid entries, if any.
pub(super) fn refusal(request: &Request, limit: usize) -> Option<Answer> {
    let entries = &request.entries;
    let has_long_type = entries.iter().any(|entry| entry.detail_type.chars().count() > 128);
    if entries.len() > 10 || request.bytes() >= limit || has_long_type {
        return Some(Answer::error(400, "ValidationException", "refused by the rules of AWS"));
    }
    let refused = entries.iter().filter_map(|entry| {
        let code = if entry.source.is_empty() || entry.detail_type.is_empty() {
            "InvalidArgument"
        } else if matches!(serde_json::from_str(&entry.body), Ok(Value::Object(_))) {
            return None;
        } else {
            "MalformedDetail"
        };
        Some((entry.id.clone(), code.to_owned()))
    });
    let refused: BTreeMap<_, _> = refused.collect();
    (!refused.is_empty()).then_some(Answer::Fail(refused))
}

/// The response for `entries`. Those listed in `codes` fail.
pub(super) fn answer(entries: &[Received], codes: &BTreeMap<String, String>) -> String {
    let results = entries.iter().map(|entry| match codes.get(&entry.id) {
        None => json!({ "EventId": entry.broker_message_id }),
        Some(code) => json!({ "ErrorCode": code, "ErrorMessage": code }),
    });
    json!({ "FailedEntryCount": codes.len(), "Entries": results.collect::<Vec<_>>() }).to_string()
}
