//! The decisions about wakes. They use no clock, queue or database.
//!
//! A *wake* is an SQS message that starts the relay.

use outbox::FailureClass;
use outbox_publish::CODES;

use crate::event::{DelayedWake, OwnWake, Wake};
use crate::limits::{CLOCK_ERROR_MS, MAX_DELIVERIES_FOR_A_SEND, MAX_WAIT_MS};

/// What an outbox's wakes in one invocation need.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Wakes {
    pub(crate) needs_run: bool,
    /// The delayed wake that is due. Of several, it is the one that was planned for the latest
    /// time.
    pub(crate) arrived: Option<DelayedWake>,
    /// Delayed wakes that must be sent again. SQS delays for 15 minutes at most, so a longer wait
    /// takes several messages.
    pub(crate) early: Vec<DelayedWake>,
    /// How often the newest of these wakes has come back, after a visit that failed, was skipped or
    /// was postponed.
    pub(crate) n_failures: u8,
}

impl Wakes {
    /// Decides what these wakes need. A producer's wake needs no run if it was sent before
    /// `served_until_ms`.
    pub(crate) fn classify(wakes: &[Wake], now_ms: u64, served_until_ms: u64) -> Self {
        let mut classified = Self::default();
        for &wake in wakes {
            match wake {
                Wake::Commit { sent_ms } => {
                    classified.needs_run |=
                        sent_ms.saturating_add(CLOCK_ERROR_MS) >= served_until_ms;
                }
                Wake::Own(OwnWake::SelfTest {}) => {}
                Wake::Own(OwnWake::Delayed(wake)) if is_early(wake, now_ms) => {
                    classified.early.push(wake);
                }
                Wake::Own(OwnWake::Delayed(wake)) => {
                    classified.needs_run = true;
                    let rank = |wake: DelayedWake| (wake.key, wake.n_futile);
                    if classified.arrived.is_none_or(|other| rank(wake) >= rank(other)) {
                        classified.arrived = Some(wake);
                    }
                }
            }
        }
        classified
    }
}

fn is_early(wake: DelayedWake, now_ms: u64) -> bool {
    (CLOCK_ERROR_MS..=MAX_WAIT_MS).contains(&wake.due_ms.saturating_sub(now_ms))
}

/// How many delayed wakes in a row have found nothing to send, counting this run's.
pub(crate) fn n_futile(arrived: Option<DelayedWake>, has_sent: bool) -> u8 {
    match arrived {
        Some(wake) if !has_sent => wake.n_futile.saturating_add(1),
        _ => 0,
    }
}

/// Whether a send that failed with this code should fail the invocation, so that SQS delivers its
/// wakes again.
///
/// A timer's run has no wakes to redeliver, and a retry doesn't fix a permanent error.
pub(crate) fn redelivery_helps(code: &str, n_deliveries: Option<u32>) -> bool {
    n_deliveries.is_some_and(|n| n < MAX_DELIVERIES_FOR_A_SEND) && !is_permanent(code)
}

/// The table has its codes without a namespace and without `Exception`. An unknown code counts as
/// transient.
fn is_permanent(code: &str) -> bool {
    CODES.iter().any(|(class, names)| {
        matches!(class, FailureClass::DestinationFault | FailureClass::Permanent)
            && names.iter().any(|name| code.contains(name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn delayed(due_ms: u64, key: i64) -> DelayedWake {
        DelayedWake { due_ms, key, n_futile: 0 }
    }

    fn own(wake: DelayedWake) -> Wake {
        Wake::Own(OwnWake::Delayed(wake))
    }

    #[test]
    fn a_producers_wake_is_skipped_only_if_a_run_started_clearly_after_it() {
        let needs_run =
            |sent_ms| Wakes::classify(&[Wake::Commit { sent_ms }], NOW_MS, NOW_MS).needs_run;
        assert!(!needs_run(NOW_MS - CLOCK_ERROR_MS - 1));
        assert!(needs_run(NOW_MS - CLOCK_ERROR_MS));
        assert!(needs_run(u64::MAX));
    }

    #[test]
    fn one_new_wake_among_old_ones_starts_a_run() {
        let wakes = [Wake::Commit { sent_ms: NOW_MS }, Wake::Commit { sent_ms: 0 }];
        assert!(Wakes::classify(&wakes, NOW_MS, NOW_MS).needs_run);
    }

    #[test]
    fn a_wake_that_only_tests_the_queue_starts_no_run() {
        assert_eq!(
            Wakes::classify(&[Wake::Own(OwnWake::SelfTest {})], NOW_MS, 0),
            Wakes::default()
        );
    }

    #[test]
    fn a_delayed_wake_counts_as_early_if_it_is_due_in_one_second_to_one_day() {
        for wait_ms in [CLOCK_ERROR_MS, MAX_WAIT_MS] {
            let wake = delayed(NOW_MS + wait_ms, 7);
            let early = Wakes { early: vec![wake], ..Wakes::default() };
            assert_eq!(Wakes::classify(&[own(wake)], NOW_MS, NOW_MS), early);
        }
        for due_ms in [0, NOW_MS + CLOCK_ERROR_MS - 1, NOW_MS + MAX_WAIT_MS + 1] {
            let wake = delayed(due_ms, 7);
            let due = Wakes { needs_run: true, arrived: Some(wake), ..Wakes::default() };
            assert_eq!(Wakes::classify(&[own(wake)], NOW_MS, NOW_MS), due);
        }
    }

    #[test]
    fn the_wake_planned_for_the_latest_time_is_kept_if_several_are_due() {
        let latest = delayed(NOW_MS, 9);
        let wakes = [own(delayed(NOW_MS, 7)), own(latest), own(delayed(NOW_MS, 8))];
        assert_eq!(Wakes::classify(&wakes, NOW_MS, 0).arrived, Some(latest));
    }

    #[test]
    fn the_futile_count_rises_only_when_a_delayed_wake_finds_nothing_to_send() {
        let arrived = |n_futile| Some(DelayedWake { n_futile, ..DelayedWake::default() });
        assert_eq!(n_futile(None, false), 0);
        assert_eq!(n_futile(arrived(2), false), 3);
        assert_eq!(n_futile(arrived(u8::MAX), false), u8::MAX);
        assert_eq!(n_futile(arrived(2), true), 0);
    }

    #[test]
    fn only_a_transient_error_in_a_woken_invocation_asks_for_redelivery() {
        for code in [
            "timeout",
            "connection",
            "unknown",
            "ThrottlingException",
            "KmsThrottled",
            "InternalError",
        ] {
            assert!(redelivery_helps(code, Some(2)), "{code}");
            assert!(!redelivery_helps(code, Some(3)), "{code}: third delivery");
            assert!(!redelivery_helps(code, None), "{code}");
        }
        for code in [
            "AccessDeniedException",
            "AWS.SimpleQueueService.NonExistentQueue",
            "QueueDoesNotExist",
            "InvalidParameterValue",
        ] {
            assert!(!redelivery_helps(code, Some(1)), "{code}");
        }
    }

    #[test]
    fn a_delayed_wake_keeps_the_json_that_waits_in_the_queue_during_an_upgrade() {
        let json = serde_json::json!({ "delayed": { "due_ms": 5, "key": 7, "n_futile": 0 } });
        assert_eq!(serde_json::json!(OwnWake::Delayed(delayed(5, 7))), json);
    }
}
