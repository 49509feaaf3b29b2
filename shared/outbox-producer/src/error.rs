//! Separates an invalid message from a failing database.

use tokio_postgres::error::SqlState;

use crate::sql::{describe, in_brackets};

/// A failed call. The transaction is aborted, as after any failed statement.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The message is invalid, so a retry fails too. Fix the message.
    #[error("{reason}{}", in_brackets(.hint.as_deref()))]
    #[non_exhaustive]
    Refused {
        /// The invalid field, such as `payload`, if the database names it.
        field: Option<String>,
        /// What is wrong.
        reason: String,
        /// An example of a valid value.
        hint: Option<String>,
    },
    /// The message id already names a message of another type. Give each event its own, as with
    /// [`message_id_for`](crate::message_id_for).
    #[error("{reason}")]
    #[non_exhaustive]
    Conflict {
        /// Names the message id, the type and the destination.
        reason: String,
    },
    /// Any other failure with tokio-postgres, such as a lost connection, a missing grant or a
    /// missing schema.
    #[error("database error{}{}", describe(.0), in_brackets(.0.code().map(SqlState::code).and_then(advice)))]
    Database(#[from] tokio_postgres::Error),
    /// Any other failure with sqlx.
    #[cfg(feature = "sqlx")]
    #[error("database error{}", describe_sqlx(.0))]
    Sqlx(#[from] sqlx::Error),
    /// The connection of sqlx is not in a transaction, so nothing was run. sqlx doesn't notice a
    /// `BEGIN` that is sent as SQL.
    #[cfg(feature = "sqlx")]
    #[error("the connection is not in a transaction: start one with sqlx's begin()")]
    NoTransaction,
}

impl Error {
    pub(crate) fn of_enqueue(error: tokio_postgres::Error) -> Self {
        error
            .as_db_error()
            .and_then(|db| Self::refusal(db.code().code(), db.message(), db.column(), db.hint()))
            .unwrap_or(Self::Database(error))
    }

    /// Class 22 has the refusals of `outbox.enqueue`, and values that Postgres can't read, such as
    /// a NUL character. A refusal drops the driver's error, because its detail can quote the
    /// message.
    pub(crate) fn refusal(
        code: &str,
        reason: &str,
        field: Option<&str>,
        hint: Option<&str>,
    ) -> Option<Self> {
        let reason = reason.to_owned();
        if code.starts_with("22") {
            let (field, hint) = (field.map(str::to_owned), hint.map(str::to_owned));
            return Some(Self::Refused { field, reason, hint });
        }
        (code == "OB002").then_some(Self::Conflict { reason })
    }
}

/// A renamed schema's functions fail with this code if nothing has the old name.
fn advice(code: &str) -> Option<&'static str> {
    (code == SqlState::INVALID_SCHEMA_NAME.code())
        .then_some("run `outbox migrate` if the schema is new, or was renamed or copied")
}

/// The same text as for tokio-postgres.
#[cfg(feature = "sqlx")]
fn describe_sqlx(error: &sqlx::Error) -> String {
    let Some(db) = from_server(error) else { return format!(": {error}") };
    let (hint, advice) = (in_brackets(db.hint()), in_brackets(advice(db.code())));
    format!(" {}: {}{hint}{advice}", db.code(), db.message())
}

#[cfg(feature = "sqlx")]
pub(crate) fn from_server(error: &sqlx::Error) -> Option<&sqlx::postgres::PgDatabaseError> {
    error.as_database_error()?.try_downcast_ref()
}
