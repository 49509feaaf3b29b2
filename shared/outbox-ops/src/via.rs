//! What `outbox --via` and the admin function exchange. Scripts should send plain commands instead.
//!
//! ```text
//! {"command": "status", "via": true} ──▶ {"outbox_admin": "VERSION", "result": {"Ok": REPLY} or {"Err": FAILURE}}
//! ```
//!
//! Only the admin function answers with an envelope.

use std::time::Duration;

use outbox_runtime::advice::Failure;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::protocol::{Effect, Request};

/// The longest that the function works on one step of a redrive or a discard, even if its timeout
/// is longer.
pub const TIME_LIMIT: Duration = Duration::from_mins(1);

/// Ends the name and the ARN of the alias through which the function only reads. IAM grants it
/// separately.
pub const READ_ONLY: &str = ":read-only";

/// Lambda's limit for a reply, less room for the envelope.
const MAX_REPLY_BYTES: usize = 6 * 1024 * 1024 - 1024;

/// Refuses a change if `function`, the name or ARN that is invoked, is the [`READ_ONLY`] alias. It
/// also refuses `migrate --check`, which signs in as the schema's owner.
///
/// # Errors
/// Says which permission the request needs.
pub fn check_alias(function: &str, request: &Request) -> Result<(), Failure> {
    let Some(whole) = function.strip_suffix(READ_ONLY) else { return Ok(()) };
    let is_owners =
        matches!(request, Request::Migrate(_) | Request::Sources { for_migrate: true, .. });
    if request.effect() == Effect::Reads && !is_owners {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "the alias read-only only reads, so nothing was done: for this command, ask for \
         lambda:InvokeFunction on {whole}, and use that name"
    )))
}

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
