//! CBOR to JSON values and back, so that the endpoint and its tests need only one kind of value.

use aws_smithy_cbor::data::Type;
use aws_smithy_cbor::{Decoder, Encoder};
use serde_json::{Map, Value};

/// A timestamp becomes its seconds since 1970. `None` for a type that no request of the relay has,
/// or for bytes left over.
pub(super) fn decode(bytes: &[u8]) -> Option<Value> {
    let mut decoder = Decoder::new(bytes);
    read(&mut decoder).filter(|_| decoder.position() == bytes.len())
}

fn read(decoder: &mut Decoder<'_>) -> Option<Value> {
    match decoder.datatype().ok()? {
        Type::String | Type::StringIndef => Some(decoder.string().ok()?.into()),
        Type::Tag => Some(decoder.timestamp().ok()?.as_secs_f64().into()),
        Type::Array | Type::ArrayIndef => {
            let length = decoder.list().ok()?;
            items(decoder, length, read).map(Value::Array)
        }
        Type::Map | Type::MapIndef => {
            let length = decoder.map().ok()?;
            let pairs = items(decoder, length, |it| Some((it.string().ok()?, read(it)?)))?;
            Some(Map::from_iter(pairs).into())
        }
        _ => None,
    }
}

/// The items of a list or map. Without a length, they end at a break.
fn items<T>(
    decoder: &mut Decoder<'_>,
    length: Option<u64>,
    item: impl Fn(&mut Decoder<'_>) -> Option<T>,
) -> Option<Vec<T>> {
    if let Some(length) = length {
        return (0..length).map(|_| item(decoder)).collect();
    }
    let mut items = Vec::new();
    while !matches!(decoder.datatype().ok()?, Type::Break) {
        items.push(item(decoder)?);
    }
    decoder.set_position(decoder.position() + 1);
    Some(items)
}

pub(super) fn encode(value: &Value) -> Vec<u8> {
    let mut encoder = Encoder::new(Vec::new());
    write(&mut encoder, value);
    encoder.into_writer()
}

fn write(encoder: &mut Encoder, value: &Value) {
    match value {
        Value::Null => _ = encoder.null(),
        Value::Bool(flag) => _ = encoder.boolean(*flag),
        Value::Number(number) => _ = encoder.long(number.as_i64().expect("a whole number")),
        Value::String(text) => _ = encoder.str(text),
        Value::Array(items) => {
            encoder.array(items.len());
            for item in items {
                write(encoder, item);
            }
        }
        Value::Object(members) => {
            encoder.map(members.len());
            for (name, member) in members {
                write(encoder.str(name), member);
            }
        }
    }
}
