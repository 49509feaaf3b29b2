//! What `logs.rs` and `traces.rs` share. Each adds one layer to the process's subscriber.

use tracing_subscriber::{Layer, Registry};

/// A layer that writes logs or collects spans.
pub(crate) type DynLayer = Box<dyn Layer<Registry> + Send + Sync>;

/// The relay's own code: crates called `outbox…`, and the programs.
pub(crate) const OWN: [&str; 4] = ["outbox", "relay", "purge", "admin"];

/// Whether a target is the relay's own code.
#[cfg(feature = "otel")]
pub(crate) fn is_own(target: &str) -> bool {
    OWN.iter().any(|own| target.starts_with(own))
}
