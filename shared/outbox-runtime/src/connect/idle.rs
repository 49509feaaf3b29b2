//! Decides whether a pooled connection has been idle long enough to be dead, even across a freeze
//! of the whole machine.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use deadpool_postgres::Metrics;
use outbox_store::ping::TRUSTED_FOR;

/// When the pool was used last, by the clock that goes on while a function is frozen.
#[derive(Debug, Default)]
pub(crate) struct Idle {
    used: Mutex<Used>,
    /// The server closes a connection that is idle for this long.
    timeout: Option<Duration>,
}

#[derive(Debug, Default)]
struct Used {
    last: Option<SystemTime>,
    /// When the last idle period ended, on the monotonic clock that the pool uses for its
    /// connections.
    woken_at: Option<Instant>,
    /// The same for the last pause that was longer than the timeout.
    expired_at: Option<Instant>,
}

impl Idle {
    pub(crate) fn new(timeout: Option<Duration>) -> Self {
        Self { timeout, ..Self::default() }
    }

    /// Whether the server has closed the connection for being idle. A frozen function may have
    /// missed that, and a ping would then wait for its time limit. Call [`Self::needs_ping`] first,
    /// which notes pauses.
    pub(crate) fn has_expired(&self, metrics: &Metrics) -> bool {
        let used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        used.expired_at.is_some_and(|at| metrics.recycled.unwrap_or(metrics.created) < at)
            || self.timeout.is_some_and(|timeout| metrics.last_used() > timeout)
    }

    /// Whether a connection must show that it is alive before it is used, now.
    pub(crate) fn needs_ping(&self, metrics: &Metrics) -> bool {
        self.is_stale(
            metrics.recycled.unwrap_or(metrics.created),
            Instant::now(),
            SystemTime::now(),
        )
    }

    fn is_stale(&self, used_at: Instant, now: Instant, clock: SystemTime) -> bool {
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        // If the clock was set back, assume a pause.
        let pause = used.last.map(|last| clock.duration_since(last).unwrap_or(Duration::MAX));
        if pause.is_none_or(|pause| pause > TRUSTED_FOR) {
            used.woken_at = Some(now);
        }
        if pause.zip(self.timeout).is_some_and(|(pause, timeout)| pause > timeout) {
            used.expired_at = Some(now);
        }
        used.last = Some(clock);
        now.duration_since(used_at) > TRUSTED_FOR
            || used.woken_at.is_some_and(|woken_at| used_at < woken_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOMENT: Duration = Duration::from_millis(100);
    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn an_idle_connection_needs_a_ping_and_a_busy_one_does_not() {
        let (idle, now, clock) = (Idle::default(), Instant::now(), SystemTime::now());
        assert!(
            idle.is_stale(now, now + MOMENT, clock + MOMENT),
            "it may come from before a pause"
        );
        assert!(!idle.is_stale(now + MOMENT, now + 2 * MOMENT, clock + 2 * MOMENT));
        assert!(idle.is_stale(now + MOMENT, now + HOUR, clock + HOUR));
    }

    /// The monotonic clock may stand still in a frozen function.
    #[test]
    fn each_connection_needs_one_ping_after_a_freeze_that_only_the_wall_clock_shows() {
        let (idle, now, clock) = (Idle::default(), Instant::now(), SystemTime::now());
        idle.is_stale(now, now, clock);
        let thawed = now + 2 * MOMENT;
        let later = clock + HOUR;
        assert!(idle.is_stale(now + MOMENT, thawed, later), "one connection");
        assert!(idle.is_stale(now + MOMENT, thawed + MOMENT, later + MOMENT), "another");
        assert!(!idle.is_stale(thawed + MOMENT, thawed + 2 * MOMENT, later + 2 * MOMENT));
    }

    #[test]
    fn a_freeze_longer_than_the_idle_timeout_expires_the_connections_opened_before_it() {
        let (idle, now, clock) = (Idle::new(Some(HOUR)), Instant::now(), SystemTime::now());
        let has_expired = |created| idle.has_expired(&Metrics { created, ..Metrics::default() });
        idle.is_stale(now, now, clock);
        idle.is_stale(now, now + MOMENT, clock + HOUR);
        assert!(!has_expired(now));
        idle.is_stale(now, now + MOMENT, clock + 3 * HOUR);
        assert!(has_expired(now) && !has_expired(now + 2 * MOMENT));
    }

    #[test]
    fn a_connection_needs_a_ping_after_the_clock_was_set_back() {
        let (idle, now, clock) = (Idle::default(), Instant::now(), SystemTime::now());
        idle.is_stale(now, now, clock);
        assert!(idle.is_stale(now, now + MOMENT, clock - HOUR));
    }
}
