use super::*;
use crate::message::Message;
use crate::message::tests::message;
use crate::{Defect, Destination, Entry, Envelope, Packer, Source, Target};

const KEY: &str = "outbox/00000000-0000-0000-0000-000000000007-7-9";

fn destination(above: usize) -> Destination {
    let target = Target::parse("arn:aws:sqs:eu-west-1:1:q").unwrap();
    let claim_check = Some(ClaimCheck::parse("s3://my-bucket/outbox/", above).unwrap());
    Destination { claim_check, ordered_groups: true, ..Destination::new("orders", target) }
}

fn with_headers(n: usize) -> Message {
    let headers: Vec<_> = (0..n).map(|n| format!(r#""h{n}": "x""#)).collect();
    Message { headers: format!("{{{}}}", headers.join(",")), ..message(7) }
}

#[test]
fn a_pointer_and_its_attribute_have_the_format_of_the_aws_extended_clients() {
    let entry = Entry::prepare(message(7), &destination(0), None).unwrap();
    assert_eq!(
        entry.body(),
        format!(
            r#"["software.amazon.payloadoffloading.PayloadS3Pointer",{{"s3BucketName":"my-bucket","s3Key":"{KEY}"}}]"#
        )
    );
    let size = entry.attributes.last().unwrap();
    assert_eq!((size.name.as_str(), size.value.as_str()), ("ExtendedPayloadSize", "9"));
    assert_eq!(size.data_type, AttributeType::Number);
    let stored = entry.to_store.as_deref().unwrap();
    assert_eq!((stored.key.as_str(), stored.body.as_str()), (KEY, r#"{"id":42}"#));
    assert_eq!(stored.content_type, "application/json");
}

#[test]
fn a_message_goes_to_s3_only_above_the_threshold() {
    let whole = Entry::prepare(message(7), &destination(usize::MAX), None).unwrap();
    assert!(whole.to_store.is_none());
    assert_eq!(whole.body(), r#"{"id":42}"#);
    let at = Entry::prepare(message(7), &destination(whole.bytes), None).unwrap();
    assert!(at.to_store.is_none());
    let above = Entry::prepare(message(7), &destination(whole.bytes - 1), None).unwrap();
    assert!(above.to_store.is_some());
}

#[test]
fn only_the_pointer_of_a_large_body_counts_against_the_size_limit() {
    let large = Message { payload: "x".repeat(3 << 20), ..message(7) };
    let entry = Entry::prepare(large, &destination(1_048_576), None).unwrap();
    let attributes: usize =
        entry.attributes.iter().map(|it| it.name.len() + 6 + it.value.len()).sum();
    assert_eq!(entry.bytes, entry.body().len() + attributes);
    assert!(entry.bytes < 600, "{}", entry.bytes);
    assert_eq!(entry.to_store.unwrap().body.len(), 3 << 20);
    assert!(entry.message.payload.is_empty(), "the body is held once");
}

#[test]
fn a_cloud_event_is_stored_in_s3_with_its_envelope() {
    let source = Source::of_destination("orders");
    let whole = Destination {
        envelope: Envelope::CloudEvents { source },
        claim_check: None,
        ..destination(0)
    };
    let event = Entry::prepare(message(7), &whole, None).unwrap();
    let claim_check = destination(0).claim_check;
    let checked = Entry::prepare(message(7), &Destination { claim_check, ..whole }, None).unwrap();
    let stored = checked.to_store.unwrap();
    assert_eq!(stored.body, event.body());
    assert_eq!(stored.content_type, "application/cloudevents+json");
    assert_eq!(checked.attributes.last().unwrap().value, event.body().len().to_string());
}

/// Of the ten attributes, the relay always needs two, and a pointer needs one for the size.
#[test]
fn a_message_without_room_for_the_size_attribute_is_sent_inline_if_it_fits() {
    let large = |n| Message { payload: "x".repeat(2_000), ..with_headers(n) };
    let is_stored = |n, max_bytes| {
        let destination = Destination { max_bytes, ..destination(0) };
        let entry = Entry::prepare(large(n), &destination, None);
        entry.map(|entry| entry.to_store.is_some()).map_err(|rejected| rejected.defect.code())
    };
    let whole = Entry::prepare(large(8), &destination(usize::MAX), None).unwrap().bytes;
    assert_eq!(is_stored(7, whole), Ok(true));
    assert_eq!(is_stored(8, whole), Ok(false));
    assert_eq!(is_stored(8, whole - 1), Err("too_many_attributes"));

    let correlated = Message { correlation_id: Some("c-42".into()), ..large(7) };
    let entry = Entry::prepare(correlated, &destination(0), None).unwrap();
    assert!(entry.to_store.is_none() && entry.attributes.iter().any(|it| it.value == "c-42"));
}

/// The content type goes to S3 in an HTTP header.
#[test]
fn a_body_is_stored_under_its_content_type_if_that_is_short_printable_ascii() {
    let stored = |content_type: &str| {
        let message = Message { content_type: content_type.to_owned(), ..message(7) };
        Entry::prepare(message, &destination(0), None).unwrap().to_store.unwrap().content_type
    };
    let longest = "t".repeat(255);
    for content_type in ["text/csv; charset=utf-8", "~", &longest] {
        assert_eq!(stored(content_type), content_type);
    }
    let long = "t".repeat(256);
    for content_type in ["text/csv\n", "text/\u{7F}", "text/\u{e9}", "\t", "", &long] {
        assert_eq!(stored(content_type), "application/octet-stream", "{content_type:?}");
    }
}

#[test]
fn s3_pointer_attribute_names_are_refused_as_headers_only_with_a_claim_check() {
    for name in RESERVED_ATTRIBUTES {
        let headers = format!("{{\"{name}\": 1}}");
        for above in [0, usize::MAX] {
            let message = Message { headers: headers.clone(), ..message(7) };
            let defect = Entry::prepare(message, &destination(above), None).unwrap_err().defect;
            assert!(matches!(defect, Defect::AttributeName { .. }), "{defect}");
        }
        let plain = Destination { claim_check: None, ..destination(0) };
        assert!(Entry::prepare(Message { headers, ..message(7) }, &plain, None).is_ok());
    }
}

#[test]
fn a_key_is_derived_from_the_row_and_has_only_safe_characters() {
    let key = |change: fn(&mut Message)| {
        let mut message = message(7);
        change(&mut message);
        Entry::prepare(message, &destination(0), None).unwrap().to_store.unwrap().key
    };
    assert_eq!(key(|_| ()), KEY);
    assert_eq!(key(|m| m.attempts = 9), KEY, "the same on every attempt");
    assert_ne!(key(|m| m.payload.push(' ')), KEY, "a sent pointer states its body's size");
    assert_ne!(key(|m| m.id = 8), KEY, "a copy for another destination is another row");
    assert!(key(|m| m.id = -8).ends_with("7--8-9"));
    for (place, is_allowed) in [
        ("s3://my-bucket", true),
        ("s3://my-bucket/a/b.c_d-e/", true),
        ("s3://my-bucket/team=shop", false),
        ("s3://my-bucket/a!b", false),
        ("s3://My-Bucket/a", false),
        ("my-bucket", false),
    ] {
        let parsed = ClaimCheck::parse(place, 0);
        assert_eq!(parsed.is_ok(), is_allowed, "{place}");
        if let Err(error) = parsed {
            assert!(error.to_string().contains("for example"), "{error}");
        }
    }
}

#[test]
fn a_large_message_and_the_rest_of_its_group_wait_for_its_s3_upload() {
    let small = destination(usize::MAX);
    let large = destination(0);
    let entry = |id, group: Option<&str>, destination| {
        let message = Message { message_group: group.map(str::to_owned), ..message(id) };
        Entry::prepare(message, destination, None).unwrap()
    };
    let entries = [
        entry(1, Some("g"), &large),
        entry(2, Some("g"), &small),
        entry(3, None, &small),
        entry(4, None, &large),
        entry(5, Some("h"), &large),
        entry(6, Some("h"), &small),
    ];
    let mut packer = Packer::new(1_048_576, entries);
    let ids = |request: Option<Vec<Entry>>| {
        request.map(|entries| entries.iter().map(|entry| entry.message.id).collect::<Vec<_>>())
    };
    // A small message outside these groups doesn't wait.
    assert_eq!(ids(packer.next_request()), Some(vec![3]));
    assert_eq!(packer.n_waiting(), 0, "messages that wait for S3 don't count");
    let mut storing: Vec<Entry> = std::iter::from_fn(|| packer.next_to_store()).collect();
    assert_eq!(ids(Some(storing.clone())), Some(vec![1, 4, 5]));
    assert!(packer.next_request().is_none());

    let mut first = storing.remove(0);
    first.to_store = None;
    packer.stored(first);
    assert_eq!(ids(packer.next_request()), Some(vec![1]));
    packer.accepted("g");
    assert_eq!(ids(packer.next_request()), Some(vec![2]));

    // A failed upload stops its group.
    packer.not_stored(storing[1].message.message_group.as_deref());
    assert!(packer.next_to_store().is_none());
    let unsent: Vec<i64> = packer.into_unsent().map(|entry| entry.message.id).collect();
    assert_eq!(unsent, [6]);
}
