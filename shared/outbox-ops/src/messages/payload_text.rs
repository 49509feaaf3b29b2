//! A text to find in payloads. It may be personal data, so no log or error shows it.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, de};

/// Part of a payload.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct PayloadText(String);

impl PayloadText {
    pub(crate) fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for PayloadText {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for PayloadText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<redacted>")
    }
}

impl<'de> Deserialize<'de> for PayloadText {
    /// Serde's own error would quote a number.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let refusal = |_| de::Error::custom("`payload_contains` takes a string");
        String::deserialize(deserializer).map(Self).map_err(refusal)
    }
}
