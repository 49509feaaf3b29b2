//! A property test that compares `Entry::prepare` with an oracle: a second implementation of the
//! documented limits of SQS and SNS.
//!
//! The oracle shares no code with `check.rs`. It lists every fault of a message, while `check.rs`
//! stops at the first. A message must be accepted if the list is empty, and otherwise be rejected
//! for a listed fault.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

use std::collections::{BTreeMap, BTreeSet};

use outbox::{AttributeType, Destination, Entry, Message, Target};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::value::RawValue;
use uuid::Uuid;

const TARGETS: [&str; 4] = [
    "arn:aws:sqs:eu-west-1:1:q",
    "arn:aws:sqs:eu-west-1:1:q.fifo",
    "arn:aws:sns:eu-west-1:1:t",
    "arn:aws:sns:eu-west-1:1:t.fifo",
];

/// Strings with valid and invalid characters.
fn text() -> impl Strategy<Value = String> {
    let pieces = vec![
        "",
        "a",
        "order 42",
        "\t\n\r",
        "\u{7F}",
        "\u{85}",
        "ü",
        "\u{D7FF}\u{E000}\u{FFFD}",
        "🦀",
        "\u{8}",
        "\u{B}",
        "\u{1F}",
        "\u{FFFE}",
        "\u{FFFF}",
        "\u{0}",
    ];
    let good = "[ -~]{0,40}";
    prop_oneof![3 => good, 1 => prop::collection::vec(select(pieces), 0..4).prop_map(|p| p.concat())]
}

fn name() -> impl Strategy<Value = String> {
    let names = vec![
        "",
        ".a",
        "a.",
        "a..b",
        "a.b",
        "AWS.x",
        "amazon.x",
        "aws",
        "Amazonas.x",
        "message_id",
        "content_type",
        "traceparent",
        "ä",
        "a b",
        "a:b",
        "_-",
        "Tenant",
    ];
    prop_oneof![
        4 => "[A-Za-z0-9_-]{1,8}",
        1 => select(names).prop_map(str::to_owned),
        1 => prop_oneof![255_usize..=257, Just(3_000)].prop_map(|n| "n".repeat(n)),
    ]
}

/// Numbers as text, many of them near the limits of precision and range.
fn number() -> impl Strategy<Value = String> {
    let digits = prop_oneof![Just(1_usize), 1_usize..8, 36_usize..41];
    let exponent = prop_oneof![-4_i32..4, 80_i32..130, -170_i32..-80];
    (any::<bool>(), digits, any::<prop::sample::Index>(), 0_u8..10, exponent).prop_map(
        |(negative, n_digits, point, digit, exponent)| {
            let mut digits: String = (0..n_digits).map(|_| char::from(b'0' + digit)).collect();
            if n_digits > 1 {
                digits.replace_range(..1, "1");
                digits.insert(1 + point.index(n_digits - 1), '.');
            }
            format!("{}{digits}e{exponent}", if negative { "-" } else { "" })
        },
    )
}

/// Raw JSON, so that a number keeps its digits.
fn header_value() -> impl Strategy<Value = Box<RawValue>> {
    let written = prop_oneof![
        4 => text().prop_map(|text| serde_json::to_string(&text).unwrap()),
        4 => number(),
        1 => select(vec!["null", "true", "[]", "{}"]).prop_map(str::to_owned),
    ];
    written.prop_map(|value| RawValue::from_string(value).unwrap())
}

fn headers() -> impl Strategy<Value = String> {
    let object = prop::collection::btree_map(name(), header_value(), 0..10)
        .prop_map(|headers| serde_json::to_string(&headers).unwrap());
    prop_oneof![3 => Just("{}".to_owned()), 6 => object, 1 => select(vec!["[]", "null", "", "{"]).prop_map(str::to_owned)]
}

fn group() -> impl Strategy<Value = Option<String>> {
    let group = prop_oneof![text(), (127_usize..=129).prop_map(|n| "g".repeat(n)), "[!-~]{1,9}"];
    prop::option::of(group)
}

fn message() -> impl Strategy<Value = Message> {
    let payload = prop_oneof![4 => text(), 1 => (1_usize..1_400).prop_map(|n| "x".repeat(n))];
    let (optional, others) = (prop::option::of(text()), (text(), prop::option::of(text())));
    (payload, "[a-z.]{1,20}", group(), headers(), optional, others).prop_map(
        |(
            payload,
            message_type,
            message_group,
            headers,
            correlation_id,
            (content_type, traceparent),
        )| Message {
            id: 1,
            message_id: Uuid::from_u128(7),
            row_message_id: Uuid::from_u128(7),
            destination: "orders".into(),
            message_type,
            message_group,
            payload,
            content_type,
            headers,
            correlation_id,
            traceparent,
            tracestate: None,
            created_at: None,
            attempts: 1,
            lost_claims: 0,
            was_alone: false,
            has_failed: false,
        },
    )
}

fn destination() -> impl Strategy<Value = Destination> {
    (select(TARGETS.to_vec()), any::<bool>(), 1_024_usize..1_600).prop_map(
        |(target, fair, max_bytes)| Destination {
            fair,
            max_bytes,
            ordered_groups: true,
            ..Destination::new("orders", Target::parse(target).unwrap())
        },
    )
}

/// Whether all characters match the production `Char` of XML 1.0.
fn is_xml(text: &str) -> bool {
    text.chars().all(|c| {
        let code = u32::from(c);
        [0x9, 0xA, 0xD].contains(&code)
            || (0x20..=0xD7FF).contains(&code)
            || (0xE000..=0xFFFD).contains(&code)
            || (0x1_0000..=0x10_FFFF).contains(&code)
    })
}

/// Whether it is a valid attribute name: only allowed characters, no reserved prefix, and no
/// leading, trailing or repeated period.
fn is_valid_name(name: &str) -> bool {
    const ALLOWED: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-.";
    let lower = name.to_lowercase();
    name.chars().all(|c| ALLOWED.contains(c))
        && (1..=256).contains(&name.chars().count())
        && !lower.starts_with("aws.")
        && !lower.starts_with("amazon.")
        && name.split('.').all(|part| !part.is_empty())
}

/// Whether the number is within the precision and range of SQS.
fn is_valid_number(number: &str) -> bool {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let mantissa = mantissa.trim_start_matches(['-', '+']);
    let point = mantissa.find('.').unwrap_or(mantissa.len());
    let Ok(exponent) = exponent.parse::<i64>() else { return false };
    // Digits and their powers of ten, the zeros left out.
    let digits = mantissa.chars().filter(char::is_ascii_digit).enumerate();
    let powers: Vec<(char, i64)> = digits
        .map(|(at, digit)| {
            (digit, i64::try_from(point).unwrap() - 1 - i64::try_from(at).unwrap() + exponent)
        })
        .filter(|(digit, _)| *digit != '0')
        .collect();
    let (Some((first, highest)), Some((_, lowest))) = (powers.first(), powers.last()) else {
        return true;
    };
    let is_maximum = *highest == 126 && powers.len() == 1 && *first == '1';
    highest - lowest < 38 && *highest >= -128 && (*highest < 126 || is_maximum)
}

/// The oracle: the defect code of every limit that the message breaks.
fn faults(message: &Message, destination: &Destination) -> BTreeSet<&'static str> {
    let mut faults = BTreeSet::new();
    let mut fault_if =
        |is_fault: bool, code: &'static str| _ = is_fault.then(|| faults.insert(code));
    fault_if(message.payload.is_empty(), "empty_payload");
    fault_if(!is_xml(&message.payload), "invalid_character");

    let mut attributes = vec![
        ("message_id".to_owned(), message.message_id.to_string()),
        ("message_type".to_owned(), message.message_type.clone()),
    ];
    let optional = [
        ("content_type", Some(message.content_type.clone())),
        ("correlation_id", message.correlation_id.clone()),
        ("traceparent", message.traceparent.clone()),
    ];
    for (name, value) in optional {
        attributes.extend(value.filter(|v| !v.is_empty()).map(|value| (name.to_owned(), value)));
    }
    let own: Vec<String> = attributes.iter().map(|(name, _)| name.clone()).collect();
    match serde_json::from_str::<BTreeMap<String, Box<RawValue>>>(&message.headers) {
        Ok(headers) => {
            for (name, value) in headers {
                fault_if(!is_valid_name(&name) || own.contains(&name), "invalid_attribute_name");
                let value = match value.get() {
                    text if text.starts_with('"') => serde_json::from_str(text).unwrap(),
                    "null" | "true" | "[]" | "{}" => String::new(),
                    number => {
                        fault_if(!is_valid_number(number), "invalid_attribute_value");
                        number.to_owned()
                    }
                };
                fault_if(value.is_empty(), "invalid_attribute_value");
                attributes.push((name, value));
            }
        }
        Err(_) => fault_if(true, "invalid_headers"),
    }
    fault_if(attributes.iter().any(|(_, value)| !is_xml(value)), "invalid_character");
    // The optional attributes, in the order in which they are dropped.
    for (name, only) in [("content_type", Some("application/json")), ("traceparent", None)] {
        if attributes.len() > 10 && own.iter().any(|it| it == name) {
            attributes.retain(|(it, value)| it != name || only.is_some_and(|only| value != only));
        }
    }
    fault_if(attributes.len() > 10, "too_many_attributes");
    // `String` and `Number` have six letters each.
    let of_attributes: usize =
        attributes.iter().map(|(name, value)| name.len() + 6 + value.len()).sum();
    fault_if(message.payload.len() + of_attributes > destination.max_bytes, "too_large");
    faults
}

/// Recounts the entry's bytes, and checks it against every limit.
fn assert_within_limits(entry: &Entry, destination: &Destination) {
    let counted = entry.attributes.iter().map(|attribute| {
        assert!(
            is_valid_name(&attribute.name)
                && !attribute.value.is_empty()
                && is_xml(&attribute.value)
        );
        assert!(attribute.data_type != AttributeType::Number || is_valid_number(&attribute.value));
        attribute.name.len() + attribute.data_type.as_str().len() + attribute.value.len()
    });
    assert_eq!(entry.bytes, entry.message.payload.len() + counted.sum::<usize>());
    assert!(entry.bytes <= destination.max_bytes && entry.attributes.len() <= 10);
    let names: BTreeSet<_> = entry.attributes.iter().map(|attribute| &attribute.name).collect();
    assert_eq!(names.len(), entry.attributes.len(), "each name once");
    let is_fifo = destination.target.is_fifo();
    assert_eq!(entry.deduplication_id.is_some(), is_fifo);
    assert!(entry.group_id.is_some() || !is_fifo, "FIFO demands a group");
    for id in entry.group_id.iter().chain(&entry.deduplication_id) {
        assert!((1..=128).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_graphic()), "{id}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_message_is_accepted_exactly_if_the_oracle_finds_no_fault(
        message in message(),
        destination in destination(),
    ) {
        let faults = faults(&message, &destination);
        match Entry::prepare(message.clone(), &destination, None) {
            Ok(entry) => {
                prop_assert!(faults.is_empty(), "{faults:?} of {message:?}");
                prop_assert_eq!(&entry.message, &message, "the message is sent unchanged");
                assert_within_limits(&entry, &destination);
            }
            Err(rejected) => {
                let (code, text) = (rejected.defect.code(), rejected.defect.to_string());
                prop_assert!(text.len() < 1_000 && text.lines().count() == 1, "{text}");
                prop_assert!(faults.contains(code), "{code} is not among {faults:?} of {message:?}");
                prop_assert_eq!(rejected.message, message, "the message is returned unchanged");
            }
        }
    }
}
