//! Parsing the functions' events and the lines of `outbox enqueue`. Deserializing an event never
//! fails, so users get our error message and not the Lambda runtime's.

#[path = "../../../functions/relay/src/event.rs"]
#[allow(dead_code, unreachable_pub, reason = "a file of the relay function")]
mod event;
#[path = "../../../functions/purge/src/event.rs"]
#[allow(dead_code, unreachable_pub, reason = "a file of the purge function")]
mod purge_event;

use outbox::NewMessage;
use outbox_fuzz::Dice;
use outbox_ops::{Action, Event, Request, VerbError};
use outbox_runtime::AnyEvent;
use serde::Deserialize;
use serde_json::{Deserializer, Value};

const COMMANDS: [&str; 15] = [
    r#"{"command": "redrive", "ids": [7], "pending": true, "tried": true, "to": "orders", "reason": "r"}"#,
    r#"{"command": "status"}"#,
    r#"{"command": "status", "oldest_due_limit": "10m", "operator": "ada"}"#,
    r#"{"command": "doctor", "as": "relay"}"#,
    r#"{"command": "list", "status": "dead", "destination": "orders", "limit": 20, "since": "2026-11-30T18:00:00Z"}"#,
    r#"{"command": "list", "correlation_id": "order-42", "since": "1day 12h", "before_id": 7}"#,
    r#"{"command": "show", "id": 7, "payload": true, "headers": true}"#,
    r#"{"command": "redrive", "ids": [7, 8], "reason": "queue repaired", "rate": 50, "new_dedup_id": true}"#,
    r#"{"command": "redrive", "destination": "orders", "all": true, "reason": "r", "dead_before": "2h"}"#,
    r#"{"command": "redrive", "group": "customer-7", "dead_before": "1h", "dead_after": "3h", "reason": "r"}"#,
    r#"{"command": "discard", "destination": "orders", "code": "too_large", "dry_run": true}"#,
    r#"{"command": "pause", "destination": "orders", "reason": "consumer is being repaired"}"#,
    r#"{"command": "resume", "destination": "orders", "message_group": "customer-7", "reason": "void"}"#,
    r#"{"command": "tail"}"#,
    "[]",
];

const EVENTS: [&str; 8] = [
    r#"{"outbox":{"helper":true}}"#,
    r#"{"outbox":{"helper":false}}"#,
    r#"{"outbox":{"helper":{}},"more":1}"#,
    r#"{"version":"0","detail-type":"Scheduled Event","detail":{}}"#,
    r#"{"helper":true}"#,
    "null",
    "",
    "\"x\"",
];

const LINES: [&str; 3] = [
    r#"{"destination": "orders", "message_type": "order.placed.v1", "payload": "{\"id\":42}"}"#,
    r#"{"destination":"d","message_type":"t","payload":"p","headers":{"a":"b","n":1.10},"message_group":"g"}"#,
    r#"{"destination":"d","message_type":"t","payload":"p","message_id":"6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d",
        "available_at":"2026-12-24T18:00:00Z","correlation_id":"c","traceparent":"00-a-b-01","tracestate":"x=1"}"#,
];

/// Deserializes an event as the Lambda runtime does.
fn read<'de, T: Deserialize<'de>>(event: &'de [u8]) -> T {
    T::deserialize(&mut Deserializer::from_slice(event)).expect("reading never fails")
}

/// An event with the `helper` flag must be read as the start of an extra relay.
#[test]
fn any_bytes_parse_as_a_function_event() {
    bolero::check!().for_each(|bytes: &[u8]| {
        let event = Dice::new(bytes).mutated(&EVENTS);
        let _: AnyEvent = read(&event);
        let _: purge_event::PurgeEvent = read(&event);
        let event::RelayEvent { is_extra_relay, .. } = read(&event);
        let helper = serde_json::from_slice::<Value>(&event).ok();
        let helper = helper.and_then(|event| event.pointer("/outbox/helper").cloned());
        // Check one direction only: the runtime ignores trailing bytes, so it may find a flag in
        // text that isn't valid JSON.
        assert!(is_extra_relay || helper.is_none_or(|helper| helper == Value::Bool(false)));
    });
}

#[test]
fn any_admin_event_parses_as_a_command_or_gives_a_usage_hint() {
    bolero::check!().for_each(|bytes: &[u8]| {
        let event = Dice::new(bytes).mutated(&COMMANDS);
        let Event { request, operator, .. } = read(&event);
        assert!(operator.is_none_or(|name| (1..=128).contains(&name.chars().count())));
        match request {
            Ok(request) => assert_round_trips(&request),
            Err(error) => {
                let text = error.to_string();
                let says_how = ["for example ", "command line", "allowed: {"];
                assert!(says_how.iter().any(|hint| text.contains(hint)), "{text}");
                assert!(matches!(error, VerbError::Usage(_) | VerbError::Unreadable(_)));
            }
        }
    });
}

fn assert_round_trips(request: &Request) {
    let json = serde_json::to_value(request).unwrap();
    assert_eq!(&serde_json::from_value::<Request>(json).unwrap(), request);
    if let Request::Redrive(operation) | Request::Discard(operation) = request {
        for action in [Action::Redrive, Action::Discard] {
            let Ok(()) = operation.check(action) else { continue };
            assert!(operation.selection.ids().iter().all(|id| *id > 0));
            assert!(operation.dry_run || !operation.reason.trim().is_empty());
            assert!(operation.rate.is_none_or(|rate| (1..=10_000).contains(&rate)));
        }
    }
}

#[test]
fn any_parsable_enqueue_line_survives_a_json_round_trip() {
    bolero::check!().for_each(|bytes: &[u8]| {
        let line = Dice::new(bytes).mutated(&LINES);
        let Ok(message) = serde_json::from_slice::<NewMessage>(&line) else { return };
        // A float may come back with a different last digit.
        if message.headers.values().any(Value::is_f64) {
            return;
        }
        let json = serde_json::to_string(&message).unwrap();
        assert_eq!(serde_json::from_str::<NewMessage>(&json).unwrap(), message);
    });
}
