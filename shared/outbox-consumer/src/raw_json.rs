//! Splits a JSON object without rewriting its values, so that a payload inside it keeps its spaces and digits.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

const SPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// A JSON object. A struct with `Deserialize` would also accept an array.
pub(crate) struct Object<'a> {
    json: &'a str,
    members: BTreeMap<String, &'a RawValue>,
}

impl<'a> Object<'a> {
    pub(crate) fn parse(json: &'a str) -> Option<Self> {
        Some(Self { json, members: serde_json::from_str(json).ok()? })
    }

    /// The name and the JSON of each member.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&str, &'a str)> {
        self.members.iter().map(|(name, value)| (name.as_str(), value.get()))
    }

    /// A member's JSON.
    pub(crate) fn raw(&self, name: &str) -> Option<&'a str> {
        self.members.get(name).map(|value| value.get())
    }

    /// A member's JSON with the space around it.
    pub(crate) fn untrimmed(&self, name: &str) -> Option<&'a str> {
        let value = self.raw(name)?;
        let start = value.as_ptr().addr() - self.json.as_ptr().addr(); // The value is a slice of `json`.
        let before = self.json[..start].trim_end_matches(SPACE);
        let after = self.json[start + value.len()..].trim_start_matches(SPACE);
        Some(&self.json[before.len()..self.json.len() - after.len()])
    }

    /// A member's contents, if it is a string.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        serde_json::from_str(self.raw(name)?).ok()
    }
}
