//! The fields of one message. Those that only an export has are checked or skipped.

use outbox::{NewMessage, json_problem};
use outbox_runtime::advice::Command;
use serde::Deserialize;
use serde::de::{DeserializeSeed, Error, IgnoredAny, IntoDeserializer, MapAccess};
use serde_json::Value;
use serde_json::value::RawValue;
use uuid::Uuid;

use super::{FileMessage, ParsedObject};

/// The highest limit that a destination can have.
const MAX_PAYLOAD_BYTES: usize = 16 << 20;

/// For the text of any other field. Headers may have 1 MiB, and escapes make them longer.
const MAX_FIELD_BYTES: usize = 4 << 20;

/// An error quotes an unknown key, so keys must be short.
const MAX_KEY_BYTES: usize = 256;

/// What our exports have in `status`.
const STATUSES: [&str; 4] = ["pending", "claimed", "dispatched", "dead"];

/// Fields of rows and replies that no producer sets. They are ignored.
const IGNORED_FIELDS: &[&str] = &[
    "advice",
    "age_seconds",
    "ahead_id",
    "attempts",
    "attempts_since",
    "audit",
    "audit_is_cut",
    "broker_message_id",
    "can_redrive",
    "claimed_by",
    "copies",
    "copies_are_cut",
    "dead_at",
    "dead_reason",
    "dispatched_at",
    "due_in_seconds",
    "ended_early",
    "enqueued_as",
    "enqueued_by",
    "excerpt",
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
    "pending_status",
    "replay_id",
    "skip_to",
    "waits_for",
    "was_redriven",
    "claim_token",
];

/// Passes on the fields that a producer sets. All rules about them are those of [`NewMessage`].
pub(super) struct ProducerFields<A> {
    map: A,
    /// The name of the next field.
    name: Option<String>,
    /// Whether it has a field that only exports have.
    is_of_row: bool,
    has_payload: bool,
    headers: Option<Box<RawValue>>,
    lacks_headers: bool,
    created_at: Option<String>,
    payload_bytes: Option<usize>,
    /// The message id that a replayed row was published with.
    sent_as: Option<Uuid>,
}

impl<'de, A: MapAccess<'de>> ProducerFields<A> {
    pub(super) fn of(map: A) -> Self {
        Self {
            map,
            name: None,
            is_of_row: false,
            has_payload: false,
            headers: None,
            lacks_headers: false,
            created_at: None,
            payload_bytes: None,
            sent_as: None,
        }
    }

    pub(super) fn into_map(self) -> A {
        self.map
    }

    pub(super) fn into_given(self, mut message: NewMessage) -> ParsedObject {
        let Self { headers, created_at, payload_bytes, .. } = self;
        message.message_id = self.sent_as.or(message.message_id);
        ParsedObject {
            has_doubled_backslashes: payload_bytes.is_some_and(|n| is_doubled(&message.payload, n)),
            messages: vec![FileMessage { message, headers, created_at }],
        }
    }

    /// Goes on to the next field of a [`NewMessage`], unless one is at hand. Returns its name.
    pub(super) fn advance(&mut self) -> Result<Option<&str>, A::Error> {
        while self.name.is_none() {
            let Some(name) = self.next_name()? else { break };
            match name.as_str() {
                "header_names" => {
                    self.lacks_headers = !self.value::<Vec<IgnoredAny>>(&name)?.is_empty();
                }
                "id" => {
                    // An export has the row's number here. Anything else was meant to identify the
                    // message.
                    let id = self.raw(&name)?;
                    if !is_number(id) && id.get() != "null" {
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
                "status" => {
                    // Another outbox's status may mean that the row was sent, or must never be.
                    let status = serde_json::from_str::<String>(self.raw(&name)?.get());
                    if !status.is_ok_and(|status| STATUSES.contains(&status.as_str())) {
                        return Err(A::Error::custom(format!(
                            "status is not one of {}; export only the rows to send, and leave that \
                             column out",
                            STATUSES.join(", ")
                        )));
                    }
                    self.is_of_row = true;
                }
                "sent_as" => self.sent_as = self.value(&name)?,
                _ if IGNORED_FIELDS.contains(&name.as_str()) => {
                    self.raw(&name)?;
                    self.is_of_row = true;
                }
                _ => self.name = Some(name),
            }
        }
        Ok(self.name.as_deref())
    }

    fn next_name(&mut self) -> Result<Option<String>, A::Error> {
        let name = self.map.next_key::<String>()?;
        if name.as_ref().is_some_and(|name| name.len() > MAX_KEY_BYTES) {
            return Err(A::Error::custom(format!("a key is longer than {MAX_KEY_BYTES} bytes")));
        }
        Ok(name)
    }

    fn raw(&mut self, name: &str) -> Result<&'de RawValue, A::Error> {
        let raw: &RawValue = self.map.next_value()?;
        if raw.get().len() > MAX_FIELD_BYTES {
            let mib = MAX_FIELD_BYTES >> 20;
            return Err(A::Error::custom(format!("{name} is longer than {mib} MiB")));
        }
        Ok(raw)
    }

    fn value<T: for<'t> Deserialize<'t>>(&mut self, name: &str) -> Result<T, A::Error> {
        serde_json::from_str(self.raw(name)?.get()).map_err(|error| wrong(name, &error))
    }

    /// A payload is a text. One that is given as JSON becomes its text, digit for digit.
    fn payload(&mut self) -> Result<String, A::Error> {
        let payload = match self.map.next_value::<&RawValue>()?.get() {
            "null" => {
                Err(A::Error::custom("the payload is null; give a string or another JSON value"))?
            }
            text if text.starts_with('"') => {
                serde_json::from_str(text).map_err(|error| wrong::<A::Error>("payload", &error))?
            }
            json => without_blanks(json),
        };
        if payload.len() > MAX_PAYLOAD_BYTES {
            return Err(A::Error::custom(format!(
                "the payload has more than {} MiB, which no destination allows",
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
                 use {}",
                Command::new("show")
                    .arg("ID")
                    .flag("payload")
                    .flag("headers")
                    .option("output", "ndjson")
            )));
        }
        Ok(())
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for ProducerFields<A> {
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
            "message_group" | "correlation_id" if is_number(raw) => {
                seed.deserialize(Value::from(raw.get()))
            }
            "headers" if raw.get() == "null" => seed.deserialize(no_headers()),
            "headers" if raw.get().starts_with('{') => {
                self.headers = Some(raw.to_owned());
                seed.deserialize(no_headers())
            }
            _ => seed.deserialize(&mut serde_json::Deserializer::from_str(raw.get())),
        };
        value.map_err(|error| wrong(&name, &error))
    }
}

/// Whether the payload has its stated size only if its backslashes are read as escapes once more.
fn is_doubled(payload: &str, n_stated: usize) -> bool {
    let unescaped = || serde_json::from_str::<String>(&format!("\"{payload}\""));
    payload.len() > n_stated && unescaped().is_ok_and(|payload| payload.len() == n_stated)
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
