//! Tells the relay's `CloudEvents` envelope from a producer's own event, and opens it. See
//! `docs/reference/received-messages.md`.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::raw_json::RawObject;
use crate::transport::MESSAGE_ID;

const CONTENT_TYPE: &str = "application/cloudevents+json";
const DEFAULT_SOURCE_PREFIX: &str = "/outbox/";

/// The fields that the relay writes before the data, in its order.
const FIELDS: [&str; 10] = [
    "specversion",
    "id",
    "source",
    "type",
    "datacontenttype",
    "time",
    "traceparent",
    "tracestate",
    "correlationid",
    "partitionkey",
];

/// Fields, and the message attributes that they stand for.
const ATTRIBUTES: [(&str, &str); 4] = [
    ("type", "message_type"),
    ("correlationid", "correlation_id"),
    ("traceparent", "traceparent"),
    ("tracestate", "tracestate"),
];

/// A body that is a `CloudEvents` object, from the relay or from a producer.
pub(crate) struct CloudEvent<'a> {
    body: &'a str,
    object: RawObject<'a>,
}

impl<'a> CloudEvent<'a> {
    pub(crate) fn parse(body: &'a str) -> Option<Self> {
        if !body.contains("\"specversion\"") {
            return None;
        }
        let object = RawObject::parse(body)?;
        let is_event = object.text("specversion").is_some() && object.text("id").is_some();
        is_event.then_some(Self { body, object })
    }

    pub(crate) fn text(&self, field: &str) -> Option<String> {
        self.object.text(field)
    }

    pub(crate) fn attributes(&self) -> impl Iterator<Item = (&'static str, String)> {
        ATTRIBUTES.into_iter().filter_map(|(field, name)| Some((name, self.text(field)?)))
    }

    pub(crate) fn is_envelope(&self, attributes: &BTreeMap<String, String>) -> bool {
        let agrees = |name: &str, value: Option<&str>| {
            attributes.get(name).is_none_or(|it| Some(it.as_str()) == value)
        };
        let could_be = agrees("content_type", Some(CONTENT_TYPE))
            && agrees(MESSAGE_ID, self.text("id").as_deref())
            && agrees("message_type", self.text("type").as_deref())
            && self.has_only_the_relays_fields();
        if !could_be {
            return false;
        }
        match self.text("source") {
            // Every real event has a source, so this is a shortened envelope unless its producer
            // declared it.
            None => !attributes.contains_key("content_type"),
            Some(source) if source.starts_with(DEFAULT_SOURCE_PREFIX) => true,
            // A forwarder that drops the attributes may also reformat the JSON.
            Some(_) => {
                self.has_the_relays_time()
                    && (!attributes.contains_key(MESSAGE_ID) || self.has_the_relays_layout())
            }
        }
    }

    fn has_only_the_relays_fields(&self) -> bool {
        let members = self.object.members();
        let others =
            members.filter(|(name, json)| !(FIELDS.contains(name) && json.starts_with('"')));
        matches!(others.collect::<Vec<_>>()[..], [("data" | "data_base64", _)])
    }

    fn has_the_relays_time(&self) -> bool {
        let time = self.text("time").unwrap_or_default();
        time.replace(|c: char| c.is_ascii_digit(), "0") == "0000-00-00T00:00:00.000000Z"
    }

    fn has_the_relays_layout(&self) -> bool {
        let written = |name| Some(format!("\"{name}\":{},", self.object.raw(name)?));
        let fields: String = FIELDS.into_iter().filter_map(written).collect();
        self.body.starts_with(&format!("{{{fields}\"data"))
    }

    pub(crate) fn has_base64(&self) -> bool {
        self.object.raw("data_base64").is_some()
    }

    /// The envelope's payload. Base64 may also be in `data`, if the message says that it is encoded.
    pub(crate) fn payload(&self, is_base64: bool) -> Option<String> {
        let field = if self.has_base64() { "data_base64" } else { "data" };
        let text = self.text(field).filter(|text| is_base64 || self.quotes(text));
        text.or_else(|| self.object.untrimmed(field).map(str::to_owned))
    }

    /// Whether the relay would have put this payload into a JSON string.
    fn quotes(&self, payload: &str) -> bool {
        let Some(content_type) = self.text("datacontenttype") else {
            return serde_json::from_str::<&RawValue>(payload).is_err();
        };
        let media_type = content_type.split(';').next().unwrap_or_default().trim();
        let subtype = media_type.split_once('/').unwrap_or_default().1.to_ascii_lowercase();
        subtype != "json" && !subtype.ends_with("+json")
    }
}
