//! The filter by type in JSON: one string, or a list of them.

use std::collections::BTreeSet;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// Sorts the types, so that their order makes no different request. One type is written as a
/// string, which every release reads. A release that knows no list refuses it.
pub(crate) fn to_json(types: &[String]) -> Value {
    let distinct: BTreeSet<&str> = types.iter().map(String::as_str).collect();
    match distinct.len() {
        0 => Value::Null,
        1 => types[0].as_str().into(),
        _ => distinct.into_iter().collect(),
    }
}

pub(crate) fn serialize<S: Serializer>(types: &[String], serializer: S) -> Result<S::Ok, S::Error> {
    to_json(types).serialize(serializer)
}

/// Refuses an empty list, which is more likely a mistake than a wish to select every type.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<String>, D::Error> {
    let types = match Value::deserialize(deserializer)? {
        Value::Null => return Ok(Vec::new()),
        Value::String(one) => vec![one],
        several => serde_json::from_value(several).unwrap_or_default(),
    };
    if types.is_empty() {
        return Err(D::Error::custom("message_type takes a string, or a list of at least one"));
    }
    Ok(types)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::selection::MessageSelection;

    #[test]
    fn types_are_one_string_or_a_sorted_list_and_never_an_empty_one() {
        let read = |types| serde_json::from_value::<MessageSelection>(json!({ "type": types }));
        let written = |types| json!(read(types).unwrap());
        assert_eq!(written(json!(null)), json!({}));
        assert_eq!(written(json!("a,b")), json!({"message_type": "a,b"}));
        assert_eq!(written(json!(["a", "a"])), json!({"message_type": "a"}));
        assert_eq!(written(json!(["b", "a"])), json!({"message_type": ["a", "b"]}));
        for bad in [json!([]), json!(7), json!(["a", 7])] {
            assert!(read(bad).is_err());
        }
    }
}
