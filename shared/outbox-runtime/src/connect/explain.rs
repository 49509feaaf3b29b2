//! Turns a driver's error into one sentence: what happened, and what to check.

use std::error::Error as StdError;

use deadpool_postgres::PoolError;
use tokio_postgres::error::{DbError, SqlState};

use crate::connect::advice;
use crate::connect::carried::Unopened;
use crate::connect::classify::{Answer, Reason, classify};
use crate::connect::error::Error;
use crate::settings::Database;

const USE_THE_PRIMARY: &str =
    "connect to the primary instead of a replica, or wait for the failover to end";

/// Explains a connection problem, if the error or any of its sources is one from the driver or the
/// pool. `None` if the database was reached and the statement itself failed.
pub fn explain(database: &Database, error: &(dyn StdError + 'static)) -> Option<Error> {
    chain(error).find_map(|error| {
        if let Some(error) = error.downcast_ref::<PoolError>() {
            of_pool(database, error)
        } else {
            error
                .downcast_ref::<tokio_postgres::Error>()
                .and_then(|error| of_driver(database, error))
        }
    })
}

/// The same for a connection that could not be opened, which is always about the connection.
pub(crate) fn explain_failure(database: &Database, error: &tokio_postgres::Error) -> Error {
    of_driver(database, error).unwrap_or_else(|| {
        unreachable(database, error.as_db_error().map_or_else(|| with_sources(error), refused))
    })
}

/// A refusal with a code that we don't know, such as a gateway's. No statement has run yet, so its
/// detail quotes no row.
fn refused(answer: &DbError) -> String {
    let said = [answer.message()].into_iter().chain(answer.detail()).chain(answer.hint());
    let (said, code) = (said.collect::<Vec<_>>().join("; "), answer.code().code());
    format!("the server refused the connection: {said} (SQLSTATE {code})")
}

/// A sign-in succeeded, but its first query got no answer.
pub(super) fn no_session(database: &Database) -> Error {
    let problem = "a new connection answers no query; behind a pooler, raise its pool size";
    busy(database, problem.to_owned())
}

/// Explains one of our own errors that the driver has carried.
pub(super) fn of_unopened(database: &Database, failure: &Unopened) -> Error {
    let seconds = database.connect_timeout.as_secs();
    match failure {
        Unopened::Credentials(error) => {
            credentials(database, error.to_string(), error.is_transient())
        }
        Unopened::CredentialsLate => {
            let problem = format!(
                "timed out after {seconds} s; check the VPC endpoint of Secrets Manager or STS, \
                 or the route to the internet"
            );
            credentials(database, problem, true)
        }
        Unopened::NoAnswer => {
            let advice = advice::for_silence(database);
            unreachable(database, format!("no answer within {seconds} s; {advice}"))
        }
    }
}

fn of_pool(database: &Database, error: &PoolError) -> Option<Error> {
    match error {
        PoolError::Timeout(_) => {
            Some(busy(database, "all connections in this program's pool are in use".to_owned()))
        }
        PoolError::Closed => Some(busy(database, "this program is shutting down".to_owned())),
        PoolError::Backend(error) => Some(explain_failure(database, error)),
        _ => None,
    }
}

fn of_driver(database: &Database, error: &tokio_postgres::Error) -> Option<Error> {
    Some(match classify(error) {
        Reason::Unopened(failure) => of_unopened(database, failure),
        Reason::Network(error) => {
            unreachable(database, format!("{error}; {}", advice::for_network(database, error)))
        }
        Reason::Closed => {
            unreachable(database, format!("the connection was lost{}", advice::for_loss(database)))
        }
        Reason::Tls(error) => {
            tls(database, format!("{} ({error})", advice::for_tls(database, error)))
        }
        Reason::NoTls => tls(database, advice::for_no_tls(database).to_owned()),
        Reason::NoPassword => sign_in(
            database,
            None,
            "the server requires a password; set OUTBOX_DATABASE_PASSWORD (PGPASSWORD and .pgpass \
             are not read)"
                .to_owned(),
        ),
        Reason::NoChannelBinding => {
            sign_in(database, None, advice::for_channel_binding(database).to_owned())
        }
        Reason::NoReader => unreachable(
            database,
            "it is not read-only; remove target_session_attrs=read-only from the URL".to_owned(),
        ),
        Reason::NoWriter => busy(database, format!("it is read-only; {USE_THE_PRIMARY}")),
        Reason::Answer(meaning, answer) => return of_answer(database, meaning, answer),
        Reason::Other => return None,
    })
}

/// Shows the server's message, but not its detail, which may quote a row.
fn of_answer(database: &Database, meaning: Answer, answer: &DbError) -> Option<Error> {
    let said = format!("{} (SQLSTATE {})", answer.message(), answer.code().code());
    Some(match meaning {
        Answer::WrongPassword | Answer::LoginRefused => {
            let blames_password = meaning == Answer::WrongPassword;
            let advice = advice::for_sign_in(database, answer.message(), blames_password);
            sign_in(database, Some(answer), format!("{said}; {advice}"))
        }
        Answer::NoSuchDatabase => {
            sign_in(database, Some(answer), format!("{said}; check the name of the database"))
        }
        Answer::NoConnectPrivilege => sign_in(
            database,
            Some(answer),
            format!("{said}; grant CONNECT on the database to the role"),
        ),
        Answer::LoginLimit | Answer::SharedLimit => {
            busy(database, format!("{said}; run fewer functions at once, or raise max_connections"))
        }
        Answer::Starting | Answer::Busy => busy(database, said),
        Answer::ReadOnly => busy(database, format!("{said}; {USE_THE_PRIMARY}")),
        // A statement can fail with this code too.
        Answer::OptionRefused if *answer.code() == SqlState::FEATURE_NOT_SUPPORTED => return None,
        Answer::OptionRefused | Answer::Connection => unreachable(database, said),
        Answer::Other => return None,
    })
}

fn with_sources(error: &(dyn StdError + 'static)) -> String {
    chain(error).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// An error, its source, the source's source, and so on.
fn chain<'a>(
    error: &'a (dyn StdError + 'static),
) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

fn unreachable(database: &Database, problem: String) -> Error {
    let server = Some(database.server()).filter(|server| !server.is_empty());
    Error::Unreachable { server, database: database.to_string(), problem }
}

fn tls(database: &Database, problem: String) -> Error {
    Error::Tls { database: database.to_string(), problem }
}

fn credentials(database: &Database, problem: String, is_transient: bool) -> Error {
    Error::Credentials { database: database.to_string(), problem, is_transient }
}

fn sign_in(database: &Database, answer: Option<&DbError>, problem: String) -> Error {
    let sqlstate = answer.map(|answer| answer.code().code().to_owned());
    Error::SignIn { sqlstate, database: database.to_string(), problem }
}

fn busy(database: &Database, problem: String) -> Error {
    Error::Busy { database: database.to_string(), problem }
}
