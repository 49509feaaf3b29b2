//! Splits a JSON object without rewriting its values, so that a payload inside it keeps its spaces
//! and digits.

use std::collections::BTreeMap;
use std::ops::Range;

use serde_json::value::RawValue;

const SPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// A JSON object. A struct with `Deserialize` would also accept an array.
pub(crate) struct RawObject<'a> {
    json: &'a str,
    members: BTreeMap<String, &'a RawValue>,
}

impl<'a> RawObject<'a> {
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
        self.span(name).map(|span| &self.json[span])
    }

    /// The object's JSON without this member, whose name must not contain a quote.
    pub(crate) fn without(&self, name: &str) -> Option<String> {
        let span = self.span(name)?;
        let before = self.json[..span.start].rsplitn(3, '"').last()?; // Up to the name's opening quote.
        let after = &self.json[span.end..];
        Some(match before.trim_end_matches(SPACE).strip_suffix(',') {
            Some(before) => [before, after].concat(),
            None => [before, after.strip_prefix(',').unwrap_or(after)].concat(),
        })
    }

    /// Where a member's JSON is, with the space around it.
    fn span(&self, name: &str) -> Option<Range<usize>> {
        let value = self.raw(name)?;
        // The value is a slice of `json`.
        let start = value.as_ptr().addr() - self.json.as_ptr().addr();
        let before = self.json[..start].trim_end_matches(SPACE);
        let after = self.json[start + value.len()..].trim_start_matches(SPACE);
        Some(before.len()..self.json.len() - after.len())
    }

    /// A member's contents, if it is a string.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        serde_json::from_str(self.raw(name)?).ok()
    }
}
