//! The circuit breaker of a destination, which all relays share. It opens after
//! [`FAILURES_TO_OPEN`] failed requests in a row. An accepted trial closes it.

use outbox::{ClaimToken, FAILURES_TO_OPEN};

use crate::error::Error;
use crate::statement::sql;
use crate::store::Store;

/// Requests of a destination that have failed as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedRequests {
    /// The destination's logical name.
    pub destination: String,
    /// How many failed in a row since the last call of [`Store::requests_failed`].
    pub n_requests: u32,
    /// Error code of the latest.
    pub code: String,
    /// The claim's token, if one of the requests was its trial.
    pub probe: Option<ClaimToken>,
}

impl Store {
    /// Counts failed requests, which may open a breaker. After a failed trial, the next is due in
    /// 10 seconds, then 20, 40, and then every minute. Returns the destinations whose breaker it
    /// opened.
    ///
    /// # Errors
    /// After [`Error::Timeout`] or a lost connection, they may be counted. After any other error,
    /// they aren't.
    pub async fn requests_failed(&self, failed: &[FailedRequests]) -> Result<Vec<String>, Error> {
        let mut failed: Vec<&FailedRequests> = failed.iter().collect();
        failed.sort_unstable_by_key(|failed| &failed.destination);
        let names: Vec<&str> = failed.iter().map(|failed| failed.destination.as_str()).collect();
        let n_requests: Vec<i32> = failed
            .iter()
            .map(|failed| i32::try_from(failed.n_requests).unwrap_or(i32::MAX))
            .collect();
        let codes: Vec<&str> = failed.iter().map(|failed| failed.code.as_str()).collect();
        let trials: Vec<_> =
            failed.iter().map(|failed| failed.probe.map(ClaimToken::as_uuid)).collect();
        let to_open = i64::from(FAILURES_TO_OPEN);
        self.guarded(sql!("requests_failed.sql", names, n_requests, codes, trials, to_open)).await
    }

    /// Releases the trials of destinations for which this claim got no message, so that any relay
    /// can try them at once.
    ///
    /// # Errors
    /// After an error, no relay tries them for a minute.
    pub async fn probe_unused(
        &self,
        token: ClaimToken,
        destinations: &[String],
    ) -> Result<(), Error> {
        let mut names: Vec<&str> = destinations.iter().map(String::as_str).collect();
        names.sort_unstable();
        self.guarded(sql!("probe_unused.sql", token.as_uuid(), names)).await
    }

    /// Closes the breakers of destinations that have accepted a message, and resets their failed
    /// requests. Returns the destinations whose breaker was open.
    ///
    /// # Errors
    /// After [`Error::Timeout`] or a lost connection, they may be closed. After any other error,
    /// they aren't.
    pub async fn recovered(&self, destinations: &[String]) -> Result<Vec<String>, Error> {
        let mut names: Vec<&str> = destinations.iter().map(String::as_str).collect();
        names.sort_unstable();
        self.guarded(sql!("recovered.sql", names)).await
    }
}
