//! The pace of a search through the whole table: it works in short steps, and rests as long as it worked.

use std::time::{Duration, Instant};

/// How long one step searches.
pub(crate) const STEP_TIME: Duration = Duration::from_millis(100);

/// How long to rest after a step that began then, so that the search takes at most half of one of the database's cores.
pub(crate) fn rest_ms(started: Instant) -> u64 {
    u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX).min(1_000)
}
