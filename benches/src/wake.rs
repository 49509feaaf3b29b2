//! The event with which the wake queue invokes the relay function.

use std::time::UNIX_EPOCH;

use serde_json::{Value, json};

/// One wake that was sent just now.
pub(crate) fn event() -> anyhow::Result<Value> {
    let attributes = json!({ "SentTimestamp": UNIX_EPOCH.elapsed()?.as_millis().to_string() });
    let record = json!({ "eventSource": "aws:sqs", "body": "wake", "attributes": attributes });
    Ok(json!({ "Records": [record] }))
}
