//! The protocol of claim, publish and mark as a model that a checker explores whole: every order of the steps of producers,
//! relays, broker and clock, with crashes, stalls, answers that are lost and requests that arrive late.
//!
//! The rest of the tests shows of the programs what happens in the orders that come about; this shows of the protocol that
//! nothing else can happen, in a small world. What becomes of an outcome is decided by the relay's own [`outbox::decide`].
//! It sends one message of a group at a time, as the relay does where guarantee 4 applies. `contributing/testing.md` says what is left out.
//!
//! Start at [`Outbox`], which says what is explored. `step.rs` has what can happen, `change.rs`, `claim.rs`, `expiry.rs` and `mark.rs` what
//! that changes, `promise.rs` and `model.rs` what must hold.

mod change;
mod claim;
mod expiry;
mod mark;
mod model;
mod promise;
mod replay;
mod same;
mod setting;
mod sight;
mod step;
mod world;

pub use crate::replay::Seen;
pub use crate::setting::{Faults, Message, Mutation, Outbox};
pub use crate::step::Step;
pub use crate::world::World;
