//! When a pool replaces its connections, so that it follows the database's host name.
//!
//! After a switchover, the old database may stay up and writable. Nothing on an open connection shows that the name has moved, and
//! behind a proxy not even the address changes. Only a new connection finds out.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// Less than the shortest timer of a function, so that each of its timer runs has a new connection.
const LIFETIME: Duration = Duration::from_secs(30);

/// A pool's connections expire together with the oldest. Otherwise a relay would go on claiming in one database and marking in another.
#[derive(Default)]
pub(super) struct Lifetime(Mutex<Generation>);

#[derive(Default)]
struct Generation {
    /// When its first connection was opened. This is the wall clock, because the monotonic one may stand still in a frozen function.
    began: Option<SystemTime>,
    /// Connections that were opened up to this moment belong to an earlier generation.
    last_ended: Option<Instant>,
}

impl Lifetime {
    pub(super) fn opened(&self, clock: SystemTime) {
        self.generation().began.get_or_insert(clock);
    }

    pub(super) fn has_expired(&self, opened_at: Instant, now: Instant, clock: SystemTime) -> bool {
        let mut generation = self.generation();
        // If the clock was set back, the age is unknown.
        let age = generation.began.map(|it| clock.duration_since(it).unwrap_or(Duration::MAX));
        if age.is_some_and(|age| age >= LIFETIME) {
            *generation = Generation { began: None, last_ended: Some(now) };
        }
        generation.last_ended.is_some_and(|ended| opened_at <= ended)
    }

    fn generation(&self) -> MutexGuard<'_, Generation> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn connections_expire_with_the_oldest_and_their_successors_get_the_full_time() {
        let (lifetime, start, clock) = (Lifetime::default(), Instant::now(), SystemTime::now());
        let open = |at: u32| lifetime.opened(clock + at * SECOND);
        let has_expired = |opened: u32, at: u32| {
            lifetime.has_expired(start + opened * SECOND, start + at * SECOND, clock + at * SECOND)
        };
        open(100);
        open(125);
        assert!(!has_expired(100, 129));
        assert!(has_expired(125, 130));
        open(131);
        assert!(has_expired(100, 132), "it was in use when the other expired");
        assert!(!has_expired(131, 160));
        assert!(has_expired(131, 161));
    }

    #[test]
    fn connections_expire_after_a_freeze_and_if_the_clock_was_set_back() {
        let (start, clock) = (Instant::now(), SystemTime::now());
        for later in [clock + LIFETIME, clock - SECOND] {
            let lifetime = Lifetime::default();
            lifetime.opened(clock);
            assert!(lifetime.has_expired(start, start + SECOND, later));
        }
    }
}
