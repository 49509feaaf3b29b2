//! How long a failed message waits before its next attempt.

use std::time::Duration;

/// Exponential backoff with full jitter, between a base and a cap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The longest wait after the first failure; at least a millisecond.
    pub base: Duration,
    /// The longest wait after any failure.
    pub max: Duration,
}

impl Backoff {
    /// Failures during an outage wait as long as this attempt would. They use up no attempts, so
    /// going by the real count would send a whole backlog to a dead destination once a second.
    const OUTAGE_ATTEMPT: u32 = 5;

    /// Just under a minute, so that a relay which runs every minute finds the retry due.
    const LONGEST_AFTER_AWS_FAULT: Duration = Duration::from_secs(55);

    /// The wait after failed attempt number `attempt` (1 is the first).
    ///
    /// `jitter` is a random number from 0 to 1. It spreads the wait over the whole exponential
    /// step, so that rows which failed together don't retry together. The wait is at least a tenth
    /// of the step, so no retry is immediate.
    #[must_use]
    pub fn delay(&self, attempt: u32, jitter: f64) -> Duration {
        // Every step saturates, so that a high attempt can't overflow.
        let factor = 1_u32.checked_shl(attempt.saturating_sub(1)).unwrap_or(u32::MAX);
        let step = self.base.saturating_mul(factor).min(self.max).max(Duration::from_millis(1));
        step.mul_f64(jitter.clamp(0.1, 1.0))
    }

    /// The wait after a failure that was not the message's: an outage, throttling, a time-out.
    #[must_use]
    pub fn outage_delay(&self, jitter: f64) -> Duration {
        self.delay(Self::OUTAGE_ATTEMPT, jitter)
    }

    /// The wait after AWS failed an entry through its own fault. That uses up no attempt, so the
    /// wait is as long as the message has been failing: it doubles, up to about a minute.
    #[must_use]
    pub fn aws_fault_delay(&self, failing_for: Duration, jitter: f64) -> Duration {
        let step = failing_for.min(Self::LONGEST_AFTER_AWS_FAULT).max(self.base).min(self.max);
        step.mul_f64(0.8 + 0.2 * jitter.clamp(0.0, 1.0))
    }
}

impl Default for Backoff {
    fn default() -> Self {
        Self { base: Duration::from_secs(1), max: Duration::from_mins(5) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_step_doubles_until_the_cap() {
        let backoff = Backoff::default();
        let steps: Vec<u64> = (1..=11).map(|n| backoff.delay(n, 1.0).as_secs()).collect();
        assert_eq!(steps, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
    }

    #[test]
    fn the_wait_after_awss_own_failure_grows_to_a_minute_within_the_base_and_the_cap() {
        let waits = |base, max| {
            let [base, max] = [base, max].map(Duration::from_secs);
            let wait = |failing_for| Backoff { base, max }.aws_fault_delay(failing_for, 1.0);
            [0, 8, u64::MAX].map(|seconds| wait(Duration::from_secs(seconds)).as_secs())
        };
        assert_eq!(waits(1, 300), [1, 8, 55]);
        assert_eq!(waits(1, 2), [1, 2, 2]);
        assert_eq!(waits(100, 300), [100, 100, 100]);
    }

    proptest! {
        /// The expected value uses floats, which can't overflow as integers would.
        #[test]
        fn a_delay_is_the_capped_exponential_step_times_a_jitter_of_at_least_a_tenth(
            attempt in prop_oneof![0_u32..45, Just(u32::MAX)],
            jitter in -1.0_f64..=2.0,
            base_ms in 1_u32..60_000,
            max_ms in 1_u32..86_400_000,
        ) {
            let millis = |ms: u32| Duration::from_millis(ms.into());
            let backoff = Backoff { base: millis(base_ms), max: millis(max_ms) };
            let doubled = f64::from(base_ms) * 2_f64.powf(f64::from(attempt.max(1)) - 1.0);
            let expected_ms = doubled.min(f64::from(max_ms)) * jitter.clamp(0.1, 1.0);
            let delay_ms = backoff.delay(attempt, jitter).as_secs_f64() * 1_000.0;
            prop_assert!((delay_ms - expected_ms).abs() <= expected_ms / 1e6 + 1e-5, "{delay_ms} is not {expected_ms}");
            prop_assert!(backoff.delay(attempt, jitter) <= backoff.delay(attempt.saturating_add(1), jitter));
            prop_assert_eq!(backoff.outage_delay(jitter), backoff.delay(5, jitter));
        }

        #[test]
        fn a_delay_is_positive_and_never_over_the_cap(
            attempt in prop_oneof![0_u32..70, Just(1_100), Just(u32::MAX)],
            jitter in 0.0_f64..=1.0,
            base_ms in 1_u64..60_000,
            max_ms in 1_u64..86_400_000,
        ) {
            let backoff = Backoff { base: Duration::from_millis(base_ms), max: Duration::from_millis(max_ms) };
            for delay in [backoff.delay(attempt, jitter), backoff.outage_delay(jitter)] {
                prop_assert!(delay > Duration::ZERO);
                prop_assert!(delay <= backoff.max);
            }
        }
    }
}
