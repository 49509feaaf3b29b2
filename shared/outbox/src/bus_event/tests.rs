//! Tests the events for an event bus. A *defect* is a reason why a message can never be sent.

use serde_json::{Value, json};

use super::*;
use crate::message::tests::message;
use crate::{Destinations, Entry, Target};

const BUS: &str = "arn:aws:events:eu-west-1:123456789012:event-bus/shop.fifo";
const CUSTOM_BUS: &str =
    "arn:aws:events:eu-west-1:123456789012:event-busv2/shop/0123456789abcdefghijklmno";

fn read(name: &str, target: &str, mut options: Value) -> Result<Destination, String> {
    options["target"] = target.into();
    let all = Destinations::from_json(&json!({ name: options }).to_string());
    all.map(|all| Destination::clone(all.get(name).unwrap())).map_err(|error| error.to_string())
}

fn prepare(message: Message) -> Result<Entry, Defect> {
    Entry::prepare(message, &read("orders", BUS, json!({})).unwrap(), None).map_err(|it| it.defect)
}

#[test]
fn source_and_detail_type_default_to_destination_and_message_type() {
    for (options, expected) in [
        (json!({}), ("orders", "order.placed.v1")),
        (json!({"source": "shop"}), ("shop", "order.placed.v1")),
        (json!({"detail_type": "An Order Changed"}), ("orders", "An Order Changed")),
        (json!({"source": "a:b/c", "detail_type": " é "}), ("a:b/c", " é ")),
    ] {
        let destination = read("orders", BUS, options).unwrap();
        let Target::ClassicBus(bus) = &destination.target else { panic!("{destination:?}") };
        assert_eq!((&*bus.arn, &*bus.region), (BUS, "eu-west-1"));
        assert_eq!((bus.source(&destination), bus.detail_type(&message(1))), expected);
    }
}

#[test]
fn only_a_valid_event_bus_arn_parses_as_a_bus() {
    for other in ["arn:aws:sns:eu-west-1:1:events", "arn:aws:sqs:eu-west-1:1:events"] {
        assert!(matches!(Target::parse(other), Ok(Target::Queue { .. } | Target::Topic { .. })));
        let error = read("orders", other, json!({"detail_type": "Changed"})).unwrap_err();
        assert!(error.contains("takes no detail_type"), "{error}");
    }
    for name in ["shop", "rule/a", "event-bus/", "event-bus/a b", "event-bus/aws.partner/a/b"] {
        assert!(Target::parse(&format!("arn:aws:events:eu-west-1:1:{name}")).is_err(), "{name}");
    }
    assert!(Target::parse("arn:aws:sns:eu-west-1:1:event-bus/shop").is_err());
}

#[test]
fn options_that_a_bus_cannot_use_are_refused_by_name() {
    for (option, value) in [
        ("fair", json!(true)),
        ("envelope", json!("cloudevents")),
        ("claim_check", json!("s3://s3cret/outbox")),
        ("source", json!("")),
        ("source", json!("aws.s3cret")),
        ("source", json!("my s3cret")),
        ("source", json!("s".repeat(257))),
        ("detail_type", json!(" ")),
        ("detail_type", json!("s3cret\n")),
        ("detail_type", json!("d".repeat(129))),
    ] {
        let error = read("orders", BUS, json!({ option: value })).unwrap_err();
        let (problem, allowed) = error.split_once("allowed: ").unwrap();
        assert!(problem.contains(option) && allowed.contains("for example"), "{error}");
        assert!(!error.contains("s3cret"), "{error}");
    }
    assert!(read("aws.orders", BUS, json!({})).is_err());
    let longest = json!({"source": "s".repeat(256), "detail_type": "é".repeat(128)});
    assert!(read("aws.orders", BUS, longest).is_ok());
}

#[test]
fn the_detail_has_the_attributes_and_the_payload_as_stored() {
    let entry = prepare(Message {
        payload: r#" {"b": 1.10, "a": 2}"#.into(),
        headers: r#"{"amount": 1.10, "tenant": "a\"b"}"#.into(),
        message_group: Some("any group".into()),
        ..message(1)
    });
    let entry = entry.unwrap();
    let expected = concat!(
        r#"{"metadata":{"amount":1.10,"content_type":"application/json","#,
        r#""message_id":"00000000-0000-0000-0000-000000000001","message_type":"order.placed.v1","#,
        r#""tenant":"a\"b"},"data": {"b": 1.10, "a": 2}}"#
    );
    assert_eq!(entry.body(), expected);
    assert_eq!((entry.group_id, entry.deduplication_id), (None, None));
}

#[test]
fn a_payload_that_is_not_a_json_object_is_a_defect() {
    for payload in ["s3cret", r#""s3cret""#, "[{}]", "7", "null", "{", r#"{},"metadata":{}"#] {
        let defect = prepare(Message { payload: payload.into(), ..message(1) }).unwrap_err();
        assert_eq!(defect.code(), "payload_not_json");
        let text = defect.to_string();
        assert!(text.contains("not a JSON object") && !text.contains("s3cret"), "{text}");
    }
}

#[test]
fn an_event_must_be_smaller_than_one_mebibyte() {
    let padded =
        |n| prepare(Message { payload: json!({"a": "x".repeat(n)}).to_string(), ..message(1) });
    let room =
        1_048_575 - padded(0).unwrap().body().len() - "orders".len() - "order.placed.v1".len();
    assert!(padded(room).is_ok());
    assert_eq!(padded(room + 1).unwrap_err().code(), "too_large");
}

#[test]
fn bytes_in_base64_become_a_json_string() {
    let headers = r#"{"content_transfer_encoding": "base64"}"#.into();
    let unmarked = Message { payload: "AP8=".into(), ..message(1) };
    let entry = prepare(Message { headers, ..unmarked.clone() }).unwrap();
    let detail: Value = serde_json::from_str(entry.body()).unwrap();
    assert_eq!(detail["data"], "AP8=");
    assert_eq!(detail["metadata"]["content_transfer_encoding"], "base64");
    assert_eq!(prepare(unmarked).unwrap_err().code(), "payload_not_json");
}

#[test]
fn tracestate_is_left_out_of_an_event_that_it_would_make_too_large() {
    let has_tracestate = |tracestate: String| {
        let (traceparent, tracestate) = (Some("00-aa-bb-01".into()), Some(tracestate));
        let entry = prepare(Message { traceparent, tracestate, ..message(1) }).unwrap();
        entry.body().contains(r#""tracestate":"#)
    };
    assert!(has_tracestate("acme=1".into()));
    assert!(!has_tracestate("x".repeat(1 << 20)));
}

#[test]
fn an_events_timestamp_adds_fourteen_bytes_to_its_size() {
    let created_at = Some(crate::Timestamp::from_unix_micros(0));
    let with_time = prepare(Message { created_at, ..message(1) }).unwrap();
    assert_eq!(with_time.bytes, prepare(message(1)).unwrap().bytes + 14);
}

#[test]
fn an_integer_header_beyond_64_bits_becomes_a_string_with_the_same_digits() {
    let headers = r#"{"a": 9223372036854775807, "b": 9223372036854775808, "c": -9223372036854775809,
                      "d": 92233720368547758080.5}"#;
    let entry = prepare(Message { headers: headers.into(), ..message(1) }).unwrap();
    let body = entry.body();
    let expected =
        r#""a":9223372036854775807,"b":"9223372036854775808","c":"-9223372036854775809""#;
    assert!(body.contains(expected) && body.contains(r#""d":92233720368547758080.5"#), "{body}");
}

/// Options that resemble another kind of target don't change the kind.
#[test]
fn a_custom_bus_is_a_fifo_target_with_a_hundred_events_per_request() {
    for (arn, expected) in
        [(BUS, ("shop.fifo", true, false, 10)), (CUSTOM_BUS, ("shop", false, true, 100))]
    {
        let options = json!({"source": "a:event-busv2/b", "detail_type": "c.fifo"});
        let target = read("orders", arn, options).unwrap().target;
        let (Target::ClassicBus(bus) | Target::CustomBus(bus)) = &target else { panic!("{arn}") };
        let is_classic = matches!(target, Target::ClassicBus(_));
        assert_eq!((bus.name(), is_classic, target.is_fifo(), target.max_entries()), expected);
    }
}

#[test]
fn a_malformed_arn_of_a_custom_bus_is_refused_with_the_cause() {
    for (right, wrong, cause) in [
        ("/0123456789abcdefghijklmno", "", "without the id"),
        ("mno", "mn", "without the id"),
        ("mno", "MNO", "without the id"),
        ("mno", "m/o", "without the id"),
        ("shop", "", "bus name"),
        ("shop", ".shop", "bus name"),
        ("shop", &"s".repeat(257), "bus name"),
        ("shop", "my shop", "a character other than"),
        ("123456789012", "1", "twelve digits"),
        ("event-busv2", "subscriber", "neither event-bus/NAME nor event-busv2/NAME/ID"),
    ] {
        let error = Target::parse(&CUSTOM_BUS.replace(right, wrong)).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn the_options_claim_check_and_envelope_are_refused_by_name_for_a_custom_bus() {
    for (option, value) in [("claim_check", "s3://bucket/outbox"), ("envelope", "cloudevents")] {
        let error = read("orders", CUSTOM_BUS, json!({ option: value })).unwrap_err();
        assert!(error.split_once("allowed: ").unwrap().0.contains(option), "{error}");
    }
}

#[test]
fn a_custom_bus_gets_the_event_of_a_classic_bus_with_the_ids_of_a_fifo_target() {
    let destination = read("orders", CUSTOM_BUS, json!({})).unwrap();
    let in_group = |group: Option<&str>| {
        let message = Message { message_group: group.map(str::to_owned), ..message(1) };
        Entry::prepare(message, &destination, None).map_err(|it| it.defect.code())
    };
    let id = Some(message(1).message_id.to_string());
    let entry = in_group(Some("customer-1")).unwrap();
    assert_eq!(entry.body(), prepare(message(1)).unwrap().body());
    assert_eq!((entry.group_id.as_deref(), &entry.deduplication_id), (Some("customer-1"), &id));
    assert_eq!(in_group(None).unwrap().group_id, id);
    assert!(in_group(Some("Acme Ltd")).unwrap().group_id.unwrap().starts_with("sha256:"));
}
