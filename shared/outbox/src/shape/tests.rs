//! Tests the options that change a message's format. A *defect* is a reason why a message can never
//! be sent.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::message::tests::message;
use crate::{
    Attribute, AttributeType, Destinations, Entry, Mark, Message, Packer, Timestamp, Wire,
    WireEvent,
};

const QUEUE: &str = "arn:aws:sqs:eu-west-1:123456789012:orders";
const FIFO_QUEUE: &str = "arn:aws:sqs:eu-west-1:123456789012:orders.fifo";
const TOPIC: &str = "arn:aws:sns:eu-west-1:123456789012:orders";
const BUS: &str = "arn:aws:events:eu-west-1:123456789012:event-bus/shop";
const CUSTOM_BUS: &str =
    "arn:aws:events:eu-west-1:123456789012:event-busv2/shop/0123456789abcdefghijklmno";

fn settings(target: &str, mut options: Value) -> String {
    options["target"] = target.into();
    json!({ "orders": options }).to_string()
}

fn destinations(target: &str, options: Value) -> Destinations {
    Destinations::from_json(&settings(target, options)).unwrap()
}

/// The message as it is sent, or the code of its defect.
fn wire(to: &Destinations, message: Message) -> Result<Wire, &'static str> {
    to.wire(message, None).map_err(|defect| defect.code())
}

fn with_payload(payload: &str) -> Message {
    Message { payload: payload.into(), ..message(7) }
}

fn with_headers(headers: &Value) -> Message {
    Message { headers: headers.to_string(), ..message(7) }
}

fn padded(n_bytes: usize) -> Message {
    with_payload(&json!({"a": "x".repeat(n_bytes)}).to_string())
}

fn values<'a>(wire: &'a Wire, name: &str) -> Vec<&'a str> {
    wire.attributes.iter().filter(|it| it.name == name).map(|it| it.value.as_str()).collect()
}

/// The packer of a claim, and the marks of the messages that it can't send.
fn pack(to: &Destinations, messages: Vec<Message>) -> (Packer, Vec<Mark>) {
    let orders = to.get("orders").unwrap();
    let mut marks = Vec::new();
    let packer = Packer::of_claim(messages, orders, None, 10, |_, mark| marks.push(mark));
    (packer, marks)
}

#[test]
fn an_option_that_does_not_fit_the_target_is_refused_with_the_reason() {
    for (target, options, reason) in [
        (QUEUE, json!({"detail": "payload"}), "takes no detail"),
        (TOPIC, json!({"detail": "wrapped"}), "takes no detail"),
        (
            BUS,
            json!({"detail": "raw"}),
            r#"detail has a wrong value; allowed: "wrapped", "payload" or"#,
        ),
        (BUS, json!({"binary_headers": ["_datadog"]}), "takes no binary_headers"),
        (TOPIC, json!({"binary_headers": "_datadog"}), "allowed: a list of header names"),
        (TOPIC, json!({"binary_headers": ["a", "message_id"]}), "is reserved"),
        (BUS, json!({"type_attribute": "eventType"}), "takes no type_attribute"),
        (QUEUE, json!({"type_attribute": ""}), "type_attribute that is empty"),
        (QUEUE, json!({"type_attribute": "event type"}), "has a character other than"),
        (QUEUE, json!({"type_attribute": "AWS.type"}), "has the prefix"),
        (QUEUE, json!({"type_attribute": "message_id"}), "is reserved"),
        (QUEUE, json!({"type_attribute": "outbox_source"}), "is reserved"),
        (QUEUE, json!({"type_attribute": "ExtendedPayloadSize"}), "is reserved"),
        (QUEUE, json!({"subject_from": "type"}), "not a topic"),
        (BUS, json!({"subject_from": "type"}), "not a topic"),
        (TOPIC, json!({"subject_from": "Order placed"}), "invalid subject_from"),
        (TOPIC, json!({"subject_from": "header:"}), "header name is empty"),
        (TOPIC, json!({"subject_from": "header:correlation_id"}), "is reserved"),
        (CUSTOM_BUS, json!({"ordered_groups": false}), "is FIFO"),
        (FIFO_QUEUE, json!({"ordered_groups": false, "fair": true}), "is FIFO"),
        (QUEUE, json!({"ordered_groups": false, "fair": true, "on_dead": "hold"}), "set to hold"),
    ] {
        let error = Destinations::from_json(&settings(target, options)).unwrap_err().to_string();
        assert!(error.contains(reason) && error.contains(r#"destination "orders""#), "{error}");
    }
}

#[test]
fn options_set_to_their_defaults_behave_like_omitted_options() {
    let named = destinations(BUS, json!({"detail": "wrapped", "ordered_groups": false}));
    assert_eq!(named.get("orders"), destinations(BUS, json!({})).get("orders"));
    assert!(!named.get("orders").unwrap().ordered_groups);
}

#[test]
fn a_detail_keeps_every_byte_of_the_payload() {
    let added = r#""_outbox":{"content_type":"application/json","message_id":"00000000-0000-0000-0000-000000000007","message_type":"order.placed.v1"}"#;
    for bus in [BUS, CUSTOM_BUS] {
        for (payload, with_id) in [
            ("{}", "{ADDED}"),
            (" {\n} \n", " {\nADDED} \n"),
            (r#"{"z": 1.10, "a": "\u00e9}" }"#, r#"{"z": 1.10, "a": "\u00e9}" ,ADDED}"#),
            (r#"{"data":{"_outbox":1e999}}"#, r#"{"data":{"_outbox":1e999},ADDED}"#),
        ] {
            let body = |detail: &str| {
                let to = destinations(bus, json!({ "detail": detail }));
                wire(&to, with_payload(payload)).unwrap().body
            };
            assert_eq!(body("payload"), payload);
            assert_eq!(body("payload_with_id"), with_id.replace("ADDED", added));
        }
    }
}

#[test]
fn the_added_outbox_key_has_the_source_and_the_headers() {
    let shared =
        Destinations::shared_from_json(&settings(BUS, json!({"detail": "payload_with_id"})));
    let to = shared.unwrap().for_source("acme").unwrap();
    let detail: Value = wire(&to, with_headers(&json!({"n": 3}))).unwrap().body.parse().unwrap();
    assert_eq!(detail["_outbox"]["outbox_source"], "acme");
    assert_eq!(detail["_outbox"]["n"], 3);
}

#[test]
fn a_payload_that_is_sent_as_the_whole_event_detail_must_be_a_json_object() {
    let base64 = with_headers(&json!({"content_transfer_encoding": "base64"}));
    for detail in ["payload", "payload_with_id"] {
        let to = destinations(BUS, json!({ "detail": detail }));
        for payload in ["[{}]", "null", r#""{}""#, "{} {}", r#"{"a":}"#, "\u{feff}{}", "AAEC"] {
            let message = Message { payload: payload.into(), ..base64.clone() };
            assert_eq!(wire(&to, message), Err("payload_not_json"), "{payload}");
        }
    }
}

#[test]
fn a_payload_that_already_has_the_outbox_key_is_a_defect() {
    let to = destinations(BUS, json!({"detail": "payload_with_id"}));
    for payload in [r#"{"_outbox":null}"#, r#"{"a":1,"\u005foutbox":{}}"#] {
        let defect = to.wire(with_payload(payload), None).unwrap_err();
        assert_eq!(defect.code(), "reserved_key");
        assert!(defect.to_string().contains(r#"already has the key "_outbox""#), "{defect}");
    }
}

#[test]
fn the_type_attribute_is_sent_once_and_never_replaces_a_header() {
    let to = destinations(QUEUE, json!({"type_attribute": "eventType"}));
    for headers in [json!({}), json!({"eventType": "order.placed.v1"})] {
        let sent = wire(&to, with_headers(&headers)).unwrap();
        assert_eq!(values(&sent, "eventType"), ["order.placed.v1"]);
        assert_eq!(values(&sent, "message_type"), ["order.placed.v1"]);
    }
    assert_eq!(
        wire(&to, with_headers(&json!({"eventType": "other"}))),
        Err("type_attribute_clash")
    );
}

#[test]
fn the_type_attribute_counts_towards_the_limit_of_ten_attributes() {
    let to = destinations(TOPIC, json!({"type_attribute": "eventType"}));
    let with = |n_headers: usize| {
        let headers: BTreeMap<_, _> = (0..n_headers).map(|n| (format!("h{n}"), n)).collect();
        wire(&to, with_headers(&json!(headers)))
    };
    let full = with(7).unwrap();
    assert_eq!((full.attributes.len(), values(&full, "eventType").len()), (10, 1));
    assert_eq!(with(8), Err("too_many_attributes"));
}

#[test]
fn an_invalid_subject_is_a_defect_and_is_never_truncated() {
    let from_type = destinations(TOPIC, json!({"subject_from": "type"}));
    let from_header = destinations(TOPIC, json!({"subject_from": "header:title"}));
    let both = |text: &str| {
        [
            from_type.wire(Message { message_type: text.into(), ..message(7) }, None),
            from_header.wire(with_headers(&json!({ "title": text })), None),
        ]
    };
    let longest = "é".repeat(100);
    for sent in both(&longest) {
        assert_eq!(sent.unwrap().subject.unwrap(), longest);
    }
    for text in [&format!("{:101}", "s3cret"), "s3cret\n", "s3cret\t", "s3cret\u{2028}"] {
        for defect in both(text).map(Result::unwrap_err) {
            assert_eq!(defect.code(), "invalid_subject");
            assert!(!defect.to_string().contains("s3cret"), "{defect}");
        }
    }
    assert_eq!(wire(&from_header, message(7)), Err("invalid_subject"));
}

#[test]
fn only_queues_and_buses_get_a_trace_header_and_only_topics_can_get_a_subject() {
    let traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    for (target, options, expected) in [
        (QUEUE, json!({}), (false, true)),
        (BUS, json!({"detail": "payload"}), (false, true)),
        (TOPIC, json!({}), (false, false)),
        (TOPIC, json!({"subject_from": "type"}), (true, false)),
    ] {
        let traced = Message { traceparent: Some(traceparent.into()), ..message(7) };
        let sent = wire(&destinations(target, options), traced).unwrap();
        assert_eq!((sent.subject.is_some(), sent.trace_header.is_some()), expected, "{target}");
    }
}

#[test]
fn each_option_counts_towards_the_size_of_a_message_and_of_a_request() {
    let type_bytes = "order.placed.v1".len();
    // Source, detail type, and one more byte because a request must be smaller than the limit.
    let event_bytes = "orders".len() + type_bytes + 1;
    for (target, mut options, other_bytes) in [
        (QUEUE, json!({"type_attribute": "eventType"}), 0),
        (TOPIC, json!({"subject_from": "type"}), type_bytes),
        (BUS, json!({"detail": "payload"}), event_bytes),
        (BUS, json!({"detail": "payload_with_id"}), event_bytes),
    ] {
        options["max_bytes"] = 1_024.into();
        let to = destinations(target, options);
        let empty = wire(&to, padded(0)).unwrap();
        let attribute_bytes: usize = empty.attributes.iter().map(Attribute::bytes).sum();
        let of_size = |size: usize| padded(size - empty.body.len() - attribute_bytes - other_bytes);

        assert_eq!(wire(&to, of_size(1_024)).unwrap().bytes, 1_024);
        assert_eq!(wire(&to, of_size(1_025)), Err("too_large"));
        for (size, n_entries) in [(512, 2), (513, 1)] {
            let (mut packer, _) = pack(&to, vec![of_size(512), of_size(size)]);
            assert_eq!(packer.next_request().unwrap().len(), n_entries);
        }
    }
}

/// The subject or type attribute is still sent when an S3 pointer replaces the body.
#[test]
fn a_subject_or_type_attribute_counts_towards_the_s3_threshold() {
    let plain_bytes = wire(&destinations(TOPIC, json!({})), message(7)).unwrap().bytes;
    for mut options in [json!({"type_attribute": "eventType"}), json!({"subject_from": "type"})] {
        options["claim_check"] = "s3://bodies".into();
        options["claim_check_above"] = plain_bytes.into();
        let to = destinations(TOPIC, options);
        assert!(Entry::needs_upload(&message(7), to.get("orders").unwrap()));

        let sent = wire(&to, message(7)).unwrap();
        let subject = sent.subject.as_deref().unwrap_or_default();
        assert!(sent.body.contains("s3BucketName"));
        assert_eq!(values(&sent, "eventType").concat() + subject, "order.placed.v1");
        let attribute_bytes: usize = sent.attributes.iter().map(Attribute::bytes).sum();
        assert_eq!(sent.bytes, sent.body.len() + attribute_bytes + subject.len());
    }
}

#[test]
fn an_unordered_group_is_not_held_back_by_a_defect_or_a_request_in_flight() {
    let to = destinations(QUEUE, json!({"fair": true}));
    assert!(!to.get("orders").unwrap().ordered_groups);
    let of_acme = |id| Message { message_group: Some("acme".into()), ..message(id) };
    let mut messages: Vec<_> = (0..=20).map(of_acme).collect();
    messages[0].payload.clear();
    let (mut packer, marks) = pack(&to, messages);

    assert!(matches!(marks[..], [Mark::Dead { .. }]), "{marks:?}");
    let sent = [packer.next_request().unwrap(), packer.next_request().unwrap()].concat();
    let labels: Vec<_> = sent.iter().map(|entry| entry.group_id.as_deref()).collect();
    assert_eq!(labels, [Some("acme"); 20]);
}

#[test]
fn an_event_is_sent_with_its_source_detail_type_and_time_but_no_attributes() {
    let to = destinations(BUS, json!({"source": "shop"}));
    let time = Some(Timestamp::from_unix_micros(1));
    let sent = wire(&to, Message { created_at: time, ..message(7) }).unwrap();
    let event = WireEvent { source: "shop".into(), detail_type: "order.placed.v1".into(), time };
    assert_eq!((sent.event, sent.attributes), (Some(event), Vec::new()));
    assert_eq!(wire(&to, Message { destination: "other".into(), ..message(7) }), Err("no_route"));
}

#[test]
fn the_named_headers_are_binary_and_nothing_else_changes() {
    let message =
        with_headers(&json!({"json": r#"{"é": 1}"#, "n": 7, "plain": "a b", "title": "Hi"}));
    let options =
        json!({"binary_headers": ["json", "n", "title", "absent"], "subject_from": "header:title"});
    let binary = wire(&destinations(TOPIC, options), message.clone()).unwrap();
    let options = json!({"binary_headers": [], "subject_from": "header:title"});
    let usual = wire(&destinations(TOPIC, options), message).unwrap();

    let headers =
        binary.attributes[3..].iter().map(|it| (&*it.name, it.data_type.as_str(), &*it.value));
    assert_eq!(
        headers.collect::<Vec<_>>(),
        [
            ("json", "Binary", r#"{"é": 1}"#),
            ("n", "Binary", "7"),
            ("plain", "String", "a b"),
            ("title", "Binary", "Hi")
        ]
    );
    assert!(!usual.attributes.iter().any(|it| it.data_type == AttributeType::Binary));
    assert_eq!(
        binary.bytes,
        binary.body.len()
            + "Hi".len()
            + binary.attributes.iter().map(Attribute::bytes).sum::<usize>()
    );
    assert_eq!(Wire { attributes: Vec::new(), ..binary }, Wire { attributes: Vec::new(), ..usual });
}

#[test]
fn a_value_that_a_topics_filters_cannot_read_is_binary_unless_that_is_turned_off() {
    let message = Message {
        message_type: r"App\Placed".into(),
        content_type: r#"text/plain; charset="utf-8""#.into(),
        correlation_id: Some("a\tb".into()),
        ..with_headers(&json!({"lines": "a\nb", "n": 7, "plain": "Zoë's", "size": "27\""}))
    };
    let unreadable = "message_type content_type correlation_id lines size";
    let fifo_topic = format!("{TOPIC}.fifo");
    for (target, options, expected) in [
        (TOPIC, json!({}), unreadable),
        (&*fifo_topic, json!({}), unreadable),
        (TOPIC, json!({"binary_headers": ["absent"]}), unreadable),
        (TOPIC, json!({"type_attribute": "kind"}), &*format!("{unreadable} kind")),
        (TOPIC, json!({"binary_headers": []}), ""),
        (QUEUE, json!({}), ""),
        (QUEUE, json!({"binary_headers": ["plain"]}), "plain"),
    ] {
        let sent = wire(&destinations(target, options.clone()), message.clone()).unwrap();
        let binary = sent.attributes.iter().filter(|it| it.data_type == AttributeType::Binary);
        let names: Vec<_> = binary.map(|it| it.name.as_str()).collect();
        assert_eq!(names.join(" "), expected, "{target} {options}");
        assert_eq!(values(&sent, "size"), ["27\""]);
    }
}

#[test]
fn a_message_is_never_sent_without_its_correlation_id_or_a_content_type_other_than_json() {
    let large = json!({"claim_check": "s3://bodies", "max_bytes": 1_024});
    for (target, options, content_type, correlation_id, most_headers) in [
        (QUEUE, json!({}), "application/json", None, 8),
        (QUEUE, json!({}), "", Some(""), 8),
        (QUEUE, json!({}), "application/json", Some("c-42"), 7),
        (TOPIC, json!({}), "text/csv", None, 7),
        (QUEUE, json!({}), "text/csv", Some("c-42"), 6),
        (QUEUE, json!({"type_attribute": "kind"}), "application/json", Some("c-42"), 6),
        (QUEUE, large, "text/csv", Some("c-42"), 5),
        // These have both in the body.
        (QUEUE, json!({"envelope": "cloudevents"}), "text/csv", Some("c-42"), 8),
        (BUS, json!({}), "text/csv", Some("c-42"), 9),
    ] {
        let to = destinations(target, options.clone());
        for n_headers in 0..=9 {
            let headers: Value = (0..n_headers).map(|n| (format!("h{n}"), json!(n))).collect();
            let message = Message {
                content_type: content_type.into(),
                correlation_id: correlation_id.map(str::to_owned),
                headers: headers.to_string(),
                ..padded(2_000)
            };
            let has_both = wire(&to, message).map(|sent| {
                let all = format!("{} {:?}", sent.body, sent.attributes);
                all.contains(correlation_id.unwrap_or_default())
                    && (content_type == "application/json" || all.contains(content_type))
            });
            let expected =
                if n_headers <= most_headers { Ok(true) } else { Err("too_many_attributes") };
            assert_eq!(has_both, expected, "{options} {content_type} with {n_headers} headers");
        }
    }
}

/// Internally, a leading NUL marks an attribute as binary.
#[test]
fn a_header_value_that_starts_with_nul_is_a_defect() {
    let message = with_headers(&json!({"a": "\0b"}));
    assert_eq!(wire(&destinations(TOPIC, json!({})), message), Err("invalid_character"));
}
