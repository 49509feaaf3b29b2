//! What applications call: enqueueing, cancelling and consuming messages.

mod cancel;
pub(crate) mod commit_order;
mod enqueue;
mod example_consumer;
mod inbox;
mod message_id;
mod overtaken;
pub(crate) mod payload;
mod producer_crate;
mod row_constraints;
