//! The demo's steps. Each performs an action and checks its result.

pub(crate) mod dead_letter;
pub(crate) mod first_order;
pub(crate) mod inbox;
pub(crate) mod orders;
pub(crate) mod purge;
pub(crate) mod relay;
