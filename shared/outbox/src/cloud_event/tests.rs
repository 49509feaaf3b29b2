//! Tests the `CloudEvents` envelope. A *defect* is a reason why a message can never be sent.

use super::*;
use crate::message::tests::message;
use crate::{Destination, Entry, Envelope, Target, Timestamp};

fn destination() -> Destination {
    let target = Target::parse("arn:aws:sqs:eu-west-1:1:q").unwrap();
    let source = Source::of_destination("orders");
    Destination { envelope: Envelope::CloudEvents { source }, ..Destination::new("orders", target) }
}

fn event(change: impl FnOnce(&mut Message)) -> String {
    let mut message = message(7);
    change(&mut message);
    Entry::prepare(message, &destination(), None).unwrap().body().to_owned()
}

fn defect(change: impl FnOnce(&mut Message)) -> Defect {
    let mut message = message(7);
    change(&mut message);
    Entry::prepare(message, &destination(), None).unwrap_err().defect
}

#[test]
fn an_event_has_the_fields_of_its_message() {
    let full = event(|m| {
        m.created_at = Some(Timestamp::from_unix_micros(1_798_135_200_123_456));
        m.traceparent = Some("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01".into());
        m.tracestate = Some("vendor=1".into());
        m.correlation_id = Some("order-42".into());
        m.message_group = Some("customer-7".into());
    });
    let expected = concat!(
        r#"{"specversion":"1.0","id":"00000000-0000-0000-0000-000000000007","source":"/outbox/orders","#,
        r#""type":"order.placed.v1","datacontenttype":"application/json","time":"2026-12-24T18:00:00.123456Z","#,
        r#""traceparent":"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01","tracestate":"vendor=1","#,
        r#""correlationid":"order-42","partitionkey":"customer-7","data":{"id":42}}"#,
    );
    assert_eq!(full, expected);
}

#[test]
fn missing_and_empty_fields_are_left_out() {
    let bare = event(|m| {
        m.traceparent = Some(String::new());
        m.correlation_id = Some(String::new());
        m.tracestate = Some("vendor=1".into());
        m.message_group = Some(String::new());
        m.content_type = String::new();
    });
    let expected = concat!(
        r#"{"specversion":"1.0","id":"00000000-0000-0000-0000-000000000007","source":"/outbox/orders","#,
        r#""type":"order.placed.v1","data":{"id":42}}"#,
    );
    assert_eq!(bare, expected);
}

#[test]
fn a_json_payload_is_embedded_byte_for_byte() {
    let deep = format!("{}1{}", "[".repeat(5_000), "]".repeat(5_000));
    for payload in [
        " {\"b\": 1.10,\n \"a\": 12345678901234567890123, \"a\": \"\\u00e9\\/\" }\n",
        "null",
        "1e400",
        r#""text""#,
        &deep,
    ] {
        let event = event(|m| m.payload = payload.to_owned());
        assert!(event.ends_with(&format!(",\"data\":{payload}}}")), "{event}");
    }
}

#[test]
fn without_a_content_type_json_is_embedded_and_anything_else_becomes_a_string() {
    for (payload, data) in
        [(" [1.10] ", " [1.10] "), ("42", "42"), ("plain", "\"plain\""), ("{}{}", "\"{}{}\"")]
    {
        let event = event(|m| (m.content_type, m.payload) = (String::new(), payload.to_owned()));
        assert!(event.ends_with(&format!(",\"data\":{data}}}")), "{event}");
    }
}

#[test]
fn a_json_content_type_is_recognised_by_its_subtype() {
    for (content_type, is_json) in [
        ("application/json", true),
        ("Application/JSON; charset=utf-8", true),
        ("application/vnd.shop.order+json", true),
        ("text/json ;v=1", true),
        ("application/json-seq", false),
        ("application/jsonl", false),
        ("text/plain; a=application/json", false),
        ("json", false),
        ("", false),
    ] {
        assert_eq!(says_json(content_type), is_json, "{content_type}");
    }
}

#[test]
fn a_payload_of_another_content_type_becomes_a_string() {
    let event = event(|m| {
        m.content_type = "text/csv".into();
        m.payload = "id,\"name\"\r\n1\té\u{1F980}\\".into();
    });
    let expected = ",\"data\":\"id,\\\"name\\\"\\r\\n1\\té\u{1F980}\\\\\"}";
    assert!(event.ends_with(expected), "{event}");
    assert!(event.contains(r#""datacontenttype":"text/csv""#), "{event}");
}

#[test]
fn invalid_json_is_a_defect_that_shows_the_position_but_not_the_payload() {
    for payload in ["s3cret", "{\"s3cret\": }", "{} {}", "{\"s3cret\"", "'s3cret'", "\u{FEFF}{}"] {
        let defect = defect(|m| m.payload = payload.to_owned());
        assert_eq!(defect.code(), "payload_not_json", "{payload}");
        let text = defect.to_string();
        assert!(text.contains("line 1") && !text.contains("s3cret"), "{text}");
    }
}

/// Some of these fields are sent only in the envelope. One U+FFFE there would fail the whole
/// request.
#[test]
fn a_character_that_aws_rejects_is_a_defect_in_each_attribute() {
    let traced = |m: &mut Message| m.traceparent = Some("00-xyz".into());
    let changes: [fn(&mut Message); 4] = [
        |m| m.tracestate = Some("a\u{FFFE}".into()),
        |m| m.message_group = Some("a\u{FFFF}".into()),
        |m| m.message_type = "a\u{FFFE}".into(),
        |m| m.correlation_id = Some("a\u{FFFE}".into()),
    ];
    for change in changes {
        let defect = defect(|m| {
            traced(m);
            change(m);
        });
        assert_eq!(defect.code(), "invalid_character", "{defect}");
    }
}

#[test]
fn a_control_character_is_a_defect_in_an_attribute_but_not_in_the_payload() {
    for text in ["a\nb", "a\u{85}"] {
        let defect = defect(|m| m.correlation_id = Some(text.to_owned()));
        assert_eq!(defect.code(), "invalid_character", "{defect}");
        assert!(defect.to_string().contains("control character"), "{defect}");
    }
    event(|m| (m.content_type, m.payload) = ("text/plain".into(), "a\nb\u{85}".into()));
}

#[test]
fn the_envelope_counts_against_the_size_limit_and_sets_the_content_type() {
    let mut destination = destination();
    let entry = Entry::prepare(message(7), &destination, None).unwrap();
    let content_type = entry.attributes.iter().find(|it| it.name == "content_type").unwrap();
    assert_eq!(content_type.value, "application/cloudevents+json");
    let attributes: usize =
        entry.attributes.iter().map(|it| it.name.len() + 6 + it.value.len()).sum();
    assert_eq!(entry.bytes, entry.body().len() + attributes);

    destination.max_bytes = entry.bytes;
    assert!(Entry::prepare(message(7), &destination, None).is_ok());
    destination.max_bytes = entry.bytes - 1;
    let defect = Entry::prepare(message(7), &destination, None).unwrap_err().defect;
    assert_eq!(defect.code(), "too_large");
}

#[test]
fn a_source_is_a_uri_reference() {
    for source in ["/shop", "https://shop.example.com/orders?x=1#y", "urn:shop:orders", "a%20b"] {
        assert_eq!(Source::parse(source).unwrap().as_str(), source);
    }
    assert!(Source::parse(&"x".repeat(1_024)).is_ok());
    let long = "x".repeat(1_025);
    for (source, problem) in [
        ("", "is empty"),
        ("a b", "percent-encoded"),
        ("/caf\u{e9}", "percent-encoded"),
        ("a%2", "two hex digits"),
        ("%zz", "two hex digits"),
        (&long, "too long"),
    ] {
        let error = Source::parse(source).unwrap_err().to_string();
        assert!(error.contains(problem) && error.contains("for example"), "{source}: {error}");
    }
    let error = Source::parse("my s3cret").unwrap_err().to_string();
    assert!(!error.contains("s3cret"), "{error}");
}

#[test]
fn the_source_of_a_destination_is_a_uri_whatever_its_name() {
    assert_eq!(Source::of_destination("orders.v1").as_str(), "/outbox/orders.v1");
    let odd = Source::of_destination("a b/é%");
    assert_eq!(odd.as_str(), "/outbox/a%20b%2F%C3%A9%25");
    assert_eq!(Source::parse(odd.as_str()), Ok(odd));
}

#[test]
fn bytes_in_base64_go_into_data_base64() {
    let marked = |payload: &str| {
        event(|m| {
            m.headers = r#"{"content_transfer_encoding": "base64"}"#.into();
            m.payload = payload.into();
        })
    };
    assert!(marked("AP8=").ends_with(r#","data_base64":"AP8="}"#));
    assert!(marked("{}").ends_with(r#","data":{}}"#), "the header alone does not make it base64");
}
