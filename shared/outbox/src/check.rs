//! What can never be sent: the character, attribute and size rules of SQS and SNS.
//!
//! AWS would refuse a message that breaks one on every attempt, and its whole request with it. So
//! it is marked dead before it is sent. The rules come from the SQS pages "Message quotas" and
//! "Message metadata", and the SNS page "Message attributes", as of November 2026.

use std::collections::BTreeMap;
use std::collections::HashSet;

use serde_json::value::RawValue;

use crate::attribute::{Attribute, AttributeType};
use crate::claim_check::RESERVED_ATTRIBUTES;
use crate::defect::Defect;
use crate::destination::Destination;
use crate::limits::{MAX_ATTRIBUTE_NAME_CHARS, MAX_NUMBER_DIGITS};

pub(crate) fn payload(payload: &str) -> Result<(), Defect> {
    if payload.is_empty() {
        return Err(Defect::EmptyPayload);
    }
    characters(payload, || "the payload".to_owned())
}

pub(crate) fn size(bytes: usize, destination: &Destination) -> Result<(), Defect> {
    if bytes > destination.max_bytes {
        let limit = destination.max_bytes;
        let destination = destination.name.clone();
        return Err(Defect::TooLarge { bytes, limit, destination });
    }
    Ok(())
}

/// The headers as attributes. Numbers keep their stored digits, because a float would print 1.10 as
/// 1.1.
pub(crate) fn headers(headers: &str) -> Result<Vec<Attribute>, Defect> {
    if headers == "{}" {
        return Ok(Vec::new());
    }
    let headers: BTreeMap<String, &RawValue> =
        serde_json::from_str(headers).map_err(|_| Defect::Headers)?;
    headers.into_iter().map(|(name, value)| header(name, value.get())).collect()
}

fn header(name: String, value: &str) -> Result<Attribute, Defect> {
    let problem = match value.as_bytes().first() {
        Some(b'"') => match serde_json::from_str(value) {
            Ok(value) => return Ok(Attribute { name, data_type: AttributeType::String, value }),
            Err(_) => "is not a JSON string",
        },
        Some(b'-' | b'0'..=b'9') => match number_problem(value) {
            None => {
                let value = value.to_owned();
                return Ok(Attribute { name, data_type: AttributeType::Number, value });
            }
            Some(problem) => problem,
        },
        _ => "is neither a JSON string nor a JSON number",
    };
    Err(Defect::AttributeValue { name: shortened(&name), problem })
}

/// SQS accepts a `Number` of up to 38 significant digits, from 1e-128 to 1e126. Zeros at either end
/// don't count. Any other number is a defect. It is not sent as a `String` instead, because a
/// subscription's numeric filter would silently drop it.
fn number_problem(number: &str) -> Option<&'static str> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let mantissa = mantissa.trim_start_matches('-');
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    let digits_that_count = digits.trim_matches('0');
    let first = digits.find(|digit| digit != '0')?;
    let out_of_range = Some("is a number outside the range 1e-128 to 1e126; send it as a string");
    let Ok(exponent) = exponent.parse::<i64>() else { return out_of_range };
    // The power of ten of the first significant digit.
    let magnitude = exponent.saturating_add(place(whole.len()) - 1 - place(first));
    if digits_that_count.len() > MAX_NUMBER_DIGITS {
        Some("is a number of more than 38 digits; send it as a string")
    } else if (-128..126).contains(&magnitude) || (magnitude == 126 && digits_that_count == "1") {
        None
    } else {
        out_of_range
    }
}

fn place(at: usize) -> i64 {
    i64::try_from(at).unwrap_or(i64::MAX)
}

/// These names alone make a consumer treat the body as a pointer to S3.
pub(crate) fn no_reserved_attributes(attributes: &[Attribute]) -> Result<(), Defect> {
    match attributes.iter().find(|it| RESERVED_ATTRIBUTES.contains(&it.name.as_str())) {
        Some(Attribute { name, .. }) => {
            let problem = "is reserved for messages whose body is in S3";
            Err(Defect::AttributeName { name: name.clone(), problem })
        }
        None => Ok(()),
    }
}

pub(crate) fn attributes<'a>(
    attributes: impl IntoIterator<Item = &'a Attribute>,
) -> Result<(), Defect> {
    let mut seen = HashSet::new();
    for Attribute { name, value, .. } in attributes {
        if let Some(problem) = name_problem(name) {
            return Err(Defect::AttributeName { name: shortened(name), problem });
        }
        if !seen.insert(name.as_str()) {
            let problem = "is reserved for one of the relay's own attributes";
            return Err(Defect::AttributeName { name: name.clone(), problem });
        }
        if value.is_empty() {
            return Err(Defect::AttributeValue { name: name.clone(), problem: "is empty" });
        }
        characters(value, || format!("attribute {name:?}"))?;
    }
    Ok(())
}

pub(crate) fn name_problem(name: &str) -> Option<&'static str> {
    let starts_with = |prefix: &str| {
        name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    };
    if name.is_empty() {
        Some("is empty")
    } else if name.len() > MAX_ATTRIBUTE_NAME_CHARS {
        Some("is longer than 256 characters")
    } else if !name.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-.".contains(&b)) {
        Some("has a character other than A-Z a-z 0-9 _ - .")
    } else if starts_with("aws.") || starts_with("amazon.") {
        Some("has the prefix AWS. or Amazon., which is reserved")
    } else if name.starts_with('.') || name.ends_with('.') || name.contains("..") {
        Some("has a leading, trailing or doubled period")
    } else {
        None
    }
}

/// Shortens a name that may be invalid, so that it can't flood `last_error`.
fn shortened(name: &str) -> String {
    name.chars().take(64).collect()
}

/// #x9, #xA, #xD, #x20 to #xD7FF, #xE000 to #xFFFD, #x10000 to #x10FFFF. A Rust `char` is never a surrogate.
pub(crate) fn characters(text: &str, place: impl Fn() -> String) -> Result<(), Defect> {
    let is_carried = |c: char| match c {
        '\t' | '\n' | '\r' => true,
        c => c >= ' ' && c != '\u{FFFE}' && c != '\u{FFFF}',
    };
    match text.char_indices().find(|&(_, c)| !is_carried(c)) {
        None => Ok(()),
        Some((at, c)) => {
            Err(Defect::InvalidCharacter { place: place(), code_point: u32::from(c), at })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::tests::message;
    use crate::{Entry, Message, Target};

    fn destination(target: &str) -> Destination {
        Destination::new("orders", Target::parse(target).unwrap())
    }

    fn defect_of(target: &str, change: impl FnOnce(&mut Message)) -> Option<&'static str> {
        let mut message = message(1);
        change(&mut message);
        Entry::prepare(message, &destination(target), None)
            .err()
            .map(|rejected| rejected.defect.code())
    }

    const QUEUE: &str = "arn:aws:sqs:eu-west-1:1:q";

    #[test]
    fn an_empty_payload_is_a_defect_and_json_null_is_not() {
        assert_eq!(defect_of(QUEUE, |m| m.payload = String::new()), Some("empty_payload"));
        assert_eq!(defect_of(QUEUE, |m| m.payload = "null".into()), None);
        assert_eq!(defect_of(QUEUE, |m| m.payload = "\"\"".into()), None);
    }

    #[test]
    fn a_character_invalid_in_xml_is_a_defect_that_names_its_code_point_and_offset() {
        for payload in ["a\u{1}", "a\u{B}", "a\u{FFFE}", "a\u{FFFF}", "a\u{0}"] {
            assert_eq!(defect_of(QUEUE, |m| m.payload = payload.into()), Some("invalid_character"));
        }
        for payload in ["\t\n\r", "\u{7F}\u{D7FF}\u{E000}\u{FFFD}\u{10000}\u{10FFFF}"] {
            assert_eq!(defect_of(QUEUE, |m| m.payload = payload.into()), None);
        }
        let defect = payload("é\u{B}").unwrap_err();
        assert!(defect.to_string().contains("U+000B at byte 2"), "{defect}");
    }

    /// The payload alone would fit.
    #[test]
    fn attributes_count_against_the_limit() {
        let mut destination = destination(QUEUE);
        destination.max_bytes = 2_000;
        let mut message = message(1);
        message.payload = "x".repeat(1_990);
        let defect = Entry::prepare(message, &destination, None).unwrap_err().defect;
        assert_eq!(defect.code(), "too_large");
        assert!(defect.to_string().contains("limit of 2000"), "{defect}");
    }

    #[test]
    fn a_message_at_the_size_limit_is_accepted() {
        let mut destination = destination(QUEUE);
        let small = Entry::prepare(message(1), &destination, None).unwrap().bytes;
        destination.max_bytes = small;
        assert!(Entry::prepare(message(1), &destination, None).is_ok());
        destination.max_bytes = small - 1;
        let defect = Entry::prepare(message(1), &destination, None).unwrap_err().defect;
        assert_eq!(
            defect,
            Defect::TooLarge { bytes: small, limit: small - 1, destination: "orders".into() }
        );
    }

    #[test]
    fn more_than_eight_headers_are_a_defect() {
        let headers = |n: usize| {
            let all: BTreeMap<_, _> = (0..n).map(|i| (format!("h{i}"), "x")).collect();
            serde_json::to_string(&all).unwrap()
        };
        assert_eq!(defect_of(QUEUE, |m| m.headers = headers(8)), None);
        assert_eq!(defect_of(QUEUE, |m| m.headers = headers(9)), Some("too_many_attributes"));
        assert_eq!(defect_of(QUEUE, |m| m.headers = headers(11)), Some("too_many_attributes"));
    }

    #[test]
    fn illegal_header_names_and_values_are_defects() {
        let longest = "n".repeat(256);
        let long = "n".repeat(257);
        assert_eq!(defect_of(QUEUE, |m| m.headers = format!("{{\"{longest}\": \"x\"}}")), None);
        for name in
            ["x:trace/id", ".lead", "trail.", "a..b", "AWS.Foo", "amazon.bar", &long, "", "é"]
        {
            let headers = format!("{{\"{name}\": \"x\"}}");
            assert_eq!(
                defect_of(QUEUE, |m| m.headers = headers),
                Some("invalid_attribute_name"),
                "{name}"
            );
        }
        assert_eq!(
            defect_of(QUEUE, |m| m.headers = r#"{"message_id": "mine"}"#.into()),
            Some("invalid_attribute_name")
        );
        for value in [r#""""#, "null", "true", "[]", "{}"] {
            let headers = format!("{{\"tenant\": {value}}}");
            assert_eq!(
                defect_of(QUEUE, |m| m.headers = headers),
                Some("invalid_attribute_value"),
                "{value}"
            );
        }
        assert_eq!(defect_of(QUEUE, |m| m.headers = "[]".into()), Some("invalid_headers"));
        assert_eq!(defect_of(QUEUE, |m| m.headers = r#"{"AWSish.x": "ok"}"#.into()), None);
    }

    #[test]
    fn the_error_shows_an_invalid_header_name_and_truncates_a_long_one() {
        let long = format!("{} {}", "b".repeat(63), "e".repeat(190));
        for (name, expected) in
            [("x:trace/id", "\"x:trace/id\"".to_owned()), (&long, format!("{:?}", &long[..64]))]
        {
            let attribute = Attribute {
                name: name.to_owned(),
                data_type: AttributeType::String,
                value: "x".into(),
            };
            let error = attributes(&[attribute]).unwrap_err().to_string();
            assert!(
                error.starts_with(&format!("header name {expected} has a character")),
                "{error}"
            );
        }
    }

    #[test]
    fn the_error_for_an_invalid_header_value_stays_short_if_the_name_is_huge() {
        let headers = format!("{{\"{}\": null}}", "n".repeat(100_000));
        let text = super::headers(&headers).unwrap_err().to_string();
        assert!(text.starts_with("header \"nnn") && text.len() < 200, "{} bytes", text.len());
    }

    /// A number in range is sent as a `Number` with its digits unchanged. Any other never falls
    /// back to a `String`.
    #[test]
    fn a_number_outside_the_range_of_sqs_is_a_defect() {
        let header = |number: &str| headers(&format!("{{\"amount\": {number}}}"));
        let nines = "9".repeat(38);
        let tiny = format!("0.{}1", "0".repeat(127));
        let huge = format!("1{}", "0".repeat(126));
        for number in [
            "0",
            "0.00",
            "-0",
            "1.10",
            "-7",
            "100",
            "1e126",
            "-1E+126",
            "1e-128",
            "0e999",
            &nines,
            &tiny,
            &huge,
            &format!("{nines}000"),
            &format!("0.000{nines}"),
            &format!("{nines}e2"),
        ] {
            let attribute = header(number).unwrap().pop().unwrap();
            assert_eq!(attribute.data_type, AttributeType::Number);
            assert_eq!(attribute.value, number);
        }
        for number in [
            &format!("{nines}9"),
            &format!("0.{nines}1"),
            "1e127",
            "1.1e126",
            "2e126",
            "1e-129",
            "9.9e-129",
            &format!("{tiny}e-1"),
            &format!("{huge}0"),
            "1e99999999999999999999",
        ] {
            let defect = header(number).unwrap_err();
            assert_eq!(defect.code(), "invalid_attribute_value", "{number}");
            assert!(!defect.to_string().contains(number), "{defect}");
        }
    }
}
