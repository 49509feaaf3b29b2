//! Payloads that were enqueued as bytes. `outbox.encode_bytes` stores those that are not text as
//! base64, and marks them with a header.

use crate::check;
use crate::message::Message;

/// Whether the payload is base64 that stands for bytes. It then needs no escaping in a JSON string.
pub(crate) fn is_base64(message: &Message) -> bool {
    let is_in_alphabet = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
    message.payload.bytes().all(is_in_alphabet)
        && check::headers(&message.headers).is_ok_and(|headers| {
            headers.iter().any(|it| it.name == "content_transfer_encoding" && it.value == "base64")
        })
}
