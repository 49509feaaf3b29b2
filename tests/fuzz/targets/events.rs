//! Events of the functions and lines of `outbox enqueue`: any bytes are one, or refused in words; a runtime that would answer in
//! its own words never gets to.

#[path = "../../../shared/outbox-function/src/event.rs"]
#[allow(dead_code, unreachable_pub, reason = "a file of the relay function")]
#[expect(unreachable_pub, reason = "it is public in its own crate")]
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

/// As the runtime reads it.
fn read<'de, T: Deserialize<'de>>(event: &'de [u8]) -> T {
    T::deserialize(&mut Deserializer::from_slice(event)).expect("reading never fails")
}

#[test]
fn any_event_starts_a_run_and_only_one_that_names_a_helper_a_helpers() {
    bolero::check!().for_each(|bytes: &[u8]| {
        let event = Dice::new(bytes).nearly(&EVENTS);
        let _: AnyEvent = read(&event);
        let _: purge_event::PurgeEvent = read(&event);
        let event::RelayEvent { is_extra_relay, .. } = read(&event);
        let helper = serde_json::from_slice::<Value>(&event).ok();
        let helper = helper.and_then(|event| event.pointer("/outbox/helper").cloned());
        // Behind its end the runtime may read more; then this reading sees none, and that one may.
        assert!(is_extra_relay || helper.is_none_or(|helper| helper == Value::Bool(false)));
    });
}

#[test]
fn any_event_of_the_admin_function_is_a_command_or_is_refused_in_words() {
    bolero::check!().for_each(|bytes: &[u8]| {
        let event = Dice::new(bytes).nearly(&COMMANDS);
        let Event { request, operator, .. } = read(&event);
        assert!(operator.is_none_or(|name| (1..=128).contains(&name.chars().count())));
        match request {
            Ok(request) => survives_the_way_to_json_and_back(&request),
            Err(error) => {
                let text = error.to_string();
                let says_how = ["for example ", "command line", "allowed: {"];
                assert!(says_how.iter().any(|said| text.contains(said)), "{text}");
                assert!(matches!(error, VerbError::Usage(_) | VerbError::Unreadable(_)));
            }
        }
    });
}

fn survives_the_way_to_json_and_back(request: &Request) {
    let json = serde_json::to_value(request).unwrap();
    assert_eq!(&serde_json::from_value::<Request>(json).unwrap(), request);
    if let Request::Redrive(operation) | Request::Discard(operation) = request {
        for action in [Action::Redrive, Action::Discard] {
            let Ok(()) = operation.check(action) else { continue };
            assert!(operation.ids().iter().all(|id| *id > 0));
            assert!(operation.dry_run || !operation.reason.trim().is_empty());
            assert!(operation.rate.is_none_or(|rate| (1..=10_000).contains(&rate)));
        }
    }
}

#[test]
fn any_line_of_a_file_to_enqueue_is_a_message_that_survives_the_way_to_json_and_back() {
    bolero::check!().for_each(|bytes: &[u8]| {
        let line = Dice::new(bytes).nearly(&LINES);
        let Ok(message) = serde_json::from_slice::<NewMessage>(&line) else { return };
        // A fraction may come back with another last digit.
        if message.headers.values().any(Value::is_f64) {
            return;
        }
        let json = serde_json::to_string(&message).unwrap();
        assert_eq!(serde_json::from_str::<NewMessage>(&json).unwrap(), message);
    });
}
