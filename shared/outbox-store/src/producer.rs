//! Enqueue and receive, which an application calls inside its own transaction.

use std::fmt::Debug;
use std::sync::LazyLock;

use outbox::NewMessage;
use outbox_producer::sql;
use serde::Serialize;
use tokio_postgres::GenericClient;
use uuid::Uuid;

use crate::error::Error;
use crate::schema::name::Schema;
use crate::statement::sql;

static DEFAULT: LazyLock<Producer> = LazyLock::new(|| Producer::new(&Schema::default()));

/// Enqueues a message in the caller's transaction and returns its id. If the schema isn't named
/// `outbox`, use [`Producer`].
///
/// If this destination already has the message id, it inserts nothing and returns that row's id.
/// The server warns if the type differs. Without a message id, each call creates a message.
///
/// # Errors
/// [`Error::Database`], which aborts the transaction. The code 22023 means that the message could
/// never be sent. Its text names the argument, the allowed values and an example.
///
/// # Cancellation
/// If the future is dropped, the row may have been inserted. Roll the transaction back.
pub async fn enqueue<C: GenericClient>(client: &C, message: &NewMessage) -> Result<i64, Error> {
    DEFAULT.enqueue(client, message).await
}

/// Records a message in a consumer's inbox. Call it in the transaction that handles the message.
/// Returns true the first time, and false for a duplicate. If the schema isn't named `outbox`, use
/// [`Producer`].
///
/// A concurrent call for the same message waits for the first transaction, and returns true if that
/// rolls back.
///
/// # Errors
/// [`Error::Database`]; the transaction is aborted, as after any failed statement.
pub async fn receive<C: GenericClient>(
    client: &C,
    consumer: &str,
    message_id: Uuid,
) -> Result<bool, Error> {
    DEFAULT.receive(client, consumer, message_id).await
}

/// The application's calls for a schema of any name. An error aborts the caller's transaction, like
/// any failed statement.
#[derive(Clone, Debug)]
pub struct Producer {
    schema: Schema,
    enqueue: String,
    lock_groups: String,
    receive: String,
}

impl Producer {
    /// The calls for that schema.
    pub fn new(schema: &Schema) -> Self {
        Self {
            schema: schema.clone(),
            enqueue: schema.statement(outbox_producer::sql::ENQUEUE),
            lock_groups: schema.statement(outbox_producer::sql::LOCK_GROUPS),
            receive: schema.statement(outbox_producer::sql::RECEIVE),
        }
    }

    /// See [`enqueue`].
    pub async fn enqueue<C: GenericClient>(
        &self,
        client: &C,
        message: &NewMessage,
    ) -> Result<i64, Error> {
        self.enqueue_with_headers(client, message, &message.headers).await
    }

    /// [`enqueue`](Self::enqueue) with these headers in place of the message's own. A
    /// `serde_json::value::RawValue` keeps all digits of their numbers, which a `serde_json::Value`
    /// rounds.
    pub async fn enqueue_with_headers<C: GenericClient>(
        &self,
        client: &C,
        message: &NewMessage,
        headers: &(impl Serialize + Debug + Sync + ?Sized),
    ) -> Result<i64, Error> {
        Ok(sql::enqueue(client, &self.enqueue, message, headers).await?)
    }

    /// The ids of the messages that are already in the outbox, so that enqueueing them inserts
    /// nothing. It may miss those that another transaction is enqueueing.
    pub async fn enqueued_before<C: GenericClient>(
        &self,
        client: &C,
        messages: impl IntoIterator<Item = &NewMessage>,
    ) -> Result<Vec<i64>, Error> {
        let known = messages.into_iter().filter_map(|m| Some((m.message_id?, &*m.destination)));
        let (message_ids, destinations): (Vec<Uuid>, Vec<&str>) = known.unzip();
        if message_ids.is_empty() {
            return Ok(Vec::new());
        }
        Ok(self
            .schema
            .query(client, sql!("enqueued_before.sql", message_ids, destinations))
            .await?)
    }

    /// For each message, whether its message id names a message of another type.
    #[doc(hidden)]
    pub async fn other_types<C: GenericClient>(
        &self,
        client: &C,
        messages: &[&NewMessage],
    ) -> Result<Vec<bool>, Error> {
        if messages.is_empty() {
            return Ok(Vec::new());
        }
        let message_ids: Vec<_> = messages.iter().map(|it| it.message_id).collect();
        let destinations: Vec<_> = messages.iter().map(|it| &it.destination).collect();
        let types: Vec<_> = messages.iter().map(|it| &it.message_type).collect();
        let other_types = sql!("other_types.sql", message_ids, destinations, types);
        Ok(self.schema.query(client, other_types).await?)
    }

    /// Locks the groups of these messages, so that enqueueing them can't deadlock. `is_partial`
    /// says that the transaction has other messages too.
    #[doc(hidden)]
    pub async fn lock_groups<C: GenericClient>(
        &self,
        client: &C,
        messages: impl IntoIterator<Item = &NewMessage>,
        is_partial: bool,
    ) -> Result<(), Error> {
        Ok(sql::lock_groups(client, &self.lock_groups, messages, is_partial).await?)
    }

    /// Sets `created_at` of messages that this transaction has enqueued. Each pair is an id and a
    /// time.
    #[doc(hidden)]
    pub async fn backdate<C: GenericClient>(
        &self,
        client: &C,
        times: Vec<(i64, &str)>,
    ) -> Result<(), Error> {
        let (ids, times): (Vec<i64>, Vec<&str>) = times.into_iter().unzip();
        if !ids.is_empty() {
            self.schema.query::<()>(client, sql!("backdate.sql", ids, times)).await?;
        }
        Ok(())
    }

    /// The id of the caller's transaction, as `pg_xact_status` takes it.
    #[doc(hidden)]
    pub async fn transaction_id<C: GenericClient>(&self, client: &C) -> Result<String, Error> {
        Ok(client.query_typed_one(include_str!("transaction_id.sql"), &[]).await?.get("id"))
    }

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
