//! An object of a file: a message as `outbox.enqueue` takes it, a row of a view or an archive, or an answer of `outbox show`
//! with several.

use std::cell::Cell;
use std::fmt;

use outbox::{NewMessage, json_problem};
use serde::de::value::MapAccessDeserializer;
use serde::de::{
    DeserializeSeed, Error, IgnoredAny, IntoDeserializer, MapAccess, SeqAccess, Visitor,
};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use uuid::Uuid;

use super::psql::Clues;

/// The highest limit that a destination can have.
const MAX_PAYLOAD_BYTES: usize = 16 << 20;

/// The limit for the text of any other field. Headers may have 1 MiB, and escapes make them longer.
const MAX_FIELD_BYTES: u64 = 4 << 20;

/// An error quotes an unknown key, so keys must be short.
const MAX_KEY_BYTES: usize = 256;

/// The limit for an object's list `messages`, which is held in memory.
const MAX_LISTED: usize = 100_000;

/// The messages of one object.
pub(super) struct Given {
    pub(super) messages: Vec<Written>,
    pub(super) clues: Clues,
}

/// A message as it is written.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Written {
    /// The message without its headers.
    pub(super) message: NewMessage,
    /// Raw, because a parser would round their numbers.
    pub(super) headers: Option<Box<RawValue>>,
    pub(super) created_at: Option<String>,
}

/// Fields of rows and replies that no producer sets. They are ignored.
const OF_THE_ROW: &[&str] = &[
    "advice",
    "age_seconds",
    "ahead_id",
    "attempts",
    "audit",
    "audit_is_cut",
    "broker_message_id",
    "can_redrive",
    "claimed_by",
    "dead_at",
    "dead_reason",
    "dispatched_at",
    "ended_early",
    "first_due_at",
    "first_failed_at",
    "holds_group",
    "last_error",
    "last_error_code",
    "locked_until",
    "lost_claims",
    "message_id_generated",
    "next",
    "padding",
    "replay_id",
    "status",
    "waits_for",
    "claim_token",
];

/// Parses one object.
#[derive(Clone, Copy)]
pub(super) struct Object<'a> {
    /// How many more bytes the current field may have. The input counts it down, and fails at 0.
    n_left: &'a Cell<u64>,
    is_listed: bool,
}

impl<'a> Object<'a> {
    pub(super) fn new(n_left: &'a Cell<u64>) -> Self {
        Self { n_left, is_listed: false }
    }
}

impl<'de> DeserializeSeed<'de> for Object<'_> {
    type Value = Given;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Given, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = Given;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object with destination, message_type and payload")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Given, A::Error> {
        let mut fields = Fields::of(map, self.n_left);
        fields.advance()?;
        if self.is_listed || fields.name.as_deref() != Some("messages") {
            let message = NewMessage::deserialize(MapAccessDeserializer::new(&mut fields))?;
            return Ok(fields.into_given(message));
        }
        let messages = fields.map.next_value_seed(List(Self { is_listed: true, ..self }))?;
        while fields.map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok(Given { messages, clues: Clues { is_time_in_z: Some(true), ..Clues::default() } })
    }
}

/// Parses the list `messages` of `outbox show`.
struct List<'a>(Object<'a>);

impl<'de> DeserializeSeed<'de> for List<'_> {
    type Value = Vec<Written>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Vec<Written>, D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for List<'_> {
    type Value = Vec<Written>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array of messages")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<Written>, A::Error> {
        let mut messages = Vec::new();
        while let Some(given) = list.next_element_seed(self.0)? {
            messages.extend(given.messages);
            if messages.len() > MAX_LISTED {
                return Err(A::Error::custom(format!(
                    "messages has more than {MAX_LISTED} entries; write one message per line"
                )));
            }
        }
        Ok(messages)
    }
}

/// Passes on the fields that a producer sets. All rules about them are those of [`NewMessage`].
struct Fields<'a, A> {
    map: A,
    n_left: &'a Cell<u64>,
    /// That of the next field.
    name: Option<String>,
    last_name: String,
    /// Whether it has a field that only exports have.
    is_of_row: bool,
    has_payload: bool,
    headers: Option<Box<RawValue>>,
    lacks_headers: bool,
    created_at: Option<String>,
    payload_bytes: Option<usize>,
    /// The message id that a replayed row was published with.
    sent_as: Option<Uuid>,
    clues: Clues,
}

impl<'de, 'a, A: MapAccess<'de>> Fields<'a, A> {
    fn of(map: A, n_left: &'a Cell<u64>) -> Self {
        Self {
            map,
            n_left,
            name: None,
            last_name: String::new(),
            is_of_row: false,
            has_payload: false,
            headers: None,
            lacks_headers: false,
            created_at: None,
            payload_bytes: None,
            sent_as: None,
            clues: Clues { has_jsonb_order: true, ..Clues::default() },
        }
    }

    fn into_given(self, mut message: NewMessage) -> Given {
        let Self { headers, created_at, mut clues, .. } = self;
        message.message_id = self.sent_as.or(message.message_id);
        let stated = self.payload_bytes.filter(|_| message.payload.contains('\\'));
        clues.has_stated_size = stated.map(|n_bytes| n_bytes == message.payload.len());
        clues.is_time_in_z = created_at.as_ref().map(|time| time.ends_with('Z'));
        Given { messages: vec![Written { message, headers, created_at }], clues }
    }

    /// Goes on to the next field of a [`NewMessage`], unless one is at hand.
    fn advance(&mut self) -> Result<(), A::Error> {
        while self.name.is_none() {
            let Some(name) = self.next_name()? else { return Ok(()) };
            match name.as_str() {
                "header_names" => {
                    self.lacks_headers = !self.value::<Vec<IgnoredAny>>(&name)?.is_empty();
                }
                "id" => {
                    // An export has the row's number here. Anything else was meant to identify the message.
                    let id = self.raw(&name)?;
                    if !is_number(&id) && id.get() != "null" {
                        return Err(A::Error::custom(
                            "the key id cannot be set, because the database assigns it; put your own UUID in message_id",
                        ));
                    }
                }
                "created_at" => {
                    let raw = self.raw(&name)?;
                    let time = serde_json::from_str(raw.get());
                    self.created_at = time.unwrap_or_else(|_| Some(raw.get().to_owned()));
                }
                "payload_bytes" => self.payload_bytes = self.raw(&name)?.get().parse().ok(),
                "erased_at" => {
                    if self.raw(&name)?.get() != "null" {
                        return Err(A::Error::custom(
                            "the message was erased, so it can't be sent again; leave out rows with erased_at",
                        ));
                    }
                }
                "sent_as" => self.sent_as = self.value(&name)?,
                _ if OF_THE_ROW.contains(&name.as_str()) => {
                    self.map.next_value::<IgnoredAny>()?;
                    self.is_of_row = true;
                }
                _ => self.name = Some(name),
            }
        }
        Ok(())
    }

    fn next_name(&mut self) -> Result<Option<String>, A::Error> {
        let Some(name) = self.bounded("a key", A::next_key::<String>)? else { return Ok(None) };
        if name.len() > MAX_KEY_BYTES {
            return Err(A::Error::custom(format!("a key is longer than {MAX_KEY_BYTES} bytes")));
        }
        self.clues.has_jsonb_order &= (self.last_name.len(), &self.last_name) < (name.len(), &name);
        self.last_name.clone_from(&name);
        Ok(Some(name))
    }

    fn raw(&mut self, name: &str) -> Result<Box<RawValue>, A::Error> {
        self.bounded(name, A::next_value)
    }

    fn value<T: for<'t> Deserialize<'t>>(&mut self, name: &str) -> Result<T, A::Error> {
        serde_json::from_str(self.raw(name)?.get()).map_err(|error| wrong(name, &error))
    }

    /// Stops reading at the limit, so that an oversized field is never held in memory.
    fn bounded<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&mut A) -> Result<T, A::Error>,
    ) -> Result<T, A::Error> {
        self.n_left.set(MAX_FIELD_BYTES);
        let read = read(&mut self.map);
        if self.n_left.replace(u64::MAX) == 0 {
            let limit = MAX_FIELD_BYTES >> 20;
            return Err(A::Error::custom(format!("{name} is longer than {limit} MiB")));
        }
        read
    }

    /// A payload is a text. One that is given as JSON becomes its text, digit for digit.
    fn payload(&mut self) -> Result<String, A::Error> {
        let raw: Box<RawValue> = self.map.next_value()?;
        let payload = match raw.get() {
            "null" => {
                Err(A::Error::custom("the payload is null; give a string or another JSON value"))?
            }
            text if text.starts_with('"') => {
                serde_json::from_str(text).map_err(|error| wrong::<A::Error>("payload", &error))?
            }
            json => {
                self.clues.has_spaced_payload = json.contains("\": ");
                without_blanks(json)
            }
        };
        if payload.len() > MAX_PAYLOAD_BYTES {
            return Err(A::Error::custom(format!(
                "the payload has {} bytes, and no destination allows more than {} MiB",
                payload.len(),
                MAX_PAYLOAD_BYTES >> 20
            )));
        }
        Ok(payload)
    }

    /// Some exports leave out the payload or the headers, which would be lost.
    fn check_complete(&self) -> Result<(), A::Error> {
        let lacks_payload = self.is_of_row && !self.has_payload;
        if lacks_payload || (self.lacks_headers && self.headers.is_none()) {
            let what = if lacks_payload {
                "payload, which outbox list and the view message_status leave out"
            } else {
                "headers"
            };
            return Err(A::Error::custom(format!(
                "the message was exported without its {what}; export rows of outbox.message, or \
                 use outbox show ID --payload --headers --output ndjson"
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
        if name == "payload" {
            return seed.deserialize(self.payload()?.into_deserializer());
        }
        let raw = self.raw(&name)?;
        let no_headers = || Value::Object(serde_json::Map::new());
        let value = match name.as_str() {
            "message_group" | "correlation_id" if is_number(&raw) => {
                seed.deserialize(Value::from(raw.get()))
            }
            "headers" if raw.get() == "null" => seed.deserialize(no_headers()),
            "headers" if raw.get().starts_with('{') => {
                self.headers = Some(raw);
                seed.deserialize(no_headers())
            }
            _ => seed.deserialize(&mut serde_json::Deserializer::from_reader(raw.get().as_bytes())),
        };
        value.map_err(|error| wrong(&name, &error))
    }
}

fn wrong<E: Error>(name: &str, error: &serde_json::Error) -> E {
    E::custom(format!("{} in {name}", json_problem(error, None)))
}

fn is_number(raw: &RawValue) -> bool {
    raw.get().starts_with(|c: char| c == '-' || c.is_ascii_digit())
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

    fn written(text: &str) -> Result<Vec<Written>, String> {
        let mut parser = serde_json::Deserializer::from_str(text);
        let given = Object::new(&Cell::new(u64::MAX)).deserialize(&mut parser);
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
        let [Written { message, headers, created_at }] = &written(row).unwrap()[..] else {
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
