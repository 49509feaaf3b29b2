//! The store's errors, divided by what a caller does about them.

use std::time::Duration;

use deadpool_postgres::PoolError;
use outbox_producer::sql::describe;
use thiserror::Error;
use tokio_postgres::error::{Severity, SqlState};

use crate::identity::observation::Refused;

/// An error of the store.
#[derive(Debug, Error)]
pub enum Error {
    /// Could not get a connection: the server is down, refuses the login, or has no free slot.
    /// Nothing was done.
    #[error("no connection to the database{}", of_pool(source))]
    Connection {
        /// The pool's error. It contains no password.
        source: PoolError,
    },
    /// The server returned an error, or the connection was lost. After a lost connection, the
    /// statement may have succeeded.
    #[error("database error{}", describe(.0))]
    Database(#[from] tokio_postgres::Error),
    /// The server did not answer in time, and the connection is closed. The statement may have
    /// succeeded.
    #[error("the database did not answer within {:.1} s", .0.as_secs_f64())]
    Timeout(Duration),
    /// The work stopped between two batches: the caller's deadline had passed, a step had reached
    /// its normal end, or the operator had interrupted it.
    #[error("deadline reached before the next batch")]
    OutOfTime,
    /// The database is a replica, or is set to read-only. Nothing was done.
    #[error(
        "the database is read-only; point OUTBOX_DATABASE_URL at the primary, or turn off \
         default_transaction_read_only"
    )]
    ReadOnly,
    /// The outbox's version doesn't fit this program. Run `outbox migrate`, or use the right
    /// program.
    #[error(
        "the outbox in schema {schema:?} has version {found}, but this program needs version \
         {needed}: {advice}"
    )]
    SchemaVersion {
        /// The schema's name.
        schema: String,
        /// The version in the database.
        found: i32,
        /// The version that this program knows.
        needed: i32,
        /// What to do.
        advice: &'static str,
    },
    /// There is no outbox. Run `outbox migrate`.
    #[error(
        "there is no outbox in schema {schema:?}: run `outbox migrate`, or check OUTBOX_SCHEMA"
    )]
    NoOutbox {
        /// The schema's name.
        schema: String,
    },
    /// The outbox belongs to another source, or that could not be ruled out. Nothing was done.
    #[error("{}", .0.problem)]
    WrongSource(Refused),
    /// A migration failed; the schema's version is as it was before it.
    #[error("{step}:{}", describe(source).trim_start_matches(':'))]
    Migration {
        /// What failed, such as "error installing the outbox".
        step: String,
        /// The server's answer.
        source: tokio_postgres::Error,
    },
    /// The database can't hold every message: its encoding is not UTF8. Nothing was done.
    #[error(
        "the database's encoding is {found}, but the outbox needs UTF8; use a database created \
         with ENCODING 'UTF8'"
    )]
    Encoding {
        /// The encoding.
        found: String,
    },
}

impl Error {
    /// A short code of low cardinality: the SQLSTATE, or one of our own.
    pub fn code(&self) -> &str {
        match self {
            Self::Connection { source } => match source {
                PoolError::Backend(error) => state_of(error, "connection"),
                PoolError::Timeout(_) => "timeout",
                _ => "connection",
            },
            Self::Database(error) => state_of(error, "connection"),
            Self::Timeout(_) => "timeout",
            Self::OutOfTime => "out_of_time",
            Self::ReadOnly => "read_only",
            Self::SchemaVersion { .. } | Self::NoOutbox { .. } => "schema_version",
            Self::WrongSource(_) => "wrong_source",
            Self::Migration { .. } => "migration",
            Self::Encoding { .. } => "encoding",
        }
    }

    /// Whether the same call may succeed a moment later, as after a lost connection, a failover, a
    /// deadlock or a lack of free slots.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Connection { .. } | Self::Timeout(_) => true,
            Self::Database(_) if self.has_ended_session() => true,
            Self::Database(error) => match error.code() {
                Some(state) => is_transient_state(state),
                None => error.is_closed() || error.as_db_error().is_none(),
            },
            Self::WrongSource(refused) => refused.is_transient,
            Self::OutOfTime
            | Self::ReadOnly
            | Self::SchemaVersion { .. }
            | Self::NoOutbox { .. }
            | Self::Migration { .. }
            | Self::Encoding { .. } => false,
        }
    }

    /// Whether the server itself refused the statement and rolled back. After any other error, a
    /// commit may have succeeded.
    pub fn has_rolled_back(&self) -> bool {
        let Self::Database(error) = self else { return false };
        // A pooler reports a lost server with a code of class 08.
        error.as_db_error().is_some_and(|error| {
            error.parsed_severity() == Some(Severity::Error)
                && !error.code().code().starts_with("08")
        })
    }

    /// Whether another transaction held a lock for too long.
    pub fn is_lock_timeout(&self) -> bool {
        matches!(self, Self::Database(error) if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE))
    }

    /// Whether further writes would fail too: the server is unreachable or read-only, or it lacks
    /// the outbox that this program expects.
    pub fn leaves_nothing_to_write_to(&self) -> bool {
        self.is_read_only()
            || self.is_misplaced()
            || matches!(
                self,
                Self::Connection { .. }
                    | Self::Timeout(_)
                    | Self::ReadOnly
                    | Self::SchemaVersion { .. }
                    | Self::NoOutbox { .. }
                    | Self::WrongSource(_)
            )
    }

    /// Whether the schema was renamed or copied, and needs `outbox migrate`.
    pub fn is_misplaced(&self) -> bool {
        self.code() == "OB003"
    }

    /// Whether the login lacks a right that the statement needs.
    pub fn is_forbidden(&self) -> bool {
        matches!(self, Self::Database(source) | Self::Migration { source, .. }
            if source.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE))
    }

    /// Whether row security refused a new row. That has the code of a missing right, but no grant
    /// helps.
    pub fn lacks_policy(&self) -> bool {
        let Self::Database(error) = self else { return false };
        // The message depends on the server's language.
        let routine = error.as_db_error().and_then(|error| error.routine());
        self.is_forbidden() && routine == Some("ExecWithCheckOptions")
    }

    /// Whether a function or table that the statement needs does not exist.
    pub(crate) fn is_undefined(&self) -> bool {
        [SqlState::UNDEFINED_FUNCTION.code(), SqlState::UNDEFINED_TABLE.code()]
            .contains(&self.code())
    }

    /// Whether the server cancelled the statement, usually because it took too long.
    pub fn is_cancelled(&self) -> bool {
        matches!(self, Self::Database(error) if error.code() == Some(&SqlState::QUERY_CANCELED))
    }

    /// Whether the server has become a replica, or is set to read-only.
    pub fn is_read_only(&self) -> bool {
        match self {
            Self::Database(error) => error.code() == Some(&SqlState::READ_ONLY_SQL_TRANSACTION),
            Self::Connection { source: PoolError::Backend(error) } => found_no_writer(error),
            _ => false,
        }
    }

    /// Whether a statement was answered with `FATAL`, which ends the session. The code says little
    /// then: Supabase's pooler reports all its own failures as `XX000`.
    pub fn has_ended_session(&self) -> bool {
        let Self::Database(error) = self else { return false };
        error.as_db_error().is_some_and(|answer| match answer.parsed_severity() {
            Some(severity) => matches!(severity, Severity::Fatal | Severity::Panic),
            // Poolers may send only the field that Postgres translates.
            None => answer.severity() == "FATAL",
        })
    }

    /// Whether the connection must not be used again: it is lost, or leads to a server that can't
    /// serve us.
    pub fn condemns_connection(&self) -> bool {
        match self {
            Self::Timeout(_) => true,
            Self::Database(error) => match error.code() {
                Some(state) => self.has_ended_session() || leads_nowhere(state),
                None => true,
            },
            _ => false,
        }
    }
}

/// Whether the driver left a read-only server because of `target_session_attrs=read-write`. It has
/// no code for that.
pub fn found_no_writer(error: &tokio_postgres::Error) -> bool {
    let cause = std::error::Error::source(error);
    cause.is_some_and(|cause| cause.to_string() == "database does not allow writes")
}

/// The pool's own text has only "db error" for a server's refusal.
fn of_pool(error: &PoolError) -> String {
    match error {
        PoolError::Backend(error) if error.code().is_some() => format!(":{}", describe(error)),
        _ => format!(": {error}"),
    }
}

/// Whether the connection is useless after this error. A failover leaves connections to a read-only
/// server (25006), and a pooler reports a lost server with class 08.
fn leads_nowhere(state: &SqlState) -> bool {
    *state == SqlState::READ_ONLY_SQL_TRANSACTION || state.code().starts_with("08")
}

fn is_transient_state(state: &SqlState) -> bool {
    let class = &state.code()[..2];
    leads_nowhere(state) || class == "40" || class == "53" || class == "55" || class == "57"
}

fn state_of<'a>(error: &'a tokio_postgres::Error, otherwise: &'static str) -> &'a str {
    error.code().map_or(otherwise, SqlState::code)
}
