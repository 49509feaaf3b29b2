//! Lets an inbox's rows expire, and decides when to purge some, whatever the driver.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::time::timeout;

use crate::failure::Failure;

/// `sql/schema/receive.sql` explains why this is often enough.
const MESSAGES_PER_PURGE: usize = 100;

const SHORTEST_PURGE: Duration = Duration::from_millis(10);
const LONGEST_PURGE: Duration = Duration::from_secs(1);

/// A thousand years. `Duration::MAX` would overflow a timestamp.
const LONGEST_KEEP: Duration = Duration::from_hours(1_000 * 365 * 24);

#[derive(Clone, Debug)]
pub(crate) struct Expiry {
    pub(crate) keep_seconds: f64,
    /// Messages handled since the last purge, by all clones of the inbox.
    n_handled: Arc<AtomicUsize>,
}

impl Expiry {
    pub(crate) fn after(keep: Duration) -> Self {
        assert!(!keep.is_zero(), "an inbox must keep its rows for longer than zero");
        // The first purge is due at once, because a process may handle only one message.
        let n_handled = Arc::new(AtomicUsize::new(MESSAGES_PER_PURGE));
        Self { keep_seconds: keep.min(LONGEST_KEEP).as_secs_f64(), n_handled }
    }

    /// Counts a handled message. Returns a purge if one is due, and there is time for it.
    pub(crate) fn count(&self, until: Instant) -> Option<Purge> {
        let n_handled = self.n_handled.fetch_add(1, Ordering::Relaxed) + 1;
        let limit = (until.saturating_duration_since(Instant::now()) / 4).min(LONGEST_PURGE);
        if n_handled < MESSAGES_PER_PURGE || limit < SHORTEST_PURGE {
            return None;
        }

        self.n_handled.store(0, Ordering::Relaxed);
        Some(Purge { limit })
    }
}

/// One call of `outbox.purge_inbox`.
pub(crate) struct Purge {
    pub(crate) limit: Duration,
}

impl Purge {
    /// Waits for the statements, and logs a failure. After one, replace the connection, so that it
    /// can't fail the next message.
    pub(crate) async fn succeeds(
        &self,
        running: impl Future<Output = Result<(), Failure>>,
    ) -> bool {
        let failure = match timeout(self.limit * 2, running).await {
            Ok(Ok(())) => return true,
            Ok(Err(failure)) => failure,
            Err(_) => Failure::timeout(),
        };
        tracing::warn!(
            error.r#type = failure.code,
            error = failure.error,
            "could not purge the inbox"
        );
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_purge_follows_the_first_message_with_time_left_and_then_every_hundredth() {
        let expiry = Expiry::after(Duration::MAX);
        assert!(expiry.count(Instant::now()).is_none());

        let later = Instant::now() + Duration::from_hours(1);
        let purged = (0..250).filter(|_| expiry.clone().count(later).is_some());
        assert_eq!(purged.collect::<Vec<_>>(), [0, 100, 200]);
    }
}
