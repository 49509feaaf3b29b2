//! Runs a statement with sqlx, and reads its errors.

use bytes::BytesMut;
use sqlx::encode::IsNull;
use sqlx::error::BoxDynError;
use sqlx::postgres::types::Oid;
use sqlx::postgres::{PgArgumentBuffer, PgRow, PgTypeInfo};
use sqlx::{AssertSqlSafe, Connection, Encode, PgConnection, Postgres};
use tokio_postgres::types;

use crate::error::{Error, from_server};
use crate::sql::Param;

/// The statement gets no name, so it works behind any pooler. It must also stay out of sqlx's
/// cache, whose key is the text alone: one text takes a payload of `text` or of `bytea`.
pub(super) async fn fetch_one(
    connection: &mut PgConnection,
    statement: &str,
    params: &[Param<'_>],
) -> Result<PgRow, Error> {
    require_transaction(connection)?;

    // The statement is one of our files, with a quoted schema.
    let mut query = sqlx::query(AssertSqlSafe(statement)).persistent(false);
    for param in params {
        query = query.bind(Argument(param));
    }
    Ok(query.fetch_one(connection).await?)
}

pub(super) fn require_transaction(connection: &PgConnection) -> Result<(), Error> {
    if connection.is_in_transaction() { Ok(()) } else { Err(Error::NoTransaction) }
}

/// A parameter that tokio-postgres encodes. So both drivers send the same bytes, and sqlx needs
/// no feature for JSON, UUIDs or times.
struct Argument<'a>(&'a Param<'a>);

impl Encode<'_, Postgres> for Argument<'_> {
    fn encode_by_ref(&self, buffer: &mut PgArgumentBuffer) -> Result<IsNull, BoxDynError> {
        let (value, sql_type) = self.0;
        let mut bytes = BytesMut::new();
        let is_null = value.to_sql_checked(sql_type, &mut bytes)?;
        buffer.extend_from_slice(&bytes);
        Ok(match is_null {
            types::IsNull::Yes => IsNull::Yes,
            types::IsNull::No => IsNull::No,
        })
    }

    fn produces(&self) -> Option<PgTypeInfo> {
        let (_, sql_type) = self.0;
        Some(PgTypeInfo::with_oid(Oid(sql_type.oid())))
    }
}

impl sqlx::Type<Postgres> for Argument<'_> {
    /// `produces` overrides this for each value.
    fn type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(Oid(types::Type::UNKNOWN.oid()))
    }
}

pub(super) fn enqueue_error(error: Error) -> Error {
    let Error::Sqlx(cause) = &error else { return error };
    from_server(cause)
        .and_then(|db| Error::refusal(db.code(), db.message(), db.column(), db.hint()))
        .unwrap_or(error)
}
