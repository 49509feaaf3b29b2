//! The statements and their parameters. This module is public only so that `outbox-store` can share it.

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
pub(crate) const ENQUEUE_STRICT: &str = include_str!("sql/enqueue_strict.sql");
pub(crate) const ENQUEUE_MANY: &str = include_str!("sql/enqueue_many.sql");
pub(crate) const CANCEL: &str = include_str!("sql/cancel.sql");
pub(crate) const RESCHEDULE: &str = include_str!("sql/reschedule.sql");

pub(crate) type Param<'a> = (&'a (dyn ToSql + Sync), Type);

/// A file's SQL for that schema. Comments are removed, except the first line, which names the statement.
pub fn statement(file: &str, schema: &Schema) -> String {
    let mut sql = String::with_capacity(file.len());
    for (number, line) in file.lines().enumerate() {
        if number == 0 || !line.trim_start().starts_with("--") {
            sql.push_str(line);
            sql.push('\n');
        }
    }
    schema.render(&sql)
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
    let params = [
        (&message.destination as _, Type::TEXT),
        (&message.message_type as _, Type::TEXT),
        payload,
        (&message.message_group as _, Type::TEXT),
        (&message.message_id as _, Type::UUID),
        (&Json(headers) as _, Type::JSONB),
        (&message.available_at as _, Type::TEXT),
        (&message.correlation_id as _, Type::TEXT),
        (&message.traceparent as _, Type::TEXT),
        (&message.tracestate as _, Type::TEXT),
        (&message.content_type as _, Type::TEXT),
    ];
    let row = client.query_typed_one(statement, &params).await?;
    Ok(row.get("id"))
}

pub async fn lock_groups<'a, C: GenericClient>(
    client: &C,
    statement: &str,
    messages: impl IntoIterator<Item = &'a NewMessage>,
    is_partial: bool,
) -> Result<(), Error> {
    let (destinations, groups): (Vec<&str>, Vec<&str>) = messages
        .into_iter()
        .filter_map(|message| Some((&*message.destination, message.message_group.as_deref()?)))
        // Postgres can't read a NUL. The message's own enqueue reports that, so that the caller learns which message has it.
        .filter(|(destination, group)| !destination.contains('\0') && !group.contains('\0'))
        .unzip();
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

pub async fn receive<C: GenericClient>(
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
    hint.map(|hint| format!(" ({hint})")).unwrap_or_default()
}
