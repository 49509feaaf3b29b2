//! The envelope `cloudevents`: a message as one JSON object, in the structured mode of
//! `CloudEvents` 1.0.
//!
//! Every value comes from the row, so each attempt sends the same bytes. A JSON payload is inserted
//! as it is stored, and never reformatted.

use serde::Serialize;
use serde_json::value::RawValue;

use crate::bytes;
use crate::check;
use crate::defect::Defect;
use crate::envelope::Source;
use crate::message::Message;

/// The media type of the body, and so of the attribute `content_type`.
pub(crate) const CONTENT_TYPE: &str = "application/cloudevents+json";

/// An event's attributes in the order of the specification, followed by those of the extensions
/// "distributed tracing" and "partitioning".
#[derive(Serialize)]
struct EventContext<'a> {
    specversion: &'static str,
    id: String,
    source: &'a str,
    #[serde(rename = "type")]
    message_type: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    datacontenttype: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    traceparent: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tracestate: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlationid: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partitionkey: Option<&'a str>,
}

/// The event of a message.
///
/// # Errors
/// A [`Defect`] if the payload is not the JSON that its content type says it is, or if an attribute
/// has a character that SQS and SNS do not carry, or that `CloudEvents` does not allow.
pub(crate) fn wrap(message: &Message, source: &Source) -> Result<String, Defect> {
    // An event's attribute must not be empty, so an empty text counts as absent.
    fn given(text: Option<&String>) -> Option<&str> {
        text.map(String::as_str).filter(|text| !text.is_empty())
    }

    let traceparent = given(message.traceparent.as_ref());
    let context = EventContext {
        specversion: "1.0",
        id: message.message_id.to_string(),
        source: source.as_str(),
        message_type: &message.message_type,
        datacontenttype: given(Some(&message.content_type)),
        time: message.created_at.and_then(crate::Timestamp::rfc3339),
        traceparent,
        // A trace state means nothing without its traceparent.
        tracestate: traceparent.and_then(|_| given(message.tracestate.as_ref())),
        correlationid: given(message.correlation_id.as_ref()),
        partitionkey: given(message.message_group.as_ref()),
    };

    for (place, text) in [
        ("the message type", Some(context.message_type)),
        ("the content type", context.datacontenttype),
        ("the traceparent", context.traceparent),
        ("the tracestate", context.tracestate),
        ("the correlation id", context.correlationid),
        ("the message group", context.partitionkey),
    ] {
        attribute(place, text.unwrap_or_default())?;
    }

    let is_base64 = bytes::is_base64(message);
    let is_json = match context.datacontenttype {
        _ if is_base64 => false,
        Some(content_type) if says_json(content_type) => {
            check_json(&message.payload).map(|()| true)?
        }
        Some(_) => false,
        // The JSON format says that data without a type is JSON. Anything else goes as a string.
        None => check_json(&message.payload).is_ok(),
    };

    let mut event = Vec::with_capacity(message.payload.len() + 640);
    serde_json::to_writer(&mut event, &context).expect("texts are JSON, and a Vec takes them");
    event.pop();
    event.extend_from_slice(if is_base64 { b",\"data_base64\":" } else { b",\"data\":" });
    if is_json {
        event.extend_from_slice(message.payload.as_bytes());
    } else {
        serde_json::to_writer(&mut event, &message.payload).expect("a text is JSON");
    }
    event.push(b'}');
    Ok(String::from_utf8(event).expect("JSON of texts is UTF-8"))
}

/// `CloudEvents` forbids control characters in attributes, although SQS and SNS allow some.
fn attribute(place: &str, text: &str) -> Result<(), Defect> {
    check::characters(text, || place.to_owned())?;
    match text.char_indices().find(|(_, c)| c.is_control()) {
        None => Ok(()),
        Some((at, c)) => {
            Err(Defect::ControlCharacter { place: place.to_owned(), code_point: u32::from(c), at })
        }
    }
}

/// Whether a media type declares JSON, by the rule of the JSON format: its subtype is `json`, or
/// ends with `+json`.
fn says_json(content_type: &str) -> bool {
    let media_type = content_type.split(';').next().unwrap_or_default().trim();
    let Some((_, subtype)) = media_type.split_once('/') else { return false };
    let subtype = subtype.to_ascii_lowercase();
    subtype == "json" || subtype.ends_with("+json")
}

/// Checks that the payload is one JSON value. Any depth is fine, because no tree is built.
fn check_json(payload: &str) -> Result<(), Defect> {
    match serde_json::from_str::<&RawValue>(payload) {
        Ok(_) => Ok(()),
        Err(error) => Err(Defect::NotJson { line: error.line(), column: error.column() }),
    }
}

#[cfg(test)]
mod tests;
