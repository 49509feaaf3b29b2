//! An idempotent consumer of SQS on Lambda: each message's effect happens once, however often the
//! message comes.
//!
//! [`Inbox::consume`] takes Lambda's batch. For each record it finds the `message_id` that every
//! copy carries, and calls `outbox.receive` and your handler in one transaction. So the inbox
//! records the message exactly if its effect was committed. This crate depends on neither Lambda's
//! runtime nor an AWS SDK.
//!
//! ```no_run
//! use std::time::Instant;
//!
//! use outbox_consumer::{BatchFailed, HandlerError, Inbox, Message, Reason, SqsEvent, Transaction};
//!
//! async fn count(transaction: &mut Transaction<'_>, message: &Message) -> Result<(), HandlerError> {
//!     if message.attribute("message_type") != Some("order.placed.v1") {
//!         return Err(Reason("no handler for this type").into());
//!     }
//!     let sql = "UPDATE orders_placed SET n = n + 1";
//!     transaction.execute_typed(sql, &[]).await?;
//!     Ok(())
//! }
//!
//! async fn handle(inbox: &Inbox, event: SqsEvent, deadline: Instant) -> Result<(), BatchFailed> {
//!     inbox.consume(event, deadline, count).await.into_result()?;
//!     Ok(())
//! }
//! ```
//!
//! If one message fails, the function must fail with that error. SQS then delivers the whole batch
//! again, and the inbox skips the finished messages. Give the function a timeout of 30 seconds, and
//! its trigger a batch size of 1. The inbox records each failure, so that `outbox status` shows it
//! and `outbox give-up` can end it.
//!
//! If the trigger has `ReportBatchItemFailures`, return
//! [`BatchResponse::report_batch_item_failures`] instead, so that SQS delivers only the unfinished
//! messages again. `examples/consumer` is such a function with its template, and
//! `docs/guides/consumers.md` says what else a consumer needs.
//!
//! If an event bus invokes the function without a queue between them, use
//! [`Inbox::consume_events`].
//!
//! The feature `sqlx` adds `sqlx::Inbox`, whose handlers get a transaction of sqlx.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod batch;
mod bus;
mod cloud_event;
mod driver;
mod event;
mod expiry;
mod failure;
mod inbox;
mod message;
mod order;
mod pointer;
mod raw_json;
mod response;
#[cfg(feature = "sqlx")]
pub mod sqlx;
mod statements;
mod subject;
mod transport;

pub use bus::BusEvents;
/// The version of deadpool-postgres whose pool [`Inbox::new`] takes.
pub use deadpool_postgres;
pub use event::{MessageAttribute, SqsEvent, SqsRecord, SystemAttributes};
pub use failure::{HandlerError, Reason};
pub use inbox::{DEADLINE_MARGIN, Inbox};
pub use message::{Message, Unreadable};
pub use outbox_producer::{Schema, SchemaError};
pub use pointer::Pointer;
pub use response::{BatchFailed, BatchItemFailure, BatchResponse, Counts, FailureReport};
pub use tokio_postgres::Transaction;
pub use uuid::Uuid;
