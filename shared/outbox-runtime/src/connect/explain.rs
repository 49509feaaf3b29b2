//! Turns a driver's error into one sentence: what happened, and what to check.

use std::error::Error as StdError;
use std::io;

use deadpool_postgres::PoolError;
use rustls::{AlertDescription, CertificateError};
use tokio_postgres::error::{DbError, SqlState};

use crate::connect::advice;
use crate::connect::carried::Unopened;
use crate::connect::classify::{Answer, Reason, classify};
use crate::connect::error::Error;
use crate::settings::{Database, Security};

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
        Unopened::NoAnswer => unreachable(
            database,
            format!("no answer within {seconds} s; check host, port, security groups and routes"),
        ),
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
        Reason::Network(error) => of_network(database, error),
        Reason::Closed => unreachable(database, "the connection was lost".to_owned()),
        Reason::Tls(error) => of_tls(database, error),
        Reason::NoTls => tls(
            database,
            "the server does not offer TLS; enable it there, or set \
             OUTBOX_DATABASE_SSLMODE=disable if you trust the network"
                .to_owned(),
        ),
        Reason::NoPassword => sign_in(
            database,
            "the server requires a password; set OUTBOX_DATABASE_PASSWORD".to_owned(),
        ),
        Reason::NoChannelBinding => sign_in(
            database,
            "the server's certificate or login method does not support channel binding; remove \
             channel_binding=require from the URL"
                .to_owned(),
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
            sign_in(database, format!("{said}; {advice}"))
        }
        Answer::NoSuchDatabase => {
            sign_in(database, format!("{said}; check the name of the database"))
        }
        Answer::NoConnectPrivilege => {
            sign_in(database, format!("{said}; grant CONNECT on the database to the role"))
        }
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

fn of_network(database: &Database, error: &io::Error) -> Error {
    let advice = match error.kind() {
        io::ErrorKind::ConnectionRefused => "nothing listens there; check host and port",
        io::ErrorKind::TimedOut => "no answer; check host, port, security groups and routes",
        io::ErrorKind::NotFound => "no such socket; check host and port",
        io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof => {
            "the other side closed the connection; check that it is Postgres"
        }
        _ => "check host and port",
    };
    unreachable(database, format!("{error}; {advice}"))
}

fn of_tls(database: &Database, error: &rustls::Error) -> Error {
    use CertificateError::{
        BadSignature, Expired, ExpiredContext, NotValidForName, NotValidForNameContext,
        UnknownIssuer,
    };

    let advice = match error {
        // A bad signature means an authority with the same name but another key, so it is unknown
        // too.
        rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature) => {
            return tls(database, format!("{} ({error})", unknown_issuer(&database.security)));
        }
        rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
            "the server's certificate is for another host name; connect with a name that the \
             certificate lists"
        }
        rustls::Error::InvalidCertificate(Expired | ExpiredContext { .. }) => {
            "the server's certificate has expired; renew it on the server"
        }
        rustls::Error::PeerIncompatible(_)
        | rustls::Error::AlertReceived(AlertDescription::ProtocolVersion) => {
            "the server offers no secure TLS version; allow TLS 1.2 or 1.3 there \
             (ssl_max_protocol_version)"
        }
        _ => "check the server's certificate",
    };
    tls(database, format!("{advice} ({error})"))
}

fn unknown_issuer(security: &Security) -> String {
    match security {
        Security::Verified { ca_file: Some(path) } => format!(
            "the server's certificate is not signed by any CA in {}; set OUTBOX_DATABASE_CA_FILE \
             to the PEM file of the server's CA",
            path.display()
        ),
        Security::Public => "the server's certificate is not signed by a built-in or public CA; \
                             set OUTBOX_DATABASE_CA_FILE to the PEM file of the server's CA"
            .to_owned(),
        _ => "the server's certificate is not signed by a built-in CA (RDS, Aurora and RDS \
              Proxy); set OUTBOX_DATABASE_CA_FILE to the PEM file of the server's CA, or to the \
              RDS bundle if the AWS region is new. For a public CA, set \
              OUTBOX_DATABASE_TRUST=public"
            .to_owned(),
    }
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
    Error::Unreachable { database: database.to_string(), problem }
}

fn tls(database: &Database, problem: String) -> Error {
    Error::Tls { database: database.to_string(), problem }
}

fn credentials(database: &Database, problem: String, is_transient: bool) -> Error {
    Error::Credentials { database: database.to_string(), problem, is_transient }
}

fn sign_in(database: &Database, problem: String) -> Error {
    Error::SignIn { database: database.to_string(), problem }
}

fn busy(database: &Database, problem: String) -> Error {
    Error::Busy { database: database.to_string(), problem }
}
