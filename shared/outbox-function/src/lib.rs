//! The work of the relay function. It maps the scheduler of `outbox-sources` to Lambda's invocations and to the wake queue.
//!
//! **This crate is internal, and any release may change it.**
//!
//! ```text
//! event.rs      reads an invocation's event
//! function.rs   an invocation from start to end: its result and its metrics (metrics.rs)
//! visits.rs     the visits of one invocation
//! bodies.rs     the messages of the wake queue
//!   rules.rs    which of them need a visit
//! wake_ups.rs   sends them
//! fan_out.rs    invokes helpers for a single outbox's backlog
//! probe.rs      the destination of outbox verify
//! ```

mod bodies;
mod event;
mod fan_out;
mod function;
mod metrics;
mod probe;
mod rules;
mod visits;
mod wake_ups;

pub use event::RelayEvent;
pub use function::{RelayFunction, Report};
