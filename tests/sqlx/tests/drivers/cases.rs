//! Reads clients/cases.json, whose format clients/README.md explains.

use outbox_producer::NewMessage;
use serde_json::Value;

/// `make check-examples ONLY=producers` builds a copy of this workspace, and names the checkout.
fn file() -> Value {
    let checkout = std::env::var("CHECKOUT").unwrap_or_else(|_| "../..".to_owned());
    serde_json::from_slice(&std::fs::read(checkout + "/clients/cases.json").unwrap()).unwrap()
}

pub(crate) fn list(name: &str) -> Vec<Value> {
    file()[name].as_array().unwrap().clone()
}

pub(crate) struct Given {
    pub(crate) message: NewMessage,
    pub(crate) bytes: Option<Vec<u8>>,
}

/// Fails for a value that Rust's types rule out.
pub(crate) fn given(fields: &Value) -> serde_json::Result<Given> {
    let (mut message, mut bytes) = (file()["defaults"].take(), None);
    for (name, value) in fields.as_object().unwrap() {
        if let Some(hex) = value["$bytes"].as_str() {
            let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
            bytes =
                Some((0..hex.len()).step_by(2).map(byte).collect::<Vec<_>>().repeat(times(value)));
        } else {
            message[name] = plain(value);
        }
    }
    Ok(Given { message: serde_json::from_value(message)?, bytes })
}

/// A field's value as a Rust program passes it, which is mostly as text.
pub(crate) fn plain(value: &Value) -> Value {
    if let Some(text) = value["$repeat"].as_str() {
        return text.repeat(times(value)).into();
    }
    if let Some(json) = value.get("$json").or(value.is_number().then_some(value)) {
        return json.to_string().into();
    }
    ["$uuid", "$bigint", "$time"].iter().find_map(|key| value.get(key)).unwrap_or(value).clone()
}

fn times(value: &Value) -> usize {
    value["times"].as_u64().unwrap_or(1).try_into().unwrap()
}
