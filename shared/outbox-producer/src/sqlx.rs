//! This crate's calls for sqlx, with the feature `sqlx`.
//!
//! Each takes a transaction, or its `&mut PgConnection`. A connection outside a transaction gets
//! [`Error::NoTransaction`], because the message would commit apart from its data. A pool doesn't
//! compile. A failure of the database is [`Error::Sqlx`].

mod driver;

use std::sync::LazyLock;
use std::time::SystemTime;

use sqlx::{PgConnection, Row};
use tokio_postgres::types::{Json, Type};

use self::driver::{enqueue_error, fetch_one, require_transaction};
use crate::sql::{Param, Statements, groups_of, message_params};
use crate::{Change, Error, MessageKey, NewMessage, Schema, Uuid};

static DEFAULT: LazyLock<Producer> = LazyLock::new(|| Producer::new(&Schema::default()));

/// Enqueues a message, and returns its row id. See [`crate::enqueue`].
pub async fn enqueue(transaction: &mut PgConnection, message: &NewMessage) -> Result<i64, Error> {
    DEFAULT.enqueue(transaction, message).await
}

/// Another name for [`enqueue`].
pub async fn enqueue_strict(
    transaction: &mut PgConnection,
    message: &NewMessage,
) -> Result<i64, Error> {
    DEFAULT.enqueue_strict(transaction, message).await
}

/// Enqueues these bytes in place of the message's payload. See [`crate::enqueue_bytes`].
pub async fn enqueue_bytes(
    transaction: &mut PgConnection,
    message: &NewMessage,
    payload: &[u8],
) -> Result<i64, Error> {
    DEFAULT.enqueue_bytes(transaction, message, payload).await
}

/// Enqueues all messages with one statement. See [`crate::enqueue_many`].
pub async fn enqueue_many(
    transaction: &mut PgConnection,
    messages: &[NewMessage],
) -> Result<Vec<i64>, Error> {
    DEFAULT.enqueue_many(transaction, messages).await
}

/// Deletes a message that no relay has claimed. See [`crate::cancel`].
pub async fn cancel(
    transaction: &mut PgConnection,
    message: impl Into<MessageKey<'_>>,
) -> Result<Change, Error> {
    DEFAULT.cancel(transaction, message).await
}

/// Sets the earliest time to send an unclaimed message. See [`crate::reschedule`].
pub async fn reschedule(
    transaction: &mut PgConnection,
    message: impl Into<MessageKey<'_>>,
    available_at: impl Into<SystemTime>,
) -> Result<Change, Error> {
    DEFAULT.reschedule(transaction, message, available_at).await
}

/// Locks these messages' groups until the transaction ends. See [`crate::lock_groups`].
pub async fn lock_groups(
    transaction: &mut PgConnection,
    messages: &[NewMessage],
) -> Result<(), Error> {
    DEFAULT.lock_groups(transaction, messages).await
}

/// Records a message in an inbox, and returns false for a duplicate. See [`crate::receive`].
pub async fn receive(
    transaction: &mut PgConnection,
    consumer: &str,
    message_id: Uuid,
) -> Result<bool, Error> {
    DEFAULT.receive(transaction, consumer, message_id).await
}

/// This module's functions for a schema that is not named `outbox`.
#[derive(Clone, Debug)]
pub struct Producer {
    statements: Statements,
}

impl Producer {
    /// Builds the statements for that schema, without connecting.
    pub fn new(schema: &Schema) -> Self {
        Self { statements: Statements::new(schema) }
    }

    /// [`enqueue`] in this schema.
    pub async fn enqueue(
        &self,
        transaction: &mut PgConnection,
        message: &NewMessage,
    ) -> Result<i64, Error> {
        insert(transaction, &self.statements.enqueue, message, (&message.payload, Type::TEXT)).await
    }

    /// [`enqueue_strict`] in this schema.
    pub async fn enqueue_strict(
        &self,
        transaction: &mut PgConnection,
        message: &NewMessage,
    ) -> Result<i64, Error> {
        self.enqueue(transaction, message).await
    }

    /// [`enqueue_bytes`] in this schema.
    pub async fn enqueue_bytes(
        &self,
        transaction: &mut PgConnection,
        message: &NewMessage,
        payload: &[u8],
    ) -> Result<i64, Error> {
        insert(transaction, &self.statements.enqueue, message, (&payload, Type::BYTEA)).await
    }

    /// [`enqueue_many`] in this schema.
    pub async fn enqueue_many(
        &self,
        transaction: &mut PgConnection,
        messages: &[NewMessage],
    ) -> Result<Vec<i64>, Error> {
        let params = [(&Json(messages) as _, Type::JSONB)];
        let row = fetch_one(transaction, &self.statements.enqueue_many, &params).await;
        Ok(row.map_err(enqueue_error)?.try_get("ids")?)
    }

    /// [`cancel`] in this schema.
    pub async fn cancel(
        &self,
        transaction: &mut PgConnection,
        message: impl Into<MessageKey<'_>>,
    ) -> Result<Change, Error> {
        change(transaction, &self.statements.cancel, message.into(), None).await
    }

    /// [`reschedule`] in this schema.
    pub async fn reschedule(
        &self,
        transaction: &mut PgConnection,
        message: impl Into<MessageKey<'_>>,
        available_at: impl Into<SystemTime>,
    ) -> Result<Change, Error> {
        let available_at = available_at.into();
        let time = Some((&available_at as _, Type::TIMESTAMPTZ));
        change(transaction, &self.statements.reschedule, message.into(), time).await
    }

    /// [`lock_groups`] in this schema.
    pub async fn lock_groups(
        &self,
        transaction: &mut PgConnection,
        messages: &[NewMessage],
    ) -> Result<(), Error> {
        require_transaction(transaction)?;
        let (destinations, groups) = groups_of(messages);
        if !groups.is_empty() {
            let params: [Param<'_>; 3] = [
                (&destinations, Type::TEXT_ARRAY),
                (&groups, Type::TEXT_ARRAY),
                (&false, Type::BOOL),
            ];
            fetch_one(transaction, &self.statements.lock_groups, &params).await?;
        }
        Ok(())
    }

    /// [`receive`] in this schema.
    pub async fn receive(
        &self,
        transaction: &mut PgConnection,
        consumer: &str,
        message_id: Uuid,
    ) -> Result<bool, Error> {
        let params = [(&consumer as _, Type::TEXT), (&message_id as _, Type::UUID)];
        let row = fetch_one(transaction, &self.statements.receive, &params).await?;
        Ok(row.try_get("is_first")?)
    }
}

async fn insert(
    transaction: &mut PgConnection,
    statement: &str,
    message: &NewMessage,
    payload: Param<'_>,
) -> Result<i64, Error> {
    let headers = Json(&message.headers);
    let row = fetch_one(transaction, statement, &message_params(message, payload, &headers)).await;
    Ok(row.map_err(enqueue_error)?.try_get("id")?)
}

async fn change(
    transaction: &mut PgConnection,
    statement: &str,
    key: MessageKey<'_>,
    further: Option<Param<'_>>,
) -> Result<Change, Error> {
    let row = fetch_one(transaction, statement, &key.params(further)).await?;
    Ok(Change::of(row.try_get("outcome")?))
}
