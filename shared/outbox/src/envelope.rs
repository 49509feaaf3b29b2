//! A destination's options `envelope` and `source`. `cloud_event.rs` wraps the payload.

use std::fmt::Write as _;

use thiserror::Error;

/// The longest source. It is sent with every message.
const MAX_SOURCE_BYTES: usize = 1_024;

/// The envelope around a payload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Envelope {
    /// No envelope: the body is the payload.
    #[default]
    Raw,
    /// A `CloudEvents` 1.0 event, in the JSON format.
    CloudEvents {
        /// The attribute `source` of all its events.
        source: Source,
    },
}

/// The attribute `source` of an event: a URI-reference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source(String);

/// An invalid source. The error doesn't show it, because it may be a misplaced secret.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "source {problem}; allowed: a URI or a path of 1 to {MAX_SOURCE_BYTES} bytes, for example \
     \"https://shop.example.com/orders\" or \"/shop/orders\""
)]
pub struct SourceError {
    problem: &'static str,
}

impl Source {
    /// Parses the option `source`.
    pub fn parse(given: &str) -> Result<Self, SourceError> {
        let problem = if given.is_empty() {
            "is empty"
        } else if given.len() > MAX_SOURCE_BYTES {
            "is too long"
        } else if !given.bytes().all(is_of_a_uri) {
            "has a character that must be percent-encoded in a URI"
        } else if !given.split('%').skip(1).all(begins_with_two_hex_digits) {
            "has a % that is not followed by two hex digits"
        } else {
            return Ok(Self(given.to_owned()));
        };
        Err(SourceError { problem })
    }

    /// A destination's default source: `/outbox/` and its name.
    #[must_use]
    pub fn of_destination(name: &str) -> Self {
        let mut source = "/outbox/".to_owned();
        for byte in name.bytes() {
            if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
                source.push(char::from(byte));
            } else {
                _ = write!(source, "%{byte:02X}");
            }
        }
        Self(source)
    }

    /// The source as it is sent.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// RFC 3986: the characters of a URI-reference.
fn is_of_a_uri(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~:/?#[]@!$&'()*+,;=%".contains(&byte)
}

fn begins_with_two_hex_digits(text: &str) -> bool {
    text.as_bytes().get(..2).is_some_and(|two| two.iter().all(u8::is_ascii_hexdigit))
}
