//! Removes from an error's text whatever it quotes from the messages.
//!
//! AWS sometimes quotes a message that it refuses. No payload or header value may reach
//! `last_error` or the logs that way, whatever the wording. So we remove every stretch that also
//! occurs in a payload or a header value.
//!
//! Each string and number of a JSON payload is also searched for alone, because it may come back in
//! another form. Values under four bytes stay, because they occur in any text.

use std::collections::HashMap;

use outbox::{Entry, Failure, Outcome};
use serde_json::Deserializer;
use serde_json::value::RawValue;

use crate::classify::is_listed;

/// The shortest stretch that counts as quoted. Shorter ones, such as a word or a number, occur in
/// any text.
const STRETCH: usize = 8;

/// The shortest value that is removed if it is quoted whole.
const SHORTEST_VALUE: usize = 4;

const OWN_ATTRIBUTES: [&str; 5] =
    ["message_id", "message_type", "content_type", "correlation_id", "traceparent"];

/// This crate's own error codes.
const OWN_CODES: [&str; 16] = [
    "connect_failed",
    "connect_timeout",
    "connection_lost",
    "credentials_failed",
    "credentials_misconfigured",
    "credentials_timeout",
    "invalid_endpoint",
    "listed_twice",
    "no_code",
    "no_credentials",
    "no_region",
    "not_built",
    "not_listed",
    "request_failed",
    "timeout",
    "unreadable_answer",
];

/// Removes quotes of the entries from a request's failures.
pub(crate) fn without_echoes(mut outcomes: Vec<Outcome>, request: &[Entry]) -> Vec<Outcome> {
    // Most failures of a request have the same text.
    let mut known = HashMap::new();
    for outcome in &mut outcomes {
        let Outcome::Failed(Failure { code, detail, .. }) = outcome else { continue };
        let clean = known.entry(detail.clone()).or_insert_with(|| without(detail, request));
        detail.clone_from(clean);
        *code = code_without(code, request);
    }
    outcomes
}

/// Removes quotes of the body from a failed upload's error. A body may have 16 MiB, so it is not
/// parsed as JSON.
pub(crate) fn without_body(failure: Failure, body: &[u8]) -> Failure {
    let without = |text: &str| {
        let mut repeated = vec![false; text.len()];
        mark(text, &Stretches::of(text), body, &mut repeated);
        cut(text, &repeated)
    };
    let is_clean = is_known(&failure.code) || without(&failure.code) == failure.code;
    let code = if is_clean { failure.code } else { "no_code".to_owned() };
    Failure { code, detail: without(&failure.detail), ..failure }
}

/// Replaces an unknown code with `no_code` if it quotes an entry.
pub(crate) fn code_without(code: &str, request: &[Entry]) -> String {
    let is_clean = is_known(code) || without(code, request) == code;
    if is_clean { code } else { "no_code" }.to_owned()
}

/// A known code reveals nothing, even if a message happens to contain it.
fn is_known(code: &str) -> bool {
    is_listed(code)
        || OWN_CODES.contains(&code)
        || code.strip_prefix("http_").is_some_and(|status| status.parse::<u16>().is_ok())
}

fn without(text: &str, request: &[Entry]) -> String {
    let mut repeated = vec![false; text.len()];
    let stretches = Stretches::of(text);
    for entry in request {
        for secret in secrets(entry) {
            mark(text, &stretches, secret.as_bytes(), &mut repeated);
        }
        mark_scalars(text, &stretches, &entry.message.payload, &mut repeated);
    }
    cut(text, &repeated)
}

/// The payload, its envelope and the header values. The relay's own attributes, such as ids and
/// types, are not secret.
fn secrets(entry: &Entry) -> impl Iterator<Item = &str> {
    let headers = entry.attributes.iter().filter(|it| !OWN_ATTRIBUTES.contains(&it.name.as_str()));
    let payload = [entry.message.payload.as_str()].into_iter().chain(entry.envelope.as_deref());
    headers.map(|attribute| attribute.value.as_str()).chain(payload)
}

/// The positions of each stretch in a text.
struct Stretches {
    places: HashMap<u64, Vec<usize>>,
    /// A quick filter by remainder. A payload has millions of stretches and the text only a few, so
    /// most lookups end here.
    remainders: [bool; REMAINDERS],
}

/// A prime that is far above the number of stretches in a sentence.
const REMAINDERS: usize = 8_191;

impl Stretches {
    fn of(text: &str) -> Self {
        let (mut places, mut remainders) = (HashMap::<u64, Vec<usize>>::new(), [false; REMAINDERS]);
        for (place, stretch) in rolling(text.as_bytes()) {
            places.entry(stretch).or_default().push(place);
            remainders[remainder(stretch)] = true;
        }
        Self { places, remainders }
    }

    fn places(&self, stretch: u64) -> &[usize] {
        let may_be = self.remainders[remainder(stretch)];
        may_be.then(|| self.places.get(&stretch)).flatten().map_or(&[], Vec::as_slice)
    }
}

fn remainder(stretch: u64) -> usize {
    usize::try_from(stretch % REMAINDERS as u64).expect("it is less than a usize")
}

/// Each run of eight bytes as one number, with its position.
fn rolling(text: &[u8]) -> impl Iterator<Item = (usize, u64)> {
    let numbers = text.iter().scan(0_u64, |number, byte| {
        *number = (*number << 8) | u64::from(*byte);
        Some(*number)
    });
    numbers.skip(STRETCH - 1).enumerate()
}

fn mark(text: &str, stretches: &Stretches, secret: &[u8], repeated: &mut [bool]) {
    if (SHORTEST_VALUE..STRETCH).contains(&secret.len()) {
        for (place, same) in text.as_bytes().windows(secret.len()).enumerate() {
            if same == secret {
                repeated[place..place + secret.len()].fill(true);
            }
        }
    }
    for (_, stretch) in rolling(secret) {
        for place in stretches.places(stretch) {
            repeated[*place..place + STRETCH].fill(true);
        }
    }
}

/// Marks quotes of a JSON payload's strings and numbers. Strings are compared unescaped, and
/// numbers digit for digit. Keys are ignored.
fn mark_scalars(text: &str, stretches: &Stretches, payload: &str, repeated: &mut [bool]) {
    if serde_json::from_str::<&RawValue>(payload).is_err() {
        return;
    }
    let mut rest = payload;
    while let Some(start) = rest.find(|c: char| c == '"' || c == '-' || c.is_ascii_digit()) {
        rest = &rest[start..];
        if rest.starts_with('"') {
            let mut texts = Deserializer::from_str(rest).into_iter::<String>();
            let Some(Ok(value)) = texts.next() else { return };
            rest = rest[texts.byte_offset()..].trim_start();
            if !rest.starts_with(':') {
                mark(text, stretches, value.as_bytes(), repeated);
            }
        } else {
            let is_over = |c: char| !c.is_ascii_digit() && !"+-.eE".contains(c);
            let (number, after) = rest.split_at(rest.find(is_over).unwrap_or(rest.len()));
            mark(text, stretches, number.as_bytes(), repeated);
            rest = after;
        }
    }
}

/// The text with three dots in the place of each run of marked characters.
fn cut(text: &str, repeated: &[bool]) -> String {
    let mut kept = String::new();
    let mut is_cutting = false;
    for (place, character) in text.char_indices() {
        if repeated[place..place + character.len_utf8()].contains(&true) {
            if !is_cutting {
                kept.push_str("...");
            }
            is_cutting = true;
        } else {
            kept.push(character);
            is_cutting = false;
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use outbox::{Destination, FailureClass, Message, Scope, Target};

    use super::*;

    const PAYLOAD: &str = r#"{"card": "4111-1111-1111-1111", "name": "Zoë Größenwahn"}"#;

    fn entry(payload: &str, headers: &str) -> Entry {
        let target = Target::parse("arn:aws:sqs:us-east-1:000000000000:orders").expect("an ARN");
        let message = Message {
            id: 1,
            message_id: uuid::Uuid::nil(),
            row_message_id: uuid::Uuid::nil(),
            destination: "orders".to_owned(),
            message_type: "order.placed.v1".to_owned(),
            message_group: None,
            payload: payload.to_owned(),
            content_type: "application/json".to_owned(),
            headers: headers.to_owned(),
            correlation_id: Some("order-4711".to_owned()),
            traceparent: None,
            tracestate: None,
            created_at: None,
            attempts: 1,
            lost_claims: 0,
            was_alone: false,
            has_failed: false,
        };
        Entry::prepare(message, &Destination::new("orders", target), None).expect("it can be sent")
    }

    fn clean(code: &str, detail: &str, request: &[Entry]) -> (String, String) {
        let failed = Outcome::Failed(Failure {
            class: FailureClass::Transient,
            scope: Scope::Entry,
            code: code.to_owned(),
            detail: detail.to_owned(),
        });
        match without_echoes(vec![failed], request).pop() {
            Some(Outcome::Failed(Failure { code, detail, .. })) => (code, detail),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_quoted_payload_or_header_is_redacted_however_it_is_escaped() {
        let request = [entry("other", "{}"), entry(PAYLOAD, r#"{"token":"s3cr3t","pin":"12"}"#)];
        let detail = |text: &str| clean("InternalError", text, &request).1;
        assert_eq!(detail(&format!("cannot store {PAYLOAD} today")), "cannot store ... today");
        let escaped = detail(r#"bad body: {\"card\": \"4111-1111-1111-1111\"}"#);
        assert!(!escaped.contains("4111") && escaped.starts_with("bad body: "), "{escaped}");
        assert_eq!(detail("no token s3cr3t here"), "no token ... here");
        assert_eq!(detail("Größenwahn is no name"), "... is no name");
        assert_eq!(detail("12 of 12 messages"), "12 of 12 messages", "too short to redact");
        let plain =
            "message 00000000-0000-0000-0000-000000000000 of order-4711 in application/json";
        assert_eq!(detail(plain), plain, "ids and content types are not secret");
    }

    #[test]
    fn a_short_json_value_is_redacted_at_any_depth() {
        let payload =
            r#"{"pin": "1234", "sum": 98765, "\"": 1.10, "of": [1e999, {"pw": "hunter2"}]}"#;
        let request = [entry(payload, "{}")];
        let detail = |text: &str| clean("InternalError", text, &request).1;
        assert_eq!(detail("value hunter2 is bad"), "value ... is bad");
        assert_eq!(
            detail(r#"bad: {\"pin\":\"1234\",\"sum\":98765}"#),
            r#"bad: {\"pin\":\"...\",\"sum\":...}"#
        );
        assert_eq!(detail("value 1.10 is bad"), "value ... is bad");
    }

    #[test]
    fn an_error_code_that_quotes_a_payload_is_replaced_unless_it_is_a_known_code() {
        let payload = "4111111111111111 AccessDenied connection_lost http_503 KMSAccessDenied";
        let request = [entry(payload, "{}")];
        let code = |code: &str| clean(code, "", &request).0;
        for echo in ["4111111111111111", "KMS.4111111111111111", "http_4111111111111111"] {
            assert_eq!(code(echo), "no_code");
        }
        let known = ["AccessDenied", "connection_lost", "http_503", "KMSAccessDenied"];
        for known in known.into_iter().chain(["SomethingNew", "KMS.SomethingNew"]) {
            assert_eq!(code(known), known);
        }
    }

    #[test]
    fn a_body_quoted_in_an_s3_error_is_redacted() {
        let of_s3 = |code: &str, detail: &str| {
            let class = FailureClass::DestinationFault;
            let scope = Scope::Request;
            let code = code.to_owned();
            let detail = detail.to_owned();
            let redacted = without_body(Failure { class, scope, code, detail }, PAYLOAD.as_bytes());
            (redacted.code, redacted.detail)
        };
        let (code, detail) = of_s3("AccessDenied", "not 4111-1111-1111-1111, by policy");
        assert_eq!((&*code, &*detail), ("AccessDenied", "not ..., by policy"));
        assert_eq!(of_s3("4111-1111-1111", "").0, "no_code");
        assert_eq!(of_s3("NoSuchBucket", "").0, "NoSuchBucket");
    }

    #[test]
    fn a_very_short_or_empty_error_text_is_unchanged() {
        let request = [entry(PAYLOAD, "{}")];
        assert_eq!(clean("x", "card", &request), ("x".to_owned(), "card".to_owned()));
        assert_eq!(clean("x", "", &request).1, "");
    }
}
