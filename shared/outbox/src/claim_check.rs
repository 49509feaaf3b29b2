//! The claim check: a body too large for its destination goes to S3, and the message says where it
//! is.
//!
//! The format is that of AWS's extended clients: the body is a pointer, and an attribute has the
//! original's size. The key is derived from the row, so every attempt writes the same object.

use serde::Serialize;
use thiserror::Error;

use crate::attribute::{Attribute, AttributeType};
use crate::s3_location::{S3Location, S3LocationError};

/// The attribute that marks a body as a pointer. Its value is the real body's size in bytes.
pub(crate) const SIZE_ATTRIBUTE: &str = "ExtendedPayloadSize";

/// The extended clients treat any body with one of these attributes as a pointer. The second is the
/// name from before 2020.
pub(crate) const RESERVED_ATTRIBUTES: [&str; 2] = [SIZE_ATTRIBUTE, "SQSLargePayloadSize"];

/// The Java class that a pointer names as its type.
const POINTER_CLASS: &str = "software.amazon.payloadoffloading.PayloadS3Pointer";

/// Longer than any registered media type, and far below S3's limit for headers.
const MAX_MEDIA_TYPE_BYTES: usize = 255;

/// Where a destination's large bodies go, and from what size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimCheck {
    /// The bucket, and the prefix of all keys.
    pub location: S3Location,
    /// The largest message that is sent whole, in bytes of body and attributes. Ten attributes
    /// leave no room for the pointer's, so such a message is sent whole as long as its destination
    /// accepts it.
    pub above: usize,
}

/// Why a place for large bodies is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ClaimCheckError {
    /// It is not a bucket's address.
    #[error("claim_check: {0}")]
    Location(#[from] S3LocationError),
    /// The prefix has a character that may need escaping.
    #[error(
        "the claim_check prefix has an invalid character; allowed: ASCII letters, digits and . _ \
         - /, for example \"s3://my-bucket/outbox\""
    )]
    Prefix,
}

/// A body that must be in S3 before its message is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBody {
    /// The object's key.
    pub key: String,
    /// The body's media type, valid as an HTTP header.
    pub content_type: String,
    /// The body.
    pub body: String,
}

impl ClaimCheck {
    /// Reads the place, `s3://BUCKET` or `s3://BUCKET/PREFIX`.
    ///
    /// # Errors
    /// [`ClaimCheckError`] says what is wrong and what is allowed. It shows the value only if that
    /// is an address.
    pub fn parse(place: &str, above: usize) -> Result<Self, ClaimCheckError> {
        // Checked first, because S3Location's error would list more allowed characters.
        let prefix = place.strip_prefix("s3://").and_then(|address| address.split_once('/'));
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/".contains(&byte);
        if prefix.is_some_and(|(_, prefix)| !prefix.bytes().all(is_plain)) {
            return Err(ClaimCheckError::Prefix);
        }
        Ok(Self { location: S3Location::parse(place)?, above })
    }

    /// The body that is sent in place of the one under that key.
    pub(crate) fn pointer(&self, key: &str) -> String {
        #[derive(Serialize)]
        #[serde(rename_all = "camelCase")]
        struct S3Pointer<'a> {
            s3_bucket_name: &'a str,
            s3_key: &'a str,
        }
        let pointer = S3Pointer { s3_bucket_name: self.location.bucket(), s3_key: key };
        serde_json::to_string(&(POINTER_CLASS, pointer)).expect("texts are JSON")
    }
}

/// The media type under which a body is stored. It goes into an HTTP header, but a content type may
/// be any text. One with a line feed would make every upload fail.
pub(crate) fn media_type(content_type: &str) -> String {
    let is_printable = content_type.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    let is_one = is_printable && (1..=MAX_MEDIA_TYPE_BYTES).contains(&content_type.len());
    if is_one { content_type.to_owned() } else { "application/octet-stream".to_owned() }
}

/// The attribute with the size of the body in S3.
pub(crate) fn size_attribute(body_bytes: usize) -> Attribute {
    let name = SIZE_ATTRIBUTE.to_owned();
    let value = body_bytes.to_string();
    Attribute { name, data_type: AttributeType::Number, value }
}

#[cfg(test)]
mod tests;
