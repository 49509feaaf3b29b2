//! Whether a run goes on after a failed query, and when.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::Error;

/// The nth retry waits n times the pause. That makes 7.5 seconds in all, to outlast a quick
/// failover.
const MAX_RETRIES: u32 = 5;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct Retries {
    /// The error that is being retried. The run fails with it if time runs out first.
    pub(crate) last_error: Option<Error>,
    has_succeeded: bool,
    n_failed: u32,
}

impl Retries {
    /// The run claimed something, or found that there is nothing. A scan alone proves too little,
    /// because the claim after it may fail.
    pub(crate) fn succeeded(&mut self) {
        *self = Self { has_succeeded: true, ..Self::default() };
    }

    /// Returns when to try again, or the error if the run must end.
    ///
    /// A run that has worked retries a few times, because a failover takes seconds. Any other run
    /// fails at once, except that it replaces a stale connection.
    pub(crate) fn failed(&mut self, error: Error, now: Instant) -> Result<Instant, Error> {
        let Error::Claim(cause) = &error else { return Err(error) };
        self.n_failed += 1;
        let was_stale = self.n_failed == 1 && cause.condemns_connection();
        let may_pass = cause.is_transient() && (self.has_succeeded || was_stale);
        if !may_pass || self.n_failed > MAX_RETRIES {
            return Err(error);
        }
        tracing::warn!(error.r#type = cause.code(), "claiming failed and is tried again");
        self.last_error = Some(error);
        Ok(now + RETRY_PAUSE * self.n_failed)
    }
}
