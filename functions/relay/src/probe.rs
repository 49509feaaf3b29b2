//! The destination of the probes that `outbox verify` enqueues.

use outbox::{Destination, Destinations, Target};
use outbox_runtime::advice::Failure;
use outbox_runtime::settings::probe_queue;
use outbox_store::PROBE_DESTINATION;

/// The stack's probe queue, if it has one.
pub(crate) fn destination(configured: &Destinations) -> Result<Option<Destination>, Failure> {
    let Some(url) = probe_queue() else { return Ok(None) };
    if configured.iter().any(|destination| destination.name == PROBE_DESTINATION) {
        let reserved =
            format!("the destination name {PROBE_DESTINATION} is reserved for outbox verify");
        return Err(Failure::usage(reserved));
    }
    let target = Target::parse(&url).map_err(|error| Failure::usage(error.to_string()))?;
    Ok(Some(Destination::new(PROBE_DESTINATION, target)))
}
