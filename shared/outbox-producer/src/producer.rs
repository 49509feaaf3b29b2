//! Enqueue and receive, each in the application's own transaction.

use std::sync::LazyLock;

use outbox::NewMessage;
use tokio_postgres::GenericClient;
use uuid::Uuid;

use crate::error::Error;
use crate::schema::Schema;
use crate::sql;

static DEFAULT: LazyLock<Producer> = LazyLock::new(|| Producer::new(&Schema::default()));

/// Enqueues a message in the caller's transaction and returns its row id.
///
/// If the destination already has a message with this message id, it inserts nothing and returns that row's id.
///
/// # Errors
/// [`Error::Refused`] for an invalid message, otherwise [`Error::Database`].
///
/// # Cancellation
/// A dropped future may have inserted the row. Roll the transaction back.
pub async fn enqueue<C: GenericClient>(client: &C, message: &NewMessage) -> Result<i64, Error> {
    DEFAULT.enqueue(client, message).await
}

/// Locks the groups of these messages until the caller's transaction ends. It only locks for destinations with commit order.
///
/// Call it once, before the first [`enqueue`] of a transaction that enqueues to several groups. Two such transactions could
/// otherwise deadlock.
///
/// # Errors
/// [`Error::Database`].
pub async fn lock_groups<C: GenericClient>(
    client: &C,
    messages: &[NewMessage],
) -> Result<(), Error> {
    DEFAULT.lock_groups(client, messages).await
}

/// Records a message in a consumer's inbox. Returns true the first time, and false for a duplicate.
///
/// Call it in the transaction that handles the message. A concurrent call waits for that transaction, and returns true if it
/// rolled back.
///
/// # Errors
/// [`Error::Database`].
pub async fn receive<C: GenericClient>(
    client: &C,
    consumer: &str,
    message_id: Uuid,
) -> Result<bool, Error> {
    DEFAULT.receive(client, consumer, message_id).await
}

/// [`enqueue`], [`lock_groups`] and [`receive`] for a schema that is not named `outbox`.
#[derive(Clone, Debug)]
pub struct Producer {
    enqueue: String,
    lock_groups: String,
    receive: String,
}

impl Producer {
    /// Builds the statements for that schema, without connecting.
    pub fn new(schema: &Schema) -> Self {
        Self {
            enqueue: sql::statement(sql::ENQUEUE, schema),
            lock_groups: sql::statement(sql::LOCK_GROUPS, schema),
            receive: sql::statement(sql::RECEIVE, schema),
        }
    }

    /// Enqueues a message in this schema.
    ///
    /// # Errors
    /// See [`enqueue`].
    pub async fn enqueue<C: GenericClient>(
        &self,
        client: &C,
        message: &NewMessage,
    ) -> Result<i64, Error> {
        let id = sql::enqueue(client, &self.enqueue, message, &message.headers).await;
        id.map_err(Error::of_enqueue)
    }

    /// Locks the groups of these messages in this schema.
    ///
    /// # Errors
    /// See [`lock_groups`].
    pub async fn lock_groups<C: GenericClient>(
        &self,
        client: &C,
        messages: &[NewMessage],
    ) -> Result<(), Error> {
        Ok(sql::lock_groups(client, &self.lock_groups, messages, false).await?)
    }

    /// Records a message in this schema's inbox.
    ///
    /// # Errors
    /// See [`receive`].
    pub async fn receive<C: GenericClient>(
        &self,
        client: &C,
        consumer: &str,
        message_id: Uuid,
    ) -> Result<bool, Error> {
        Ok(sql::receive(client, &self.receive, consumer, message_id).await?)
    }
}
