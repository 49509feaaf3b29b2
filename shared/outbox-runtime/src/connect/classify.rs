//! Finds out why the driver failed. `connector.rs` acts on the reason, and `explain.rs` words it.

use std::error::Error as _;
use std::io;

use tokio_postgres::error::{DbError, SqlState};

use crate::connect::carried::Unopened;

/// Why a connection or a statement failed.
#[derive(Clone, Copy)]
pub(super) enum Reason<'a> {
    /// One of our own errors.
    Unopened(&'a Unopened),
    Network(&'a io::Error),
    /// The other side closed the connection.
    Closed,
    Tls(&'a rustls::Error),
    /// The server doesn't offer TLS.
    NoTls,
    /// The server wants a password, and we have none.
    NoPassword,
    NoChannelBinding,
    /// The server is read-only, and the URL asks for one that isn't.
    NoWriter,
    /// The server is writable, and the URL asks for one that isn't.
    NoReader,
    /// The server sent an error.
    Answer(Answer, &'a DbError),
    Other,
}

/// What a server's error means.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    WrongPassword,
    /// It refuses the login for another reason, or doesn't say why.
    LoginRefused,
    /// A pooler refuses a startup option.
    OptionRefused,
    NoSuchDatabase,
    NoConnectPrivilege,
    /// The login's own `CONNECTION LIMIT` is reached.
    LoginLimit,
    /// The limit of the database or the server is reached.
    SharedLimit,
    /// It takes no connections yet, or no longer.
    Starting,
    /// It is stopping, or lacks a resource.
    Busy,
    ReadOnly,
    /// Any other failure of the connection.
    Connection,
    Other,
}

/// How much a failure says about the database. Of several failures, the weightiest is reported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Weight {
    /// This machine can't use the address at all, as with IPv6 in an IPv4 network.
    NoRoute,
    /// Nothing listens, or the connection broke.
    NoAnswer,
    /// A server may be there, and only need more time.
    OutOfTime,
    /// A server answered, but another address or a later attempt may do better.
    PassingAnswer,
    /// Waiting won't change this answer.
    FinalAnswer,
}

pub(super) fn classify(error: &tokio_postgres::Error) -> Reason<'_> {
    if let Some(answer) = error.as_db_error() {
        return Reason::Answer(meaning(answer), answer);
    }
    if error.is_closed() {
        return Reason::Closed;
    }
    if outbox_store::found_no_writer(error) {
        return Reason::NoWriter;
    }

    let Some(cause) = error.source() else { return Reason::Other };
    if let Some(failure) = cause.downcast_ref::<Unopened>() {
        return Reason::Unopened(failure);
    }
    let of_io = cause.downcast_ref::<io::Error>();
    if let Some(error) = of_io.and_then(|error| error.get_ref()?.downcast_ref()) {
        return Reason::Tls(error);
    }

    // The driver has no codes for these, and its texts may change with its version.
    // `tests/it/database/connect.rs` and `connect/tls.rs` check that they still match.
    match cause.to_string().as_str() {
        "server does not support TLS" => Reason::NoTls,
        "password missing" => Reason::NoPassword,
        "server did not use channel binding" => Reason::NoChannelBinding,
        "database is not read only" => Reason::NoReader,
        _ => of_io.map_or(Reason::Other, Reason::Network),
    }
}

fn meaning(answer: &DbError) -> Answer {
    let says = |words: &str| answer.message().contains(words);
    match *answer.code() {
        SqlState::INVALID_PASSWORD => Answer::WrongPassword,
        // PgBouncer has this code for all refusals. For a login, it says "SASL authentication
        // failed" (1.18) or "password authentication failed".
        SqlState::PROTOCOL_VIOLATION if says("authentication failed") => Answer::WrongPassword,
        // The first is PgBouncer's, and the second RDS Proxy's.
        SqlState::PROTOCOL_VIOLATION | SqlState::FEATURE_NOT_SUPPORTED if says("option") => {
            Answer::OptionRefused
        }
        SqlState::INVALID_CATALOG_NAME => Answer::NoSuchDatabase,
        SqlState::INSUFFICIENT_PRIVILEGE if answer.severity() == "FATAL" => {
            Answer::NoConnectPrivilege
        }
        // All limits have the same code, and the message depends on the server's language.
        SqlState::TOO_MANY_CONNECTIONS if answer.routine() == Some("InitializeSessionUserId") => {
            Answer::LoginLimit
        }
        SqlState::TOO_MANY_CONNECTIONS => Answer::SharedLimit,
        SqlState::CANNOT_CONNECT_NOW => Answer::Starting,
        SqlState::READ_ONLY_SQL_TRANSACTION => Answer::ReadOnly,
        _ => match answer.code().code().as_bytes() {
            [b'2', b'8', ..] => Answer::LoginRefused,
            [b'5', b'7', b'P', ..] | [b'5', b'3', ..] => Answer::Busy,
            [b'0', b'8', ..] => Answer::Connection,
            _ => Answer::Other,
        },
    }
}

impl Reason<'_> {
    pub(super) fn is(self, expected: Answer) -> bool {
        matches!(self, Self::Answer(answer, _) if answer == expected)
    }

    /// Whether newer credentials may help.
    pub(super) fn refuses_login(self) -> bool {
        self.is(Answer::WrongPassword) || self.is(Answer::LoginRefused)
    }

    pub(super) fn weight(self) -> Weight {
        match self {
            Self::Unopened(Unopened::NoAnswer) => Weight::OutOfTime,
            Self::Unopened(_) | Self::Network(_) if !self.may_be_resuming() => Weight::NoRoute,
            Self::Unopened(_) | Self::Network(_) | Self::Closed => Weight::NoAnswer,
            Self::NoWriter
            | Self::NoReader
            | Self::Answer(Answer::Starting | Answer::Busy | Answer::Connection, _)
            | Self::Other => Weight::PassingAnswer,
            Self::Tls(_)
            | Self::NoTls
            | Self::NoPassword
            | Self::NoChannelBinding
            | Self::Answer(..) => Weight::FinalAnswer,
        }
    }

    /// Whether a database that is resuming may fail a connection this way.
    pub(super) fn may_be_resuming(self) -> bool {
        use io::ErrorKind::{
            BrokenPipe, ConnectionRefused, ConnectionReset, TimedOut, UnexpectedEof,
        };
        match self {
            Self::Closed
            | Self::Unopened(Unopened::NoAnswer)
            | Self::Answer(Answer::Starting, _) => true,
            Self::Network(error) => matches!(
                error.kind(),
                BrokenPipe | ConnectionRefused | ConnectionReset | TimedOut | UnexpectedEof
            ),
            _ => false,
        }
    }
}
