//! Time limits for work in batches, such as a purge or a redrive.

use std::time::{Duration, Instant};

use crate::error::Error;

/// When the last batch may start, and when all work must end. Without limits, the work runs until
/// nothing is left.
#[derive(Clone, Copy, Debug, Default)]
pub struct TimeLimits {
    /// No batch starts after this moment, except the first.
    pub start_until: Option<Instant>,
    /// Work that is still running at this moment is abandoned.
    pub end_by: Option<Instant>,
}

impl TimeLimits {
    /// The limits for a function with that deadline. No batch starts within the margin, and the
    /// margin's last quarter is reserved for the reply.
    pub fn before(deadline: Instant, margin: Duration) -> Self {
        let before = |margin| Some(deadline.checked_sub(margin).unwrap_or(deadline));
        Self { start_until: before(margin), end_by: before(margin / 4) }
    }

    /// Whether it is too late to begin another batch.
    pub fn is_late(self) -> bool {
        self.start_until.is_some_and(|until| Instant::now() >= until)
    }

    /// Whether work that starts now and takes this long would be abandoned.
    pub fn is_too_short_for(self, time: Duration) -> bool {
        self.time_left() <= time
    }

    /// The time until all work must end.
    pub fn time_left(self) -> Duration {
        let left = |end: Instant| end.saturating_duration_since(Instant::now());
        self.end_by.map_or(Duration::MAX, left)
    }

    /// Abandons a statement with [`Error::Timeout`] when the time runs out. The statement may still
    /// have succeeded.
    pub async fn in_time<T>(
        self,
        statement: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        within(self.time_left(), statement).await
    }
}

/// Abandons the work after that time.
pub(crate) async fn within<T>(
    time: Duration,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::time::timeout(time, work).await.unwrap_or(Err(Error::Timeout(time)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// None starts in the margin before the deadline, and all end before its last quarter.
    #[test]
    fn batches_stop_early_enough_to_leave_time_for_the_reply() {
        let deadline = Instant::now() + Duration::from_mins(1);
        let limits = TimeLimits::before(deadline, Duration::from_secs(4));
        assert_eq!(limits.start_until, deadline.checked_sub(Duration::from_secs(4)));
        assert_eq!(limits.end_by, deadline.checked_sub(Duration::from_secs(1)));
        assert!(!limits.is_late() && limits.is_too_short_for(Duration::from_secs(59)));
        assert!(!limits.is_too_short_for(Duration::from_secs(30)));
        let none = TimeLimits::default();
        assert!(!none.is_late() && !none.is_too_short_for(Duration::from_hours(24)));
    }
}
