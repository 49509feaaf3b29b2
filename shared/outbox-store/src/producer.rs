//! The queries of `outbox enqueue`, which all run in its transaction. Applications use
//! `outbox-producer`.

use std::collections::BTreeSet;

use futures_util::future;
use outbox::NewMessage;
use outbox_producer::sql;
use serde::Serialize;
use serde_json::value::RawValue;
use tokio_postgres::types::{Json, Type};
use tokio_postgres::{GenericClient, Transaction};
use uuid::Uuid;

use crate::error::Error;
use crate::schema::name::Schema;
use crate::statement::{self, sql};

/// Larger payloads cost more to write into JSON and to parse, than a call for each does.
const MOST_BYTES_IN_JSON: usize = 32 << 10;

/// Those queries for one schema. An error aborts the transaction, like any failed statement.
#[derive(Clone, Debug)]
pub struct Producer {
    schema: Schema,
    enqueue: String,
    enqueue_many: String,
    lock_groups: String,
}

impl Producer {
    /// The calls for that schema.
    pub fn new(schema: &Schema) -> Self {
        Self {
            schema: schema.clone(),
            enqueue: schema.statement(outbox_producer::sql::ENQUEUE),
            enqueue_many: schema.statement(outbox_producer::sql::ENQUEUE_MANY),
            lock_groups: schema.statement(outbox_producer::sql::LOCK_GROUPS),
        }
    }

    /// Enqueues the messages in this order, and returns their ids. An error doesn't say which
    /// message has caused it.
    pub async fn enqueue_all(
        &self,
        transaction: &Transaction<'_>,
        messages: &[RawMessage<'_>],
    ) -> Result<Vec<i64>, Error> {
        let payloads = || messages.iter().map(|it| &it.message.payload);
        let is_large =
            payloads().map(String::len).sum::<usize>() > messages.len() * MOST_BYTES_IN_JSON;
        // outbox.enqueue_many takes such text for bytes that were passed by mistake.
        if is_large || payloads().any(|payload| payload.starts_with(r"\x")) {
            return self.enqueue_each(transaction, messages).await.into_iter().collect();
        }
        let params = [(&Json(messages) as _, Type::JSONB)];
        Ok(transaction.query_typed_one(&self.enqueue_many, &params).await?.get("ids"))
    }

    /// After [`Self::enqueue_all`] has failed, tries the messages one by one. Returns the index and
    /// the error of the first that fails. It discards the transaction's work, so never commit
    /// afterwards.
    pub async fn first_refused(
        &self,
        transaction: &Transaction<'_>,
        messages: &[RawMessage<'_>],
    ) -> Option<(usize, Error)> {
        // A savepoint for each call would burden every other session of a large transaction.
        transaction.batch_execute("ROLLBACK AND CHAIN").await.ok()?;
        self.lock_groups(transaction, messages.iter().map(|it| it.message), false).await.ok()?;
        let answers = self.enqueue_each(transaction, messages).await;
        answers.into_iter().enumerate().find_map(|(index, answer)| Some((index, answer.err()?)))
    }

    /// All are sent at once, and answered in order. The first error fails the rest.
    async fn enqueue_each(
        &self,
        transaction: &Transaction<'_>,
        messages: &[RawMessage<'_>],
    ) -> Vec<Result<i64, Error>> {
        future::join_all(messages.iter().map(|it| self.enqueue_one(transaction, it))).await
    }

    async fn enqueue_one(
        &self,
        transaction: &Transaction<'_>,
        &RawMessage { message, headers }: &RawMessage<'_>,
    ) -> Result<i64, Error> {
        Ok(match headers {
            Some(raw) => sql::enqueue(transaction, &self.enqueue, message, raw).await?,
            None => sql::enqueue(transaction, &self.enqueue, message, &message.headers).await?,
        })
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
        Ok(statement::query(
            client,
            &self.schema,
            sql!("enqueued_before.sql", message_ids, destinations),
        )
        .await?)
    }

    /// Locks the groups of these messages, so that enqueueing them can't deadlock. `is_partial`
    /// says that the transaction has other messages too.
    pub async fn lock_groups<C: GenericClient>(
        &self,
        client: &C,
        messages: impl IntoIterator<Item = &NewMessage>,
        is_partial: bool,
    ) -> Result<(), Error> {
        Ok(sql::lock_groups(client, &self.lock_groups, messages, is_partial).await?)
    }

    /// The destinations in which these messages would lock a group. It locks nothing.
    pub async fn with_commit_order<C: GenericClient>(
        &self,
        client: &C,
        messages: impl IntoIterator<Item = &NewMessage>,
    ) -> Result<Vec<String>, Error> {
        let grouped = messages.into_iter().filter(|m| m.message_group.is_some());
        // Postgres can't read a NUL. The message's own enqueue reports that.
        let names: BTreeSet<&str> =
            grouped.map(|m| &*m.destination).filter(|name| !name.contains('\0')).collect();
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let names = Vec::from_iter(names);
        Ok(statement::query(client, &self.schema, sql!("commit_order_among.sql", names)).await?)
    }

    /// Sets `created_at` of messages that this transaction has enqueued. Each pair is an id and a
    /// time.
    pub async fn backdate<C: GenericClient>(
        &self,
        client: &C,
        times: Vec<(i64, &str)>,
    ) -> Result<(), Error> {
        let (ids, times): (Vec<i64>, Vec<&str>) = times.into_iter().unzip();
        if !ids.is_empty() {
            statement::query::<()>(client, &self.schema, sql!("backdate.sql", ids, times)).await?;
        }
        Ok(())
    }

    /// The id of the caller's transaction, as `pg_xact_status` takes it.
    pub async fn transaction_id<C: GenericClient>(&self, client: &C) -> Result<String, Error> {
        Ok(client.query_typed_one(include_str!("transaction_id.sql"), &[]).await?.get("id"))
    }
}

/// A message whose headers are still JSON text.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct RawMessage<'a> {
    /// The message without its headers.
    #[serde(flatten)]
    pub message: &'a NewMessage,
    /// They keep all digits of their numbers, which a `serde_json::Value` rounds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headers: Option<&'a RawValue>,
}
