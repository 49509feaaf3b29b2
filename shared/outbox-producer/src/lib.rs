#![doc = include_str!("../README.md")]
#![allow(clippy::doc_markdown, reason = "the README names products")]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod error;
mod producer;
mod schema;
#[doc(hidden)]
pub mod sql;

pub use error::Error;
pub use outbox::NewMessage;
#[cfg(feature = "wake")]
pub use outbox_wake::{WakeError, Waker};
pub use producer::{Producer, enqueue, lock_groups, receive};
pub use schema::{Schema, SchemaError};
pub use uuid::Uuid;
