//! Keeps a slow source from occupying this instance all the time. Otherwise its wakes would soon occupy every instance.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A healthy visit ends soon after its turn of a second.
const SLOW: Duration = Duration::from_secs(4);

/// A rest is this many times as long as the slow visit.
const FACTOR: u64 = 4;

/// Until when the wakes of each slow source are put off. Sweeps still visit it.
#[derive(Default)]
pub(super) struct Rests(Mutex<HashMap<String, u64>>);

impl Rests {
    pub(super) fn is_resting(&self, source: &str, now_ms: u64) -> bool {
        self.until_ms().get(source).is_some_and(|&until_ms| now_ms < until_ms)
    }

    pub(super) fn visited(&self, source: &str, took: Duration, now_ms: u64) {
        let mut until_ms = self.until_ms();
        until_ms.remove(source);
        if took >= SLOW {
            tracing::warn!(
                seconds = took.as_secs(),
                "the visit was slow, so this source's next wakes are put off"
            );
            until_ms.retain(|_, until_ms| now_ms < *until_ms);
            until_ms.insert(source.to_owned(), now_ms + took.as_secs() * FACTOR * 1_000);
        }
    }

    fn until_ms(&self) -> MutexGuard<'_, HashMap<String, u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_source_rests_four_times_as_long_as_its_visit_or_until_a_quick_one() {
        let rests = Rests::default();
        rests.visited("slow", Duration::from_secs(5), 0);
        assert!(rests.is_resting("slow", 19_999));
        assert!(!rests.is_resting("slow", 20_000) && !rests.is_resting("other", 0));
        rests.visited("slow", Duration::from_secs(1), 1);
        assert!(!rests.is_resting("slow", 2));
    }
}
