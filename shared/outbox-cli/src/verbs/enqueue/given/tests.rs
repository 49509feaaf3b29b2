use uuid::Uuid;

use super::*;

fn written(text: &str) -> Result<Vec<FileMessage>, String> {
    let given = serde_json::from_str::<ParsedObject>(text);
    given.map(|given| given.messages).map_err(|error| error.to_string())
}

fn read(text: &str) -> Result<Vec<NewMessage>, String> {
    Ok(written(text)?.into_iter().map(|written| written.message).collect())
}

#[test]
fn a_replayed_row_keeps_the_id_that_it_was_published_with() {
    let (own, sent) = (Uuid::from_u128(1), Uuid::from_u128(2));
    for (sent_as, expected) in [(Some(sent), sent), (None, own)] {
        let row = serde_json::json!({
            "destination": "d", "message_type": "t", "payload": "p", "message_id": own,
            "sent_as": sent_as, "replay_id": 7, "first_due_at": null,
        });
        assert_eq!(read(&row.to_string()).unwrap()[0].message_id, Some(expected));
    }
}

#[test]
fn an_erased_row_is_refused() {
    let row = r#"{"destination":"d","message_type":"t","payload":"p","erased_at":null}"#;
    assert!(read(row).is_ok());
    assert!(read(&row.replace("null", r#""2026-01-01""#)).unwrap_err().contains("was erased"));
}

#[test]
fn a_json_payload_is_minified_without_changing_its_numbers_or_strings() {
    for (given, payload) in [
        (r#""{\"id\": 1}""#, r#"{"id": 1}"#),
        (
            "{\n  \"id\": 1.10,\n  \"a b\": \"\\\" c\\\\\", \"d\": [ ]\n}",
            r#"{"id":1.10,"a b":"\" c\\","d":[]}"#,
        ),
        ("[1, 12345678901234567890123]", "[1,12345678901234567890123]"),
        ("42", "42"),
    ] {
        let text = format!(r#"{{"payload":{given},"destination":"d","message_type":"t"}}"#);
        assert_eq!(read(&text).unwrap(), [NewMessage::new("d", "t", payload)]);
    }
    let null = read(r#"{"destination":"d","message_type":"t","payload":null}"#).unwrap_err();
    assert!(null.contains("payload is null"), "{null}");
}

#[test]
fn a_field_of_another_type_is_converted_if_unambiguous_and_otherwise_refused() {
    let with = |fields: &str| {
        read(&format!(r#"{{{fields},"destination":"d","message_type":"t","payload":"p"}}"#))
    };
    assert_eq!(
        with(r#""message_group":7,"correlation_id":12345678901234567890123,"headers":null"#)
            .unwrap(),
        with(r#""message_group":"7","correlation_id":"12345678901234567890123""#).unwrap()
    );
    for (field, named) in [
        (r#""id":"6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d""#, "in message_id"),
        (r#""message_id":7"#, "in message_id"),
        (r#""message_group":[7]"#, "in message_group"),
        (r#""headers":7"#, "in headers"),
    ] {
        let error = with(field).unwrap_err();
        assert!(error.contains(named), "{error}");
    }
}

#[test]
fn an_exported_message_is_parsed_with_its_payload_headers_message_id_and_creation_time() {
    let row = r#"{"id":7,"message_id":"6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d","destination":"d","message_group":null,
        "message_type":"t","status":"dead","attempts":3,"header_names":["a"],"headers":{"a":"b"},"payload":"p",
        "created_at":"2026-11-30T18:00:00.123456Z","waits_for":[],"next":["outbox redrive 7"]}"#;
    let [FileMessage { message, headers, created_at }] = &written(row).unwrap()[..] else {
        panic!("one message")
    };
    assert_eq!((&*message.payload, headers.as_ref().unwrap().get()), ("p", r#"{"a":"b"}"#));
    assert_eq!(created_at.as_deref(), Some("2026-11-30T18:00:00.123456Z"));
    assert!(message.message_id.is_some());
    let answer = format!(r#"{{"audit":[{{"a":1}}],"messages":[{row},{row}],"advice":"x"}}"#);
    assert_eq!(read(&answer).unwrap().len(), 2);
    assert_eq!(read(r#"{"messages":[],"audit":[]}"#).unwrap(), []);
}

#[test]
fn an_export_that_lacks_the_payload_or_headers_is_refused() {
    for (fields, lacks) in [
        (r#""status":"dead""#, "without its payload"),
        (r#""status":"dead","payload":"p","header_names":["a"]"#, "without its headers"),
    ] {
        let text = format!(r#"{{"destination":"d","message_type":"t",{fields}}}"#);
        let error = read(&text).unwrap_err();
        assert!(error.contains(lacks) && error.contains("--payload --headers"), "{error}");
    }
    assert!(read(r#"{"destination":"d","message_type":"t"}"#).unwrap_err().contains("missing"));
}

#[test]
fn only_a_status_of_our_own_exports_is_accepted() {
    let with = |status: &str| {
        read(&format!(
            r#"{{"destination":"d","message_type":"t","payload":"p","status":{status}}}"#
        ))
    };
    for status in ["pending", "claimed", "dispatched", "dead"] {
        assert_eq!(with(&format!("\"{status}\"")).unwrap().len(), 1);
    }
    for status in [r#""SENT""#, r#""sent""#, r#""PENDING""#, r#""""#, "2", "true", "null"] {
        assert!(with(status).unwrap_err().contains("status is not one of"), "{status}");
    }
}
