#![doc = include_str!("../README.md")]
#![allow(clippy::doc_markdown, reason = "the README names products")]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod change;
mod error;
mod message_id;
mod producer;
mod schema;
#[doc(hidden)]
pub mod sql;
#[cfg(feature = "sqlx")]
pub mod sqlx;

pub use change::{Change, MessageKey};
pub use error::Error;
pub use message_id::message_id_for;
pub use outbox::NewMessage;
#[cfg(feature = "wake")]
pub use outbox_wake::{WakeError, Waker};
pub use producer::{
    Producer, cancel, enqueue, enqueue_bytes, enqueue_many, enqueue_strict, lock_groups, receive,
    reschedule,
};
pub use schema::{Schema, SchemaError};
pub use uuid::Uuid;
