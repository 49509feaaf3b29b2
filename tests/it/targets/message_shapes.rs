//! Existing consumers need no change. The tests send each kind of message with AWS's SDK, and then
//! through the relay. The same filters and rules must match, and the consumer must get the same
//! message.

mod bus;
mod consumer;
mod queue;
mod topic;

use aws_config::SdkConfig;
use outbox::{Destinations, NewMessage, RunPolicy};
use outbox_tests::{Database, relay};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

/// Parsing and printing this JSON would change its key order, its spaces and its number.
const DELIVERED: &str =
    r#"{"status": "delivered",  "kg":1.50, "to": "Zoë", "depot": {"name": "north"}}"#;
const LOST: &str = r#"{"status": "lost", "depot": {"name": "north"}}"#;

fn message(message_type: &str, payload: &str, headers: &[(&str, &str)]) -> NewMessage {
    let headers = headers.iter().map(|&(name, value)| (name.to_owned(), value.into())).collect();
    NewMessage { headers, ..NewMessage::new("parcels", message_type, payload) }
}

/// Runs a relay once, with these settings for the destination `parcels`.
async fn run(db: &Database, config: &SdkConfig, parcels: &Value) {
    let to = Destinations::from_json(&json!({ "parcels": parcels }).to_string()).unwrap();
    relay(db, config, to, RunPolicy::default()).run(None, &CancellationToken::new()).await.unwrap();
}
