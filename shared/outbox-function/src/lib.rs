//! The work of the relay function. It maps the scheduler of `outbox-sources` to Lambda's
//! invocations and to the wake queue.
//!
//! **This crate is internal, and any release may change it.**
//!
//! ```text
//! event.rs          reads an invocation's event
//! function.rs       an invocation from start to end: its result and its metrics (metrics.rs)
//! visits.rs         the visits of one invocation
//! bodies.rs         the messages of the wake queue
//!   rules.rs        which of them need a visit
//! wake_sender.rs    sends them
//! extra_relays.rs   starts more relays for a single outbox's backlog
//! limits.rs         the numbers for sweeps and wakes
//! probe.rs          the destination of outbox verify
//! ```
//!
//! Lambda deletes a wake if the invocation succeeds. If the next wake can't be sent, `rules.rs`
//! decides whether the invocation fails. A source that failed gets a new wake.

mod bodies;
mod event;
mod extra_relays;
mod function;
mod limits;
mod metrics;
mod probe;
mod rules;
mod visits;
mod wake_sender;

pub use event::RelayEvent;
pub use function::{RelayFunction, Report};
