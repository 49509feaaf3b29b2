//! The claim check: a body too large for its destination goes to S3, and the message says where it is.
//!
//! What is sent then is what AWS's own extended clients send and read: a pointer as the body, and the number of the
//! original's bytes as an attribute. The key is made of the row, so that each attempt writes the same object.

use serde::Serialize;
use thiserror::Error;

use crate::attribute::{Attribute, AttributeType};
use crate::s3_location::{S3Location, S3LocationError};

/// The attribute by which a consumer knows a pointer; its value is the number of the body's bytes.
pub(crate) const SIZE_ATTRIBUTE: &str = "ExtendedPayloadSize";

/// Attributes that make the extended clients take any body for a pointer: today's, and that of before 2020.
pub(crate) const RESERVED_ATTRIBUTES: [&str; 2] = [SIZE_ATTRIBUTE, "SQSLargePayloadSize"];

/// What the pointer says that it is: the name of a class of AWS's.
const POINTER_CLASS: &str = "software.amazon.payloadoffloading.PayloadS3Pointer";

/// Longer than any that is registered, and far from what S3 takes of headers.
const MAX_MEDIA_TYPE_BYTES: usize = 255;

/// Where large bodies of a destination go, and what is large.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimCheck {
    /// The bucket, and the prefix of all keys.
    pub location: S3Location,
    /// Most bytes of a message, body and attributes together, that is sent whole. One with ten attributes, which leave no room
    /// for that of a pointer, is sent whole as long as its destination takes it.
    pub above: usize,
}

/// A place for bodies that is none.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ClaimCheckError {
    /// No address of a bucket.
    #[error("claim_check: {0}")]
    Location(#[from] S3LocationError),
    /// A prefix with a character that needs care somewhere.
    #[error(
        "the claim_check prefix has an invalid character; allowed: ASCII letters, digits and . _ \
         - /, for example \"s3://my-bucket/outbox\""
    )]
    Prefix,
}

/// A body that is to be in S3 before its message is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBody {
    /// The object's key.
    pub key: String,
    /// The body's media type, in characters that a header of HTTP has.
    pub content_type: String,
    /// The body.
    pub body: String,
}

impl ClaimCheck {
    /// Reads the place, `s3://BUCKET` or `s3://BUCKET/PREFIX`.
    ///
    /// # Errors
    /// [`ClaimCheckError`] says what is wrong with it and what is allowed, and shows the value if it is an address.
    pub fn parse(place: &str, above: usize) -> Result<Self, ClaimCheckError> {
        // Before S3Location, which would allow more of them.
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

/// The media type under which a body is stored. A message's content type may be any text, and S3 is told it in a header of
/// HTTP: with a line feed in it no request could ever be made.
pub(crate) fn media_type(content_type: &str) -> String {
    let is_printable = content_type.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    let is_one = is_printable && (1..=MAX_MEDIA_TYPE_BYTES).contains(&content_type.len());
    if is_one { content_type.to_owned() } else { "application/octet-stream".to_owned() }
}

/// The attribute that tells how large the body in S3 is.
pub(crate) fn size_attribute(body_bytes: usize) -> Attribute {
    let name = SIZE_ATTRIBUTE.to_owned();
    let value = body_bytes.to_string();
    Attribute { name, data_type: AttributeType::Number, value }
}

#[cfg(test)]
mod tests;
