//! What `outbox --via` and the admin function exchange. Scripts should send plain commands instead.
//!
//! ```text
//! {"command": "status", "via": true} ──▶ {"outbox_admin": "VERSION", "result": {"Ok": REPLY} or {"Err": FAILURE}}
//! ```
//!
//! An older admin function refuses the field `via` before it does anything. Other functions don't answer with an envelope.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::failure::Failure;

/// The longest that the function works on one step of a redrive or a discard, even if its timeout is longer.
pub const TIME_LIMIT: Duration = Duration::from_mins(1);

/// Lambda's limit for a reply, less room for the envelope.
const MAX_REPLY_BYTES: usize = 6 * 1024 * 1024 - 1024;

/// The function's answer.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Envelope {
    /// The function's version.
    #[serde(rename = "outbox_admin")]
    pub version: String,
    /// The command's reply, or why there is none.
    pub result: Result<Box<RawValue>, Failure>,
}

impl Envelope {
    /// Wraps a result. A reply that is too large for Lambda becomes a failure.
    pub fn new(result: Result<impl Serialize, Failure>) -> Self {
        let result = result.and_then(|reply| {
            let reply = to_raw_value(&reply).expect("a reply has string keys");
            let n_bytes = reply.get().len();
            if n_bytes <= MAX_REPLY_BYTES {
                return Ok(reply);
            }
            let message = format!(
                "the reply has {n_bytes} bytes, but Lambda returns at most 6 MB: leave out the \
                 payload, ask for fewer messages, or connect to the database directly"
            );
            Err(Failure::new("reply_too_large", message))
        });
        Self { version: env!("CARGO_PKG_VERSION").to_owned(), result }
    }
}
