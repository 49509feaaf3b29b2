//! The operator's tasks, such as purge, redrive and status. The module `cli` tests their command
//! line.

pub(crate) mod archive;
pub(crate) mod console;
pub(crate) mod discard;
pub(crate) mod failures;
mod history;
mod procedures;
pub(crate) mod purge;
mod redaction;
pub(crate) mod redrive;
pub(crate) mod reroute;
mod selection;
pub(crate) mod status;
mod tenants;

use outbox_ops::{Request, Resumed};
use outbox_store::{Store, TimeLimits};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Runs an operator's request in this process, and returns its reply.
pub(crate) async fn run_as<T: DeserializeOwned>(store: &Store, actor: &str, request: Value) -> T {
    let request: Request = serde_json::from_value(request).unwrap();
    request.run(store, actor, TimeLimits::default()).await.unwrap().read().unwrap()
}

pub(crate) async fn pause(store: &Store, destination: &str, actor: &str, reason: &str) {
    let pause = json!({"command": "pause", "destination": destination, "reason": reason});
    run_as::<Value>(store, actor, pause).await;
}

/// Returns whether there was anything to resume.
pub(crate) async fn resume(
    store: &Store,
    destination: &str,
    group: Option<&str>,
    actor: &str,
    reason: &str,
) -> bool {
    let resume = json!({"command": "resume", "destination": destination, "group": group, "reason": reason, "yes": true});
    run_as::<Resumed>(store, actor, resume).await.resumed
}
