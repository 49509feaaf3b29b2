//! A model of the claim, publish and mark protocol. A model checker explores every interleaving of
//! producers, relays, broker and clock, with crashes, stalls, lost responses and late requests.
//!
//! Other tests cover only the interleavings that happen to occur. The model covers all of them, for
//! a very small outbox. It calls the relay's own [`outbox::decide`] to turn an outcome into a mark.
//! It sends one message of a group at a time, as the relay does where guarantee 4 applies.
//! `contributing/testing.md` says what is left out.
//!
//! Start at [`Outbox`], which describes a scenario. `step.rs` lists the possible steps.
//! `change.rs`, `claim.rs`, `expiry.rs` and `mark.rs` apply them. `promise.rs` and `model.rs`
//! define the properties that must hold.

mod change;
mod claim;
mod coverage;
mod expiry;
mod mark;
mod model;
mod normalise;
mod promise;
mod scenario;
mod step;
mod stepwise;
mod world;

pub use crate::scenario::{Faults, Message, Mutation, Outbox};
pub use crate::step::Step;
pub use crate::stepwise::Seen;
pub use crate::world::World;
