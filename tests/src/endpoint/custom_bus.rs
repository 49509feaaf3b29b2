//! The wire format and validation of a Custom Event Bus's `PutEvents`.
//!
//! The rules are the constraints in the API reference of `eventsv2`, version 2025-05-15. That gives
//! no size. The limit here is the one in AWS's Kafka connector, 1 MiB of stored data, so an event
//! counts with its envelope.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Answer, Received, Request};

/// Bus and entries of a request. Events have no ids, so each gets its index.
pub(super) fn read(request: &Value) -> Option<(String, Vec<Received>)> {
    let target = request["EventBusArn"].as_str()?;
    // With this, AWS would deduplicate by content and not by id.
    if request.get("DeduplicationConfiguration").is_some() {
        return None;
    }
    let entries = request["Entries"].as_array()?.iter().enumerate().map(|(index, entry)| {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        Received {
            target: target.to_owned(),
            id: index.to_string(),
            body: text(&entry["Detail"]).unwrap_or_default(),
            source: text(&entry["Source"]).unwrap_or_default(),
            detail_type: text(&entry["DetailType"]).unwrap_or_default(),
            time: entry["Time"].as_f64().map(|seconds| seconds.to_string()),
            group_id: text(&entry["SystemMetadata"]["EventGroupId"]),
            deduplication_id: text(&entry["SystemMetadata"]["DeduplicationId"]),
            ..Received::default()
        }
    });
    Some((target.to_owned(), entries.collect()))
}

/// The error that AWS would return, if any. One invalid entry fails the whole request, which is the
/// harder case for the relay.
pub(super) fn refusal(request: &Request, limit: usize) -> Option<Answer> {
    let entries = &request.entries;
    let stored_bytes = || entries.iter().map(|it| stored(it, &request.region).len()).sum::<usize>();
    let member = match () {
        () if !is_arn_in(&request.region, &request.target) => "eventBusArn",
        () if !(1..=100).contains(&entries.len()) || stored_bytes() > limit => "entries",
        () => entries.iter().find_map(invalid_member)?,
    };
    let text = format!("Value at '{member}' failed to satisfy constraint");
    Some(Answer::error(400, "InvalidInputException", &text))
}

fn is_arn_in(region: &str, arn: &str) -> bool {
    let parts: Vec<_> = arn.split([':', '/']).collect();
    let ["arn", _, "events", of_bus, account, "event-busv2", name, id] = parts[..] else {
        return false;
    };
    let is = |text: &str, length, allowed: fn(char) -> bool| {
        text.len() == length && text.chars().all(allowed)
    };
    of_bus == region
        && is(account, 12, |c| c.is_ascii_digit())
        && (1..=256).contains(&name.len())
        && is(id, 25, |c| c.is_ascii_lowercase() || c.is_ascii_digit())
}

fn invalid_member(entry: &Received) -> Option<&'static str> {
    let fits = |text: &str, most: usize| (1..=most).contains(&text.chars().count());
    let is_id = |id: &Option<String>| id.as_deref().is_none_or(|id| fits(id, 128));
    match () {
        () if !fits(&entry.source, 256) || entry.source.starts_with("aws.") => Some("source"),
        () if !fits(&entry.detail_type, 128) => Some("detailType"),
        () if entry.body.parse::<Value>().is_err() => Some("detail"),
        () if !is_id(&entry.group_id) => Some("eventGroupId"),
        () if !is_id(&entry.deduplication_id) => Some("deduplicationId"),
        () => None,
    }
}

/// The event as the bus stores it, and as a subscriber delivers it by default. Its time is always
/// the same.
pub(super) fn stored(entry: &Received, region: &str) -> String {
    let envelope = json!({
        "version": "0", "id": entry.broker_message_id, "detail-type": entry.detail_type,
        "source": entry.source, "account": super::ACCOUNT, "time": "2026-01-01T00:00:00.000Z",
        "region": region, "resources": [],
    });
    let envelope = envelope.to_string();
    format!(r#"{},"detail":{}}}"#, &envelope[..envelope.len() - 1], entry.body)
}

/// The response for `entries`. Those listed in `codes` fail.
pub(super) fn answer(entries: &[Received], codes: &BTreeMap<String, String>) -> Value {
    let results = entries.iter().map(|entry| match codes.get(&entry.id) {
        None => {
            let code = if entry.is_deduplicated { "DEDUPLICATED" } else { "PUBLISHED" };
            json!({ "EventId": entry.broker_message_id, "SuccessCode": code })
        }
        Some(code) => json!({ "ErrorCode": code, "ErrorMessage": code }),
    });
    json!({ "FailedEntryCount": codes.len(), "Entries": results.collect::<Vec<_>>() })
}

/// The error response for a whole request.
pub(super) fn error(code: &str, text: &str) -> Value {
    json!({ "__type": format!("com.amazonaws.eventbridgev2#{code}"), "Message": text })
}
