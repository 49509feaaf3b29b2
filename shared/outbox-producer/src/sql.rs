//! The statements and their parameters. This module is public only so that `outbox-store` can share
//! it.

use std::fmt::Debug;

use outbox::NewMessage;
use serde::Serialize;
use tokio_postgres::types::{Json, ToSql, Type};
use tokio_postgres::{Error, GenericClient};
use uuid::Uuid;

use crate::schema::Schema;

pub const ENQUEUE: &str = include_str!("sql/enqueue.sql");
pub const LOCK_GROUPS: &str = include_str!("sql/lock_groups.sql");
pub const RECEIVE: &str = include_str!("sql/receive.sql");
pub const ENQUEUE_MANY: &str = include_str!("sql/enqueue_many.sql");
const CANCEL: &str = include_str!("sql/cancel.sql");
const RESCHEDULE: &str = include_str!("sql/reschedule.sql");

pub type Param<'a> = (&'a (dyn ToSql + Sync), Type);

/// All statements for one schema. Both drivers run these.
#[derive(Clone, Debug)]
pub(crate) struct Statements {
    pub(crate) enqueue: String,
    pub(crate) enqueue_many: String,
    pub(crate) cancel: String,
    pub(crate) reschedule: String,
    pub(crate) lock_groups: String,
    pub(crate) receive: String,
}

impl Statements {
    pub(crate) fn new(schema: &Schema) -> Self {
        Self {
            enqueue: schema.statement(ENQUEUE),
            enqueue_many: schema.statement(ENQUEUE_MANY),
            cancel: schema.statement(CANCEL),
            reschedule: schema.statement(RESCHEDULE),
            lock_groups: schema.statement(LOCK_GROUPS),
            receive: schema.statement(RECEIVE),
        }
    }
}

pub async fn enqueue<C: GenericClient>(
    client: &C,
    statement: &str,
    message: &NewMessage,
    headers: &(impl Serialize + Debug + Sync + ?Sized),
) -> Result<i64, Error> {
    enqueue_payload(client, statement, message, (&message.payload, Type::TEXT), headers).await
}

pub(crate) async fn enqueue_payload<C: GenericClient>(
    client: &C,
    statement: &str,
    message: &NewMessage,
    payload: Param<'_>,
    headers: &(impl Serialize + Debug + Sync + ?Sized),
) -> Result<i64, Error> {
    let headers = Json(headers);
    let params = message_params(message, payload, &headers);
    let row = client.query_typed_one(statement, &params).await?;
    Ok(row.get("id"))
}

pub(crate) fn message_params<'a>(
    message: &'a NewMessage,
    payload: Param<'a>,
    headers: &'a (dyn ToSql + Sync),
) -> [Param<'a>; 11] {
    [
        (&message.destination, Type::TEXT),
        (&message.message_type, Type::TEXT),
        payload,
        (&message.message_group, Type::TEXT),
        (&message.message_id, Type::UUID),
        (headers, Type::JSONB),
        (&message.available_at, Type::TEXT),
        (&message.correlation_id, Type::TEXT),
        (&message.traceparent, Type::TEXT),
        (&message.tracestate, Type::TEXT),
        (&message.content_type, Type::TEXT),
    ]
}

/// The destinations and the groups of the messages that have a group.
pub(crate) fn groups_of<'a>(
    messages: impl IntoIterator<Item = &'a NewMessage>,
) -> (Vec<&'a str>, Vec<&'a str>) {
    messages
        .into_iter()
        .filter_map(|message| Some((&*message.destination, message.message_group.as_deref()?)))
        // Postgres can't read a NUL. The message's own enqueue reports that, so that the caller
        // learns which message has it.
        .filter(|(destination, group)| !destination.contains('\0') && !group.contains('\0'))
        .unzip()
}

pub async fn lock_groups<'a, C: GenericClient>(
    client: &C,
    statement: &str,
    messages: impl IntoIterator<Item = &'a NewMessage>,
    is_partial: bool,
) -> Result<(), Error> {
    let (destinations, groups) = groups_of(messages);
    if groups.is_empty() {
        return Ok(());
    }
    let params = [
        (&destinations as _, Type::TEXT_ARRAY),
        (&groups as _, Type::TEXT_ARRAY),
        (&is_partial as _, Type::BOOL),
    ];
    client.query_typed(statement, &params).await?;
    Ok(())
}

pub(crate) async fn receive<C: GenericClient>(
    client: &C,
    statement: &str,
    consumer: &str,
    message_id: Uuid,
) -> Result<bool, Error> {
    let params = [(&consumer as _, Type::TEXT), (&message_id as _, Type::UUID)];
    let row = client.query_typed_one(statement, &params).await?;
    Ok(row.get("is_first"))
}

/// The server's SQLSTATE, message and hint. Its detail is left out, as it can quote a row's values.
pub fn describe(error: &Error) -> String {
    match error.as_db_error() {
        Some(db) => {
            let hint = in_brackets(db.hint());
            format!(" {}: {}{hint}", db.code().code(), db.message())
        }
        None => format!(": {error}"),
    }
}

pub(crate) fn in_brackets(hint: Option<&str>) -> String {
    hint.map_or_default(|hint| format!(" ({hint})"))
}
