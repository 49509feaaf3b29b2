//! Describes a failure for the log, without any part of the payload.

use std::error::Error;

use thiserror::Error;
use tokio_postgres::error::{ErrorPosition, SqlState};

/// Any error of a handler. Its text is not logged, because it may quote the payload. [`Reason`]
/// explains what is logged.
///
/// A handler may also return `anyhow::Error`, but shouldn't convert one into this type. That hides
/// the original error, and the log then only says that there was one.
pub type HandlerError = Box<dyn Error + Send + Sync>;

/// A handler's error whose text is logged: a constant one can't hold a payload.
///
/// ```
/// # fn check(total: i64) -> Result<(), outbox_consumer::HandlerError> {
/// use outbox_consumer::Reason;
///
/// if total < 0 {
///     return Err(Reason("an order has a negative total").into());
/// }
/// # Ok(())
/// # }
/// ```
///
/// For other errors, the log has only the kind: a database error's SQLSTATE, or a JSON error's line
/// and column.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct Reason(pub &'static str);

/// The parts of an error that are safe to log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// The kind of error, from a small set.
    pub(crate) code: String,
    /// One sentence.
    pub(crate) error: String,
}

impl Failure {
    pub(crate) fn new(code: &str, error: impl Into<String>) -> Self {
        Self { code: code.to_owned(), error: error.into() }
    }

    pub(crate) fn panicked() -> Self {
        Self::new("panic", "the handler, or the function that fetches bodies from S3, panicked")
    }

    pub(crate) fn out_of_time() -> Self {
        Self::new(
            "out_of_time",
            "the handler did not finish before the function's deadline and was rolled back; \
             raise the timeout or lower the batch size",
        )
    }

    /// Explains why the check after a handler has failed.
    pub(crate) fn of_check(error: &(dyn Error + 'static)) -> Self {
        let Self { code, error } = Self::of(error);
        let cause = match &*code {
            "25P02" => "the handler ignored a database error; put that statement in a savepoint",
            "34000" => "the handler ended the inbox's transaction",
            _ => &error,
        };
        Self::new(&code, cause)
    }

    pub(crate) fn timeout() -> Self {
        Self::new("timeout", "the database did not answer in time")
    }

    pub(crate) fn body_in_s3() -> Self {
        Self::new(
            "body_in_s3",
            "the body is in S3, but the inbox has no function to fetch it; set one with \
             Inbox::fetching_by",
        )
    }

    pub(crate) fn wrong_size_in_s3() -> Self {
        Self::new(
            "body_in_s3",
            "the size of the S3 object differs from the message's ExtendedPayloadSize; check \
             whether the object was overwritten",
        )
    }

    /// Whether a statement may still be running, the connection is lost, or its server has become a
    /// replica.
    pub(crate) fn is_of_connection(&self) -> bool {
        matches!(&*self.code, "timeout" | "connection" | "25006" | "25P03" | "25P04")
            || self.code.starts_with("08")
            || self.code.starts_with("57P")
    }

    /// Describes the first error in the chain that has something safe to log.
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Self {
        let chain = std::iter::successors(Some(error), |&error| error.source());
        chain.into_iter().find_map(known).unwrap_or_else(|| {
            let error = "the handler returned an error (text hidden, as it may quote the \
                         payload); return a Reason to log a text";
            Self::new("handler", error)
        })
    }

    /// Describes an error that no payload has reached, by the text of its innermost cause.
    pub(crate) fn without_payload(error: &(dyn Error + 'static)) -> Self {
        let chain = std::iter::successors(Some(error), |&error| error.source());
        Self { error: chain.last().unwrap_or(error).to_string(), ..Self::of(error) }
    }
}

fn known(error: &(dyn Error + 'static)) -> Option<Failure> {
    if let Some(Reason(reason)) = error.downcast_ref() {
        return Some(Failure::new("handler", *reason));
    }
    if let Some(error) = error.downcast_ref::<tokio_postgres::Error>() {
        return Some(of_tokio_postgres(error));
    }
    #[cfg(feature = "sqlx")]
    if let Some(error) = error.downcast_ref::<sqlx::Error>() {
        return Some(of_sqlx(error));
    }
    let error = error.downcast_ref::<serde_json::Error>()?;
    let line = error.line();
    let column = error.column();
    let text = format!(
        "the body is not the JSON that the handler expects, at line {line}, column {column}"
    );
    Some(Failure::new("body", text))
}

fn of_tokio_postgres(error: &tokio_postgres::Error) -> Failure {
    let Some(db) = error.as_db_error() else {
        let is_io = error.source().is_some_and(<dyn Error>::is::<std::io::Error>);
        return of_driver(error.is_closed() || is_io);
    };
    of_server(&ServerError {
        code: db.code().code(),
        message: db.message(),
        constraint: db.constraint(),
        table: db.table(),
        column: db.column(),
        routine: db.routine(),
        is_in_own_statement: matches!(db.position(), Some(ErrorPosition::Original(_))),
    })
}

#[cfg(feature = "sqlx")]
fn of_sqlx(error: &sqlx::Error) -> Failure {
    use sqlx::postgres::{PgDatabaseError, PgErrorPosition};

    let db = error.as_database_error().and_then(|db| db.try_downcast_ref::<PgDatabaseError>());
    let Some(db) = db else {
        return match error {
            // These texts are constant.
            sqlx::Error::RowNotFound => Failure::new("statement", error.to_string()),
            sqlx::Error::PoolTimedOut | sqlx::Error::PoolClosed => {
                Failure::new("connection", error.to_string())
            }
            _ => of_driver(matches!(error, sqlx::Error::Io(_))),
        };
    };
    of_server(&ServerError {
        code: db.code(),
        message: db.message(),
        constraint: db.constraint(),
        table: db.table(),
        column: db.column(),
        routine: db.routine(),
        is_in_own_statement: matches!(db.position(), Some(PgErrorPosition::Original(_))),
    })
}

fn of_driver(is_disconnected: bool) -> Failure {
    if is_disconnected {
        Failure::new("connection", "the database connection was lost")
    } else {
        Failure::new("statement", "the driver refused the statement or its parameters")
    }
}

/// What Postgres says to a handler that doesn't fit its transaction. Only these words are logged.
const CAUSES: [&str; 7] = [
    "the inbox has already received this message: remove the call of receive from the handler",
    "the inbox has already received this message: remove the call of receive_for from the handler",
    "a handler of the inbox must not commit",
    "SET TRANSACTION ISOLATION LEVEL must be called before any query",
    "canceling statement due to statement timeout",
    "canceling statement due to lock timeout",
    "current transaction is aborted",
];

/// An error from Postgres, whichever driver has read it.
struct ServerError<'a> {
    code: &'a str,
    message: &'a str,
    constraint: Option<&'a str>,
    table: Option<&'a str>,
    column: Option<&'a str>,
    routine: Option<&'a str>,
    is_in_own_statement: bool,
}

/// The server's text may quote the row's values. The names of the objects involved are safe to log.
fn of_server(error: &ServerError<'_>) -> Failure {
    if has_only_names(error) {
        return Failure::new(error.code, error.message);
    }
    if let Some(cause) = CAUSES.into_iter().find(|cause| error.message.contains(cause)) {
        return Failure::new(error.code, cause);
    }
    let about =
        [("constraint", error.constraint), ("table", error.table), ("column", error.column)];
    let about = about.into_iter().filter_map(|(what, name)| Some(format!(", {what} {}", name?)));
    Failure::new(
        error.code,
        format!("the database refused the statement{}", about.collect::<String>()),
    )
}

/// Whether the server's text has only names: of a missing object in the handler's own statement, or
/// of an object that it may not use. The same codes can come with values, from a cast to
/// `regclass`, a function's dynamic SQL or `RAISE`. Those are recognised by their position and
/// routine.
fn has_only_names(error: &ServerError<'_>) -> bool {
    if !error.is_in_own_statement {
        return error.routine == Some("aclcheck_error");
    }
    let lacks =
        [SqlState::UNDEFINED_TABLE, SqlState::UNDEFINED_COLUMN, SqlState::UNDEFINED_FUNCTION];
    // The parser's routines. A literal that is cast to regclass is looked up by another one.
    let reads = ["parserOpenTable", "errorMissingColumn", "ParseFuncOrColumn"];
    lacks.contains(&SqlState::from_code(error.code))
        && error.routine.is_some_and(|it| reads.contains(&it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Error)]
    #[error("s3cret")]
    struct Wrapped(#[source] HandlerError);

    #[test]
    fn a_reason_is_logged_even_inside_another_error() {
        let failure = Failure::of(&Wrapped(Reason("no such customer").into()));
        assert_eq!(failure, Failure::new("handler", "no such customer"));
    }

    #[test]
    fn a_json_error_is_logged_without_quoting_the_body() {
        let error = serde_json::from_str::<u32>(r#""s3cret""#).unwrap_err();
        assert!(error.to_string().contains("s3cret"), "{error}");
        let failure = Failure::of(&error);
        assert_eq!(failure.code, "body");
        assert!(
            failure.error.contains("line 1") && !failure.error.contains("s3cret"),
            "{failure:?}"
        );
    }

    #[test]
    fn an_error_of_unknown_kind_is_logged_without_its_text() {
        let failure = Failure::of(&Wrapped("s3cret".into()));
        assert!(failure.code == "handler" && !failure.error.contains("s3cret"), "{failure:?}");
    }
}
