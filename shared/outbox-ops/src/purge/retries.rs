//! How long a purge retries while the database or the archive fails.

use std::time::{Duration, Instant};

use super::PurgeFailure;

/// How long to retry without a time limit. A failover takes one or two minutes.
const LONGEST: Duration = Duration::from_mins(2);

/// The pause after the first failure. It doubles with each further one.
const PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// The state of a series of failures.
pub(super) struct PurgeRetries {
    until: Option<Instant>,
    failing_since: Option<Instant>,
    pause: Duration,
}

impl PurgeRetries {
    /// Retries until that moment, or else until two minutes pass without a success.
    pub(super) fn until(moment: Option<Instant>) -> Self {
        Self { until: moment, failing_since: None, pause: PAUSE }
    }

    /// Call it after a success.
    pub(super) fn reset(&mut self) {
        self.failing_since = None;
        self.pause = PAUSE;
    }

    /// Waits before the next try, or returns the failure if there is no time for one.
    pub(super) async fn wait_after(&mut self, failure: PurgeFailure) -> Result<(), PurgeFailure> {
        let now = Instant::now();
        let failing_since = *self.failing_since.get_or_insert(now);
        if now + self.pause >= self.until.unwrap_or(failing_since + LONGEST) {
            return Err(failure);
        }
        tracing::warn!(error.r#type = failure.code(), error = %failure, "purge failed, retrying");
        tokio::time::sleep(self.pause).await;
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
        Ok(())
    }
}
