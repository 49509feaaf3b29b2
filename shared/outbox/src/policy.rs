//! How a relay run claims, retries and stops.

use std::time::Duration;

use crate::backoff::Backoff;

/// A destination's circuit breaker opens after this many requests in a row have failed as a whole.
///
/// The engine counts them within a run. `requests_failed.sql` counts them across all relays.
pub const FAILURES_TO_OPEN: u32 = 3;

/// The relay's limits and timings. Each is documented in `.env.example`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunPolicy {
    /// Most messages of one claim.
    pub batch_size: u32,
    /// Most bytes of one claim's payloads and headers. A run holds twice that, and each byte up to
    /// three times.
    pub claim_bytes: u64,
    /// Most requests in flight at once. A destination gets more than 16 only while it keeps up with
    /// them.
    pub concurrency: usize,
    /// How long a claim keeps its messages from other relays.
    pub lease: Duration,
    /// Attempts after which a message that keeps failing is dead.
    pub max_attempts: u32,
    /// Waits between attempts.
    pub backoff: Backoff,
    /// How long a drained run goes on polling; with zero it ends at once.
    pub linger: Duration,
    /// Pause between polls while lingering.
    pub poll: Duration,
    /// Time before the deadline at which a run stops sending, to mark and to answer.
    pub deadline_margin: Duration,
}

impl Default for RunPolicy {
    fn default() -> Self {
        Self {
            batch_size: 500,
            claim_bytes: 16 << 20,
            concurrency: 64,
            lease: Duration::from_mins(2),
            max_attempts: 10,
            backoff: Backoff::default(),
            linger: Duration::ZERO,
            poll: Duration::from_millis(200),
            deadline_margin: Duration::from_secs(3),
        }
    }
}
