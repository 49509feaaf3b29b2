//! The queries of `outbox enqueue`, which all run in its transaction. Applications use
//! `outbox-producer`.

use std::collections::BTreeSet;

use outbox::NewMessage;
use outbox_producer::sql;
use serde_json::value::RawValue;
use tokio_postgres::types::{Json, Type};
use tokio_postgres::{GenericClient, Transaction};
use uuid::Uuid;

use crate::connection::in_transaction::PreparedInTransaction;
use crate::error::Error;
use crate::schema::name::Schema;
use crate::statement::{self, sql};

/// Those queries for one schema. An error aborts the transaction, like any failed statement.
#[derive(Clone, Debug)]
pub struct Producer {
    schema: Schema,
    enqueue: String,
    lock_groups: String,
}

impl Producer {
    /// The calls for that schema.
    pub fn new(schema: &Schema) -> Self {
        Self {
            schema: schema.clone(),
            enqueue: schema.statement(outbox_producer::sql::ENQUEUE),
            lock_groups: schema.statement(outbox_producer::sql::LOCK_GROUPS),
        }
    }

    /// Prepares the statement that enqueues a message. Call it first in the transaction.
    pub async fn prepare<'a>(
        &'a self,
        transaction: &'a Transaction<'a>,
    ) -> Result<PreparedEnqueue<'a>, Error> {
        let any = NewMessage::new("", "", "");
        let params = sql::message_params(&any, (&any.payload, Type::TEXT), &any.payload);
        Ok(PreparedEnqueue(PreparedInTransaction::new(transaction, &self.enqueue, &params).await?))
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

/// The call of `outbox.enqueue`, prepared for one transaction.
pub struct PreparedEnqueue<'a>(PreparedInTransaction<'a>);

impl PreparedEnqueue<'_> {
    /// Enqueues a message, and returns its id. `raw_headers` take the place of its own. They keep
    /// all digits of their numbers, which a `serde_json::Value` rounds.
    pub async fn enqueue(
        &self,
        message: &NewMessage,
        raw_headers: Option<&RawValue>,
    ) -> Result<i64, Error> {
        let (raw, own) = (Json(raw_headers), Json(&message.headers));
        let headers = if raw_headers.is_some() { &raw as _ } else { &own as _ };
        let params = sql::message_params(message, (&message.payload, Type::TEXT), headers);
        Ok(self.0.query_one(&params).await?.get("id"))
    }
}
