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
    /// Any other failure, such as a lost connection, a missing grant or a missing schema.
    #[error("database error{}{}", describe(.0), in_brackets(advice(.0)))]
    Database(#[from] tokio_postgres::Error),
}

impl Error {
    /// Class 22 has the refusals of `outbox.enqueue`, and values that Postgres can't read, such as a NUL character.
    /// A refusal drops the driver's error, because its detail can quote the message.
    pub(crate) fn of_enqueue(error: tokio_postgres::Error) -> Self {
        match error.as_db_error() {
            Some(db) if db.code().code().starts_with("22") => Self::Refused {
                field: db.column().map(str::to_owned),
                reason: db.message().to_owned(),
                hint: db.hint().map(str::to_owned),
            },
            Some(db) if db.code().code() == "OB002" => {
                Self::Conflict { reason: db.message().to_owned() }
            }
            _ => Self::Database(error),
        }
    }
}

/// A renamed schema's functions fail with this code if nothing has the old name.
fn advice(error: &tokio_postgres::Error) -> Option<&'static str> {
    (error.code() == Some(&SqlState::INVALID_SCHEMA_NAME))
        .then_some("run `outbox migrate` if the schema is new, or was renamed or copied")
}
