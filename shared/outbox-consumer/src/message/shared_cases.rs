//! Runs `clients/records.json`, as the packages for Python and TypeScript do. `clients/README.md`
//! explains its format.

use std::collections::BTreeMap;
use std::future::ready;

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::FutureExt;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Message;
use crate::bus::BusEvents;
use crate::event::{SqsEvent, SqsRecord};
use crate::pointer::Fetch;

type AttributeTexts = BTreeMap<String, String>;

/// The crate reads only what a queue or a bus gives to Lambda, so these routes don't reach it.
const OTHER_ROUTES: [&str; 2] = ["polled", "sns"];

/// [`Message`] keeps the body as it arrived, and with it the attributes that say how to read that
/// body.
const ABOUT_THE_BODY: [&str; 4] =
    ["message_id", "content_type", "content_transfer_encoding", "ExtendedPayloadSize"];

#[derive(Deserialize)]
struct CaseTable {
    message_id: String,
    routes: BTreeMap<String, Vec<String>>,
    cases: Vec<Case>,
    batches: Vec<BatchCase>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BatchCase {
    name: String,
    input: Value,
    bodies: Vec<String>,
    error: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Case {
    name: String,
    routes: String,
    body: String,
    attributes: AttributeTexts,
    binary: Vec<String>,
    record: Option<Value>,
    in_s3: Option<String>,
    read: Expected,
    unreadable: Option<String>,
    not_in_rust: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Expected {
    body: Option<String>,
    bytes: Option<Vec<u8>>,
    attributes: Option<AttributeTexts>,
    message_group: Option<String>,
}

/// The record that arrives after each step of the route has wrapped the message.
fn record(case: &Case, route: &str) -> Option<SqsRecord> {
    let (mut body, mut attributes) = (case.body.clone(), case.attributes.clone());
    for step in route.split(' ') {
        let under = |key: &str, binary_key: &str| -> Value {
            let attribute = |name, value: &String| {
                if case.binary.contains(name) {
                    json!({ "Type": "Binary", binary_key: BASE64_STANDARD.encode(value) })
                } else {
                    json!({ key: value })
                }
            };
            attributes.iter().map(|(name, value)| (name, attribute(name, value))).collect()
        };
        body = match step {
            "sqs" => json!({ "messageId": "1", "body": body, "messageAttributes": under("stringValue", "binaryValue") })
                .to_string(),
            "sns" => json!({ "Type": "Notification", "Message": body, "MessageAttributes": under("Value", "Value") })
                .to_string(),
            "bus" => {
                let metadata = json!(attributes);
                let data = if body.starts_with('{') { body } else { json!(body).to_string() };
                format!(r#"{{"detail-type":"t","detail":{{"metadata":{metadata},"data":{data}}}}}"#)
            }
            "bus_with_id" => {
                let (payload, metadata) = (body.strip_suffix('}').unwrap(), json!(attributes));
                format!(r#"{{"detail-type":"t","detail":{payload},"_outbox":{metadata}}}}}"#)
            }
            "detail" => {
                crate::raw_json::RawObject::parse(&body).unwrap().raw("detail").unwrap().to_owned()
            }
            _ => panic!("unknown step {step}"),
        };
        attributes.clear();
    }
    if route.ends_with("sqs") {
        serde_json::from_str(&body).unwrap()
    } else {
        serde_json::from_str::<BusEvents>(&body).unwrap().records.pop()
    }
}

/// The message and its payload, or the error's code.
fn read(case: &Case, record: Option<SqsRecord>) -> Result<(Message, Vec<u8>), String> {
    let record = record.ok_or("body")?;
    let mut message = Message::read(&record).map_err(super::Unreadable::code)?;
    let fetch = case.in_s3.clone().map(|body| Fetch::by(move |_| ready(Ok(body.clone()))));
    message.fetch_body(fetch.as_ref()).now_or_never().unwrap().map_err(|error| error.code)?;
    let payload = message.bytes().ok_or("body")?.into_owned();
    Ok((message, payload))
}

fn check(case: &Case, route: &str, record: Option<SqsRecord>, message_id: &str) {
    let name = format!("{} ({route})", case.name);
    let result = read(case, record);
    assert_eq!(result.as_ref().err(), case.unreadable.as_ref(), "{name}");
    let Ok((message, payload)) = result else { return };
    let Expected { body, bytes, attributes, message_group } = &case.read;
    let text = body.as_ref().unwrap_or(&case.body);
    assert_eq!(payload, bytes.as_deref().unwrap_or(text.as_bytes()), "{name}");
    assert_eq!(message.message_id.to_string(), message_id, "{name}");
    assert_eq!(&message.message_group, message_group, "{name}");
    let compared = |mut attributes: AttributeTexts| {
        attributes.retain(|name, _| !ABOUT_THE_BODY.contains(&name.as_str()));
        attributes
    };
    let expected = attributes.as_ref().unwrap_or(&case.attributes).clone();
    assert_eq!(compared(message.attributes), compared(expected), "{name}");
}

fn table() -> CaseTable {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/records.json");
    let text = std::fs::read_to_string(path).unwrap();
    let CaseTable { message_id, .. } = serde_json::from_str(&text).unwrap();
    let deep = "[".repeat(20_000) + &"]".repeat(20_000);
    let text = text.replace("$ID", &message_id).replace("$DEEP", &deep);
    serde_json::from_str(&text).unwrap()
}

#[test]
fn each_record_in_the_shared_test_cases_gives_its_expected_message_or_error() {
    let CaseTable { message_id, routes, cases, .. } = table();
    for case in cases.iter().filter(|case| case.not_in_rust.is_none()) {
        if let Some(record) = &case.record {
            check(case, "as written", SqsRecord::deserialize(record).ok(), &message_id);
            continue;
        }
        for route in routes[&case.routes].iter().filter(|it| !OTHER_ROUTES.contains(&it.as_str())) {
            check(case, route, record(case, route), &message_id);
        }
    }
}

/// Collects the bodies up to the first error.
fn read_batch(input: &Value, bodies: &mut Vec<String>) -> Result<(), &'static str> {
    let events = serde_json::from_str::<BusEvents>(&format!(" {input}\n")).map_err(|error| {
        assert!(!error.to_string().contains("s3cret"), "{error}");
        "not_events"
    })?;
    // `Inbox::consume` reports failures in a result that is meant for SQS, so it must never get
    // these.
    assert!(SqsEvent::deserialize(input).is_err());
    for record in &events.records {
        bodies.push(Message::read(record).map_err(super::Unreadable::code)?.body);
    }
    Ok(())
}

#[test]
fn each_batch_in_the_shared_test_cases_gives_its_expected_bodies_or_error() {
    for batch in table().batches {
        let mut bodies = Vec::new();
        let error = read_batch(&batch.input, &mut bodies).err();
        assert_eq!((bodies, error), (batch.bodies, batch.error.as_deref()), "{}", batch.name);
    }
}
