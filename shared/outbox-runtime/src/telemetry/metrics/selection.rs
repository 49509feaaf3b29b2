//! Which values a function writes. `CloudWatch` bills a metric for each hour in which it has data.

use std::time::Duration;

use super::line::Measured::{self, Count, Seconds};
use super::table::{self, Metric};
use crate::settings::{Program, function_timeout, has_lean_metrics, wake_queue};

/// Their alarms treat missing data as fine, so a 0 adds nothing.
const SIGNS_OF_TROUBLE: [&Metric; 8] = [
    &table::DEAD,
    &table::DEAD_WAITING,
    &table::HELD_GROUPS,
    &table::PAUSED_AGE,
    &table::UNPAUSED_BREAKERS,
    &table::FAILED_WAKES,
    &table::UNVISITED_SOURCES,
    &table::INVALID_SOURCES,
];

/// A run is long from this share of its timeout. That is above a lingering run's 62 of 90 seconds,
/// and below the alarm's threshold.
const LONG_RUN: f64 = 0.8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Selection {
    All,
    /// With a wake queue, counts of 0 and the ages of idle destinations are left out.
    WithoutZeros,
    /// Only what the stack's alarms read. Without a timeout, every run counts as long.
    Lean {
        program: Program,
        timeout: Duration,
    },
}

impl Selection {
    pub(super) fn from_env(program: Program) -> Self {
        if has_lean_metrics() {
            Self::Lean { program, timeout: function_timeout().unwrap_or_default() }
        } else if wake_queue().is_some() {
            Self::WithoutZeros
        } else {
            Self::All
        }
    }

    pub(super) fn includes(self, metric: &Metric, value: Measured) -> bool {
        match self {
            Self::All => true,
            Self::WithoutZeros => !matches!(value, Count(0)),
            Self::Lean { program: Program::Relay, timeout } => {
                relay_alarms_need(metric, value, timeout)
            }
            Self::Lean { program, .. } => program == Program::Purge && *metric == table::RUNS,
        }
    }
}

fn relay_alarms_need(metric: &Metric, value: Measured, timeout: Duration) -> bool {
    if *metric == table::DURATION {
        return matches!(value, Seconds(took) if took >= timeout.as_secs_f64() * LONG_RUN);
    }
    // The absence of these two reports a relay that has stopped or is disabled.
    let is_heartbeat = [&table::RUNS, &table::UNPAUSED_AGE].contains(&metric);
    is_heartbeat || (SIGNS_OF_TROUBLE.contains(&metric) && !value.is_zero())
}
