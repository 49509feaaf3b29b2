//! Carries our own errors through the pool, which accepts only the driver's error type.
//!
//! The driver passes on any error of a TLS handshake. So we run a dummy handshake that fails with
//! our error, and `classify.rs` finds it among the sources.

use std::future::{Ready, ready};

use tokio::io::{Empty, empty};
use tokio_postgres::Config;
use tokio_postgres::config::{SslMode, SslNegotiation};
use tokio_postgres::tls::{NoTlsStream, TlsConnect};

use crate::connect::credentials::CredentialsError;

/// Why a connection was not opened, if the driver itself didn't fail.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unopened {
    /// There are no credentials.
    #[error("no credentials: {0}")]
    Credentials(#[from] CredentialsError),
    /// The source of credentials did not answer in time.
    #[error("timed out fetching credentials")]
    CredentialsLate,
    /// The server did not answer in time.
    #[error("timed out connecting")]
    NoAnswer,
}

/// The driver's error with ours as its source.
pub(crate) async fn carried(failure: Unopened) -> tokio_postgres::Error {
    let mut at_once = Config::new();
    at_once.ssl_mode(SslMode::Require).ssl_negotiation(SslNegotiation::Direct);
    match at_once.connect_raw(empty(), Failing(failure)).await {
        Ok(_) => unreachable!("the handshake fails"),
        Err(error) => error,
    }
}

struct Failing(Unopened);

impl TlsConnect<Empty> for Failing {
    type Stream = NoTlsStream;
    type Error = Unopened;
    type Future = Ready<Result<NoTlsStream, Unopened>>;

    fn connect(self, _: Empty) -> Self::Future {
        ready(Err(self.0))
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error;

    use super::*;

    #[tokio::test]
    async fn a_connection_error_can_be_recovered_from_the_tokio_postgres_error_that_wraps_it() {
        let error = carried(Unopened::NoAnswer).await;
        let source = error.source().and_then(|source| source.downcast_ref());
        assert_eq!(source, Some(&Unopened::NoAnswer));
    }
}
