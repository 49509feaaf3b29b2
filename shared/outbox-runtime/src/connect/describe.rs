//! Describes a failure of the store as a code and a sentence. They are the same in a function's
//! response, in the log and on a terminal.

use std::fmt;

use crate::advice::Command;
use crate::connect::error::Error;
use crate::connect::explain::explain;
use crate::settings::Database;

/// Why the store failed. Its text is one sentence and shows no secret.
#[derive(Debug)]
pub enum Cause<'a> {
    /// The database was not reached, or does not serve us: [`explain()`] says what to check.
    Connection(Error),
    /// The database is reachable, but a statement failed. The store's own message is enough.
    Statement(&'a outbox_store::Error),
}

/// Why the store failed, with the advice of [`explain()`] if it has any.
pub fn describe<'a>(database: &Database, error: &'a outbox_store::Error) -> Cause<'a> {
    // A session that has ended was signed in, so its error is no refused login, whatever its code.
    let explained = explain(database, error);
    let explained = explained.filter(|it| it.is_transient() || !error.has_ended_session());
    explained.map_or(Cause::Statement(error), Cause::Connection)
}

impl Cause<'_> {
    /// The kind of failure, as a label of few values.
    pub fn code(&self) -> &str {
        match self {
            Self::Connection(error) => error.code(),
            Self::Statement(error) => error.code(),
        }
    }

    /// Whether the same program may succeed later without anybody changing anything.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Connection(error) => error.is_transient(),
            Self::Statement(error) => error.is_transient(),
        }
    }
}

impl fmt::Display for Cause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connection(error) => error.fmt(f),
            // An upgrade that gets no lock suggests `status`.
            Self::Statement(error) => {
                let text = Command::new("migrate").fill_in_backticks(&error.to_string());
                f.write_str(&Command::new("status").fill_in(&text))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use deadpool_postgres::PoolError;
    use outbox_store::Error;

    use super::*;
    use crate::settings::{Program, Settings};

    #[test]
    fn a_connection_error_names_the_database_and_other_errors_keep_the_stores_text() {
        let url = ("OUTBOX_DATABASE_URL", "postgres://u:s3cret@db.example.com/shop");
        let database = Settings::from_vars(Program::Purge, [url]).expect("it is allowed").database;
        let closed = Error::Connection { source: PoolError::Closed };
        let late = Error::Timeout(Duration::from_secs(20));
        for (error, code, named) in [
            (closed, "database_busy", "the database db.example.com:5432/shop as u"),
            (late, "timeout", "did not answer within 20.0 s"),
        ] {
            let cause = describe(&database, &error);
            assert_eq!((cause.code(), cause.is_transient()), (code, true));
            assert!(cause.to_string().contains(named), "{cause}");
        }
    }
}
