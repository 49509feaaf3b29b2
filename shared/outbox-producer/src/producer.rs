//! An application's calls, which all run in the transaction that it passes.

use std::sync::LazyLock;
use std::time::SystemTime;

use outbox::NewMessage;
use tokio_postgres::types::{Json, Type};
use tokio_postgres::{GenericClient, Transaction};
use uuid::Uuid;

use crate::change::{self, Change, MessageKey};
use crate::error::Error;
use crate::schema::Schema;
use crate::sql::{self, Statements};

static DEFAULT: LazyLock<Producer> = LazyLock::new(|| Producer::new(&Schema::default()));

/// Enqueues a message in the caller's transaction and returns its row id.
///
/// If the destination already has a message with this message id, it inserts nothing and returns
/// the id that the first call returned.
///
/// # Errors
/// [`Error::Refused`] for an invalid message, [`Error::Conflict`] if the message id already names a
/// message of another type, otherwise [`Error::Database`].
///
/// # Cancellation
/// A dropped future may have inserted the row. Roll the transaction back.
///
/// # A client is no transaction
/// The message would commit by itself, so this doesn't compile:
///
/// ```compile_fail,E0308
/// async fn alone(client: &tokio_postgres::Client, message: &outbox_producer::NewMessage) {
///     _ = outbox_producer::enqueue(client, message).await;
/// }
/// ```
pub async fn enqueue(transaction: &Transaction<'_>, message: &NewMessage) -> Result<i64, Error> {
    DEFAULT.enqueue(transaction, message).await
}

/// Another name for [`enqueue`].
pub async fn enqueue_strict(
    transaction: &Transaction<'_>,
    message: &NewMessage,
) -> Result<i64, Error> {
    DEFAULT.enqueue_strict(transaction, message).await
}

/// Like [`enqueue`], with these bytes in place of the message's own payload.
///
/// JSON and other text is sent as it is. Anything else is sent as base64, with the attribute
/// `content_transfer_encoding`.
///
/// # Errors
/// See [`enqueue`].
pub async fn enqueue_bytes(
    transaction: &Transaction<'_>,
    message: &NewMessage,
    payload: &[u8],
) -> Result<i64, Error> {
    DEFAULT.enqueue_bytes(transaction, message, payload).await
}

/// Enqueues all messages in one round trip, and returns their row ids in the same order. It locks
/// their groups first.
///
/// # Errors
/// See [`enqueue`]. After an error, none of them is enqueued.
pub async fn enqueue_many(
    transaction: &Transaction<'_>,
    messages: &[NewMessage],
) -> Result<Vec<i64>, Error> {
    DEFAULT.enqueue_many(transaction, messages).await
}

/// Deletes a message in the caller's transaction, unless a relay has ever claimed it. The rest of
/// its group goes on without it.
pub async fn cancel<C: GenericClient>(
    client: &C,
    message: impl Into<MessageKey<'_>>,
) -> Result<Change, Error> {
    DEFAULT.cancel(client, message).await
}

/// Sets the earliest time to send a message, unless a relay has ever claimed it. A past time means
/// now.
pub async fn reschedule<C: GenericClient>(
    client: &C,
    message: impl Into<MessageKey<'_>>,
    available_at: impl Into<SystemTime>,
) -> Result<Change, Error> {
    DEFAULT.reschedule(client, message, available_at).await
}

/// Locks the groups of these messages until the caller's transaction ends. It only locks for
/// destinations with commit order.
///
/// Call it once, before the first [`enqueue`] of a transaction that enqueues to several groups. Two
/// such transactions could otherwise deadlock.
pub async fn lock_groups(
    transaction: &Transaction<'_>,
    messages: &[NewMessage],
) -> Result<(), Error> {
    DEFAULT.lock_groups(transaction, messages).await
}

/// Records a message in a consumer's inbox. Returns true the first time, and false for a duplicate.
///
/// Call it in the transaction that handles the message. A concurrent call waits for that
/// transaction, and returns true if it rolled back.
pub async fn receive(
    transaction: &Transaction<'_>,
    consumer: &str,
    message_id: Uuid,
) -> Result<bool, Error> {
    DEFAULT.receive(transaction, consumer, message_id).await
}

/// This crate's functions for a schema that is not named `outbox`.
#[derive(Clone, Debug)]
pub struct Producer {
    statements: Statements,
}

impl Producer {
    /// Builds the statements for that schema, without connecting.
    pub fn new(schema: &Schema) -> Self {
        Self { statements: Statements::new(schema) }
    }

    /// Enqueues a message in this schema.
    ///
    /// # Errors
    /// See [`enqueue`].
    pub async fn enqueue(
        &self,
        transaction: &Transaction<'_>,
        message: &NewMessage,
    ) -> Result<i64, Error> {
        let id =
            sql::enqueue(transaction, &self.statements.enqueue, message, &message.headers).await;
        id.map_err(Error::of_enqueue)
    }

    /// [`enqueue_strict`] in this schema.
    ///
    /// # Errors
    /// See [`enqueue`].
    pub async fn enqueue_strict(
        &self,
        transaction: &Transaction<'_>,
        message: &NewMessage,
    ) -> Result<i64, Error> {
        self.enqueue(transaction, message).await
    }

    /// Enqueues bytes in this schema.
    ///
    /// # Errors
    /// See [`enqueue_bytes`].
    pub async fn enqueue_bytes(
        &self,
        transaction: &Transaction<'_>,
        message: &NewMessage,
        payload: &[u8],
    ) -> Result<i64, Error> {
        let (statement, payload) = (&self.statements.enqueue, (&payload as _, Type::BYTEA));
        let id =
            sql::enqueue_payload(transaction, statement, message, payload, &message.headers).await;
        id.map_err(Error::of_enqueue)
    }

    /// Enqueues many messages in this schema.
    ///
    /// # Errors
    /// See [`enqueue_many`].
    pub async fn enqueue_many(
        &self,
        transaction: &Transaction<'_>,
        messages: &[NewMessage],
    ) -> Result<Vec<i64>, Error> {
        let params = [(&Json(messages) as _, Type::JSONB)];
        let row = transaction.query_typed_one(&self.statements.enqueue_many, &params).await;
        Ok(row.map_err(Error::of_enqueue)?.get("ids"))
    }

    /// Cancels a message in this schema.
    ///
    /// # Errors
    /// See [`cancel`].
    pub async fn cancel<C: GenericClient>(
        &self,
        client: &C,
        message: impl Into<MessageKey<'_>>,
    ) -> Result<Change, Error> {
        Ok(change::run(client, &self.statements.cancel, message.into(), None).await?)
    }

    /// Reschedules a message in this schema.
    ///
    /// # Errors
    /// See [`reschedule`].
    pub async fn reschedule<C: GenericClient>(
        &self,
        client: &C,
        message: impl Into<MessageKey<'_>>,
        available_at: impl Into<SystemTime>,
    ) -> Result<Change, Error> {
        let available_at = available_at.into();
        let time = Some((&available_at as _, Type::TIMESTAMPTZ));
        Ok(change::run(client, &self.statements.reschedule, message.into(), time).await?)
    }

    /// Locks the groups of these messages in this schema.
    ///
    /// # Errors
    /// See [`lock_groups`].
    pub async fn lock_groups(
        &self,
        transaction: &Transaction<'_>,
        messages: &[NewMessage],
    ) -> Result<(), Error> {
        Ok(sql::lock_groups(transaction, &self.statements.lock_groups, messages, false).await?)
    }

    /// Records a message in this schema's inbox.
    ///
    /// # Errors
    /// See [`receive`].
    pub async fn receive(
        &self,
        transaction: &Transaction<'_>,
        consumer: &str,
        message_id: Uuid,
    ) -> Result<bool, Error> {
        Ok(sql::receive(transaction, &self.statements.receive, consumer, message_id).await?)
    }
}
