//! A text to find in payloads. It may be personal data, so no log or error shows it.

use std::fmt;
use std::fmt::Write;

use serde::{Deserialize, Deserializer, Serialize, de};

/// JSON's whitespace.
const SPACES: [char; 4] = [' ', '\t', '\r', '\n'];
const ANY_SPACES: &str = r"[ \t\r\n]*";

/// Part of a payload.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct PayloadText(String);

impl PayloadText {
    pub(crate) fn expose(&self) -> &str {
        &self.0
    }

    /// Whether it looks like a message id.
    pub fn is_uuid(&self) -> bool {
        uuid::Uuid::parse_str(self.0.trim()).is_ok()
    }

    /// A regular expression for Postgres that finds the text however a JSON writer spells it.
    /// Returns `None` if it has only one spelling, because an exact search is faster.
    pub(crate) fn pattern(&self) -> Option<String> {
        let text = without_indentation(&self.0);
        if text == self.0 && !text.chars().any(|c| is_structural(c) || may_be_escaped(c)) {
            return None;
        }
        // The text may have been copied from a payload that has escapes.
        let unescaped = unescaped(text).filter(|it| it != text);
        let readings = [Some(text), unescaped.as_deref()].into_iter().flatten();
        Some(readings.map(spellings).collect::<Vec<_>>().join("|"))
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
        let refusal =
            |_| de::Error::custom("`payload_contains` and `payload_matches` take a string");
        String::deserialize(deserializer).map(Self).map_err(refusal)
    }
}

/// A line that is copied from formatted JSON brings its indentation and its line end. A single
/// space is meant, such as to find the end of a word.
fn without_indentation(text: &str) -> &str {
    let trimmed = text.trim_matches(SPACES);
    let Some((before, after)) = text.split_once(trimmed).filter(|_| !trimmed.is_empty()) else {
        return text;
    };
    let n_dropped = |spaces: &str| if spaces == " " { 0 } else { spaces.len() };
    &text[n_dropped(before)..text.len() - n_dropped(after)]
}

/// The text as the inside of a JSON string, if it can be read so.
fn unescaped(text: &str) -> Option<String> {
    let quotes_escaped = text.replace("\\\"", "\"").replace('"', "\\\"");
    serde_json::from_str(&format!("\"{quotes_escaped}\"")).ok()
}

/// Allows any whitespace around JSON's punctuation, and each character's escapes.
fn spellings(text: &str) -> String {
    let mut parts = Vec::new();
    for piece in text.split_inclusive(is_structural) {
        let mark = piece.chars().next_back().filter(|&c| is_structural(c));
        let mut words = piece.strip_suffix(is_structural).unwrap_or(piece);
        if !parts.is_empty() {
            words = words.trim_start_matches(SPACES);
        }
        if mark.is_some() {
            words = words.trim_end_matches(SPACES);
        }
        parts.extend((!words.is_empty()).then(|| words.chars().map(with_escapes).collect()));
        parts.extend(mark.map(literal));
    }
    parts.join(ANY_SPACES)
}

fn is_structural(c: char) -> bool {
    ":,{}[]".contains(c)
}

/// PHP escapes `/`. Go, Gson and .NET escape the characters that matter in HTML.
fn may_be_escaped(c: char) -> bool {
    !c.is_ascii() || c.is_control() || "\"\\/<>&'+=`".contains(c)
}

/// The character itself, `\u00fc` in either case, or a short escape such as `\n`.
fn with_escapes(c: char) -> String {
    if !may_be_escaped(c) {
        return literal(c);
    }
    let (mut lower, mut upper) = (String::new(), String::new());
    for unit in c.encode_utf16(&mut [0; 2]) {
        _ = write!(lower, r"\\u{unit:04x}");
        _ = write!(upper, r"\\u{unit:04X}");
    }
    let short = match c {
        '"' | '\\' | '/' => Some(c),
        '\n' => Some('n'),
        '\r' => Some('r'),
        '\t' => Some('t'),
        '\u{8}' => Some('b'),
        '\u{c}' => Some('f'),
        _ => None,
    };
    let mut all = vec![literal(c), lower, upper];
    all.dedup();
    all.extend(short.map(|c| format!(r"\\{}", literal(c))));
    format!("(?:{})", all.join("|"))
}

/// Only letters and digits stand for themselves, so no text becomes part of the expression.
fn literal(c: char) -> String {
    if c.is_ascii_alphanumeric() { c.to_string() } else { format!(r"\U{:08x}", u32::from(c)) }
}
