//! The phases of a campaign: one with a single outbox, and one with sources. Each has its own
//! server, relays and history. `summary.json` counts them as `rounds`.
//!
//! A *source* is one of many outboxes that a relay serves.

use std::path::{Path, PathBuf};

/// From this length on, a campaign also has a phase with sources. The other phase is then still
/// long enough for every kind of fault.
pub(crate) const SECONDS_FOR_BOTH: u64 = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Phase {
    pub(crate) has_sources: bool,
    /// How long producers run and faults are injected, unless a message limit ends the phase.
    pub(crate) seconds: u64,
}

impl Phase {
    /// Splits the campaign's time. A tenth is left for starting the second phase and for sending
    /// its last messages.
    pub(crate) fn share(seconds: u64) -> Vec<Self> {
        if seconds < SECONDS_FOR_BOTH {
            return vec![Self { has_sources: false, seconds }];
        }
        vec![
            Self { has_sources: false, seconds: seconds * 6 / 10 },
            Self { has_sources: true, seconds: seconds * 3 / 10 },
        ]
    }
}

/// The folder of a phase's history.
pub(crate) fn history(to: &Path, has_sources: bool) -> PathBuf {
    to.join(if has_sources { "history-sources" } else { "history" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::summary::ENOUGH_SECONDS;

    /// The phase with a single outbox must still get enough time.
    #[test]
    fn only_a_long_campaign_adds_a_phase_with_many_outboxes() {
        let phase = |has_sources, seconds| Phase { has_sources, seconds };
        assert_eq!(Phase::share(120), [phase(false, 120)]);
        assert_eq!(Phase::share(300), [phase(false, 180), phase(true, 90)]);
        assert!(Phase::share(SECONDS_FOR_BOTH)[0].seconds >= ENOUGH_SECONDS);
    }
}
