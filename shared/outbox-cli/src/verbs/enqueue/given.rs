//! An object of a file: a message as `outbox.enqueue` takes it, as an archive or `outbox show` has it, or an answer of
//! `outbox show` with several.

use std::fmt;

use outbox::{NewMessage, json_problem};
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, Error, IgnoredAny, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

/// The messages of one object.
pub(super) struct Given(pub(super) Vec<Written>);

/// A message as it is written.
#[derive(Debug)]
pub(super) struct Written {
    pub(super) message: NewMessage,
    /// Its headers, digit for digit; in the message their numbers are rounded.
    pub(super) headers: Option<Box<RawValue>>,
}

/// Fields of rows and replies that no producer sets. They are ignored.
const OF_THE_ROW: &[&str] = &[
    "advice",
    "age_seconds",
    "ahead_id",
    "attempts",
    "audit",
    "broker_message_id",
    "can_redrive",
    "claimed_by",
    "created_at",
    "dead_at",
    "dead_reason",
    "dispatched_at",
    "ended_early",
    "first_failed_at",
    "holds_group",
    "last_error",
    "last_error_code",
    "locked_until",
    "lost_claims",
    "message_id_generated",
    "next",
    "padding",
    "payload_bytes",
    "status",
    "waits_for",
    "claim_token",
];

impl<'de> Deserialize<'de> for Given {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Object;
        impl<'de> Visitor<'de> for Object {
            type Value = Given;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("an object with destination, message_type and payload")
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Given, A::Error> {
                let mut headers = None;
                let mut fields = Fields::of(map, &mut headers);
                fields.advance()?;
                if fields.name.as_deref() != Some("messages") {
                    let message = NewMessage::deserialize(MapAccessDeserializer::new(fields))?;
                    return Ok(Given(vec![Written { message, headers }]));
                }
                let given: Vec<Given> = fields.map.next_value()?;
                while fields.map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
                Ok(Given(given.into_iter().flat_map(|Given(messages)| messages).collect()))
            }
        }
        deserializer.deserialize_map(Object)
    }
}

/// The fields that a producer sets. All rules about them are those of [`NewMessage`].
struct Fields<'h, A> {
    map: A,
    /// That of the next field.
    name: Option<String>,
    is_of_row: bool,
    has_payload: bool,
    headers: &'h mut Option<Box<RawValue>>,
    lacks_headers: bool,
}

impl<'de, 'h, A: MapAccess<'de>> Fields<'h, A> {
    fn of(map: A, headers: &'h mut Option<Box<RawValue>>) -> Self {
        let is_of_row = false;
        let has_payload = false;
        let lacks_headers = false;
        Self { map, name: None, is_of_row, has_payload, headers, lacks_headers }
    }

    /// Goes on to the next field, unless one is at hand.
    fn advance(&mut self) -> Result<(), A::Error> {
        while self.name.is_none() {
            let Some(name) = self.map.next_key::<String>()? else { return Ok(()) };
            if name == "header_names" {
                self.lacks_headers = !self.map.next_value::<Vec<IgnoredAny>>()?.is_empty();
            } else if name == "id" {
                // An export has the row's number here. Anything else was meant to identify the message.
                if !matches!(self.map.next_value()?, Value::Number(_) | Value::Null) {
                    return Err(A::Error::custom(
                        "the key id cannot be set, because the database assigns it; put your own UUID in message_id",
                    ));
                }
            } else if OF_THE_ROW.contains(&name.as_str()) {
                self.map.next_value::<IgnoredAny>()?;
                self.is_of_row |= name == "status";
            } else {
                self.name = Some(name);
            }
        }
        Ok(())
    }

    /// What `outbox list` and `outbox show` leave out unless told otherwise would be lost.
    fn check_complete(&self) -> Result<(), A::Error> {
        let lacks_payload = self.is_of_row && !self.has_payload;
        if lacks_payload || (self.lacks_headers && self.headers.is_none()) {
            let what = if lacks_payload { "payload" } else { "headers" };
            return Err(A::Error::custom(format!(
                "the message was exported without its {what}; export it with outbox show ID \
                 --payload --headers --output ndjson"
            )));
        }
        Ok(())
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Fields<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        self.advance()?;
        let Some(name) = &self.name else {
            self.check_complete()?;
            return Ok(None);
        };
        self.has_payload |= name == "payload";
        seed.deserialize(name.as_str().into_deserializer()).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        let name = self.name.take().unwrap_or_default();
        let raw: Box<RawValue> = self.map.next_value()?;
        let problem = |error| A::Error::custom(format!("{} in {name}", json_problem(&error, None)));
        let is_number = raw.get().starts_with(|c: char| c == '-' || c.is_ascii_digit());
        let value = match name.as_str() {
            "payload" => Value::String(text_of::<A::Error>(&raw)?),
            "message_group" | "correlation_id" if is_number => raw.get().into(),
            "headers" if raw.get() == "null" => Value::Object(serde_json::Map::new()),
            "headers" => serde_json::from_str(self.headers.insert(raw).get()).map_err(problem)?,
            _ => serde_json::from_str(raw.get()).map_err(problem)?,
        };
        seed.deserialize(value).map_err(problem)
    }
}

/// A payload is a text. One that is given as JSON becomes its text, digit for digit.
fn text_of<E: Error>(payload: &RawValue) -> Result<String, E> {
    match payload.get() {
        "null" => Err(E::custom("the payload is null; give a string or another JSON value")),
        text if text.starts_with('"') => {
            serde_json::from_str(text).map_err(|error| E::custom(json_problem(&error, None)))
        }
        json => Ok(without_blanks(json)),
    }
}

/// JSON on one line, with nothing between its parts.
fn without_blanks(json: &str) -> String {
    let mut is_text = false;
    let mut is_escaped = false;
    let is_kept = |c: &char| {
        let was_text = is_text;
        is_text ^= *c == '"' && !is_escaped;
        is_escaped = was_text && *c == '\\' && !is_escaped;
        was_text || !c.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<NewMessage>, String> {
        let messages = |Given(given)| given.into_iter().map(|Written { message, .. }| message);
        serde_json::from_str(text)
            .map(|it| messages(it).collect())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_payload_given_as_json_is_its_text_digit_for_digit() {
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
    fn a_field_of_another_type_is_read_if_its_meaning_is_clear_and_else_named() {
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
    fn what_an_archive_and_show_have_of_a_message_is_enqueued_without_its_history() {
        let row = r#"{"id":7,"message_id":"6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d","destination":"d","message_group":null,
            "message_type":"t","status":"dead","attempts":3,"header_names":["a"],"headers":{"a":"b"},"payload":"p",
            "created_at":"2026-11-30T18:00:00.123456Z","waits_for":[],"next":["outbox redrive 7"]}"#;
        let [message] = &read(row).unwrap()[..] else { panic!("one message") };
        assert_eq!((message.payload.as_str(), message.headers.len()), ("p", 1));
        assert!(message.message_id.is_some());
        let answer = format!(r#"{{"audit":[{{"a":1}}],"messages":[{row},{row}],"advice":"x"}}"#);
        assert_eq!(read(&answer).unwrap().len(), 2);
        assert_eq!(read(r#"{"messages":[],"audit":[]}"#).unwrap(), []);
    }

    #[test]
    fn a_message_that_was_printed_without_its_content_is_not_enqueued_without_it() {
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
}
