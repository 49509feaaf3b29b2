//! A run's circuit breaker, and its limit on parallel requests.

use outbox::FailureClass::{DestinationFault, Permanent, Throttled, Transient};

use super::*;
use crate::destination::{RequestKind, RunBreaker};

fn answer(breaker: &mut RunBreaker, outcome: Outcome) {
    breaker.start_request();
    breaker.on_response(&[], &[outcome], RequestKind::Ordinary, Instant::now());
}

fn failed_times(n: usize) -> RunBreaker {
    let mut breaker = RunBreaker::default();
    (0..n).for_each(|_| answer(&mut breaker, failed(DestinationFault)));
    breaker
}

/// Takes the unwritten changes: whether the destination recovered, and how many requests failed.
fn changes(breaker: &mut RunBreaker) -> (bool, u32) {
    let mut recovered = Vec::new();
    let mut failed = Vec::new();
    breaker.start_write("a", &mut recovered, &mut failed);
    assert!(!breaker.has_changes());
    (!recovered.is_empty(), failed.iter().map(|it| it.n_requests).sum())
}

/// A *trial* is a request that an open breaker allows, to find out whether the destination works
/// again.
#[test]
fn three_failures_open_the_breaker_and_an_accepted_trial_closes_it() {
    assert!(failed_times(2).allows_requests());
    let mut breaker = failed_times(3);
    assert!(!breaker.allows_requests() && breaker.allows_trial());
    assert_eq!(changes(&mut breaker), (false, 3));
    answer(&mut breaker, accepted());
    answer(&mut breaker, failed(DestinationFault));
    assert!(breaker.allows_requests());
    assert_eq!(changes(&mut breaker), (true, 1), "a later failure starts a new count");
}

#[test]
fn an_accepted_entry_or_a_failure_caused_by_the_message_resets_the_failure_count() {
    for outcome in [accepted(), failed(Permanent)] {
        let mut breaker = failed_times(2);
        answer(&mut breaker, outcome);
        answer(&mut breaker, failed(DestinationFault));
        assert!(breaker.allows_requests());
    }
}

#[test]
fn an_earlier_success_does_not_close_a_breaker_that_another_relay_opened() {
    let mut breaker = RunBreaker::default();
    answer(&mut breaker, accepted());
    let open = DueDestination { breaker: Breaker::Open, failed_requests: 3, ..due("a") };
    breaker.on_scan(&open, Instant::now() + SECOND);
    answer(&mut breaker, failed(Permanent));
    assert!(!breaker.allows_requests() && !breaker.has_changes());
}

/// The run has opened its breaker, and a scan finds it closed in the database. That is out of date
/// unless the scan started after the run wrote its failures there.
#[tokio::test(start_paused = true)]
async fn a_scan_closes_the_breaker_only_if_it_started_after_the_failures_were_written() {
    let mut breaker = failed_times(3);
    tokio::time::sleep(5 * SECOND).await; // The relay's own rest ends.
    let later = Instant::now() + SECOND;
    breaker.on_scan(&due("a"), later);
    changes(&mut breaker);
    breaker.on_scan(&due("a"), later);
    breaker.finish_write(later + SECOND);
    breaker.on_scan(&due("a"), later);
    assert!(!breaker.allows_requests());
    breaker.on_scan(&due("a"), later + 2 * SECOND);
    assert!(breaker.allows_requests());
}

#[test]
fn transient_failures_are_blamed_on_the_messages_if_the_destination_worked_recently() {
    let is_blamed = |breaker: &RunBreaker, n, after| {
        let mut outcomes = vec![failed(Transient); n];
        breaker.assign_blame(&mut outcomes, Instant::now() + after);
        outcomes[0] == failed(Transient)
    };
    let mut breaker = RunBreaker::default();
    assert!(is_blamed(&breaker, 1, SECOND) && !is_blamed(&breaker, 2, SECOND));
    answer(&mut breaker, accepted());
    assert!(is_blamed(&breaker, 2, SECOND) && !is_blamed(&breaker, 1, 11 * SECOND));
}

/// A destination with a backlog: it starts a request whenever the breaker allows one.
struct Busy {
    breaker: RunBreaker,
    setting: usize,
    n_in_flight: usize,
    now: Instant,
}

impl Busy {
    fn after_accepting(n: usize, setting: usize) -> Self {
        let breaker = RunBreaker::default();
        let mut busy = Self { breaker, setting, n_in_flight: 0, now: Instant::now() };
        busy.start_requests();
        busy.answer(n, &[accepted()]);
        busy
    }

    fn start_requests(&mut self) {
        while self.breaker.allows_requests() && self.breaker.has_free_request(self.setting) {
            self.breaker.start_request();
            self.n_in_flight += 1;
        }
    }

    /// Answers `n` requests, one every millisecond. Returns how many are in flight then.
    fn answer(&mut self, n: usize, outcomes: &[Outcome]) -> usize {
        for _ in 0..n {
            self.now += Duration::from_millis(1);
            self.breaker.on_response(&[], outcomes, RequestKind::Ordinary, self.now);
            self.n_in_flight -= 1;
            self.start_requests();
        }
        self.n_in_flight
    }
}

#[test]
fn parallel_requests_rise_from_16_and_never_pass_the_setting() {
    assert_eq!(Busy::after_accepting(1, 64).n_in_flight, 16);
    assert_eq!(Busy::after_accepting(200, 64).n_in_flight, 64);
    for setting in [1, 16, 64, 256] {
        assert_eq!(Busy::after_accepting(5_000, setting).n_in_flight, setting);
    }
}

#[test]
fn light_traffic_does_not_raise_the_limit_on_parallel_requests() {
    let mut busy = Busy::after_accepting(1_000, 2);
    busy.setting = 64;
    assert_eq!(busy.answer(1, &[accepted()]), 16);
}

#[test]
fn a_retry_or_a_throttled_entry_halves_the_request_limit_which_recovers_slowly() {
    let mut busy = Busy::after_accepting(1_000, 64);
    busy.breaker.on_sdk_retry(busy.now);
    assert_eq!(busy.answer(100, &[accepted()]), 32);
    assert_eq!(busy.answer(100, &[accepted(), failed(Throttled)]), 16);
    assert_eq!(busy.answer(1_200, &[accepted()]), 18);
    assert_eq!(busy.answer(25_000, &[accepted()]), 64);
}

/// With 64 requests in flight, the relay may have caused the throttling itself. It drops to one
/// request at a time instead, and returns to 16 once a request is accepted.
#[test]
fn throttling_after_many_parallel_requests_does_not_open_the_breaker() {
    let mut busy = Busy::after_accepting(1_000, 64);
    assert_eq!(busy.answer(100, &[failed(Throttled)]), 1);
    assert!(busy.breaker.allows_requests() && !busy.breaker.has_changes());
    assert_eq!(busy.answer(1, &[accepted()]), 16);
}

#[test]
fn lasting_throttling_and_other_failures_still_open_the_breaker() {
    let mut busy = Busy::after_accepting(1_000, 64);
    busy.answer(100, &[failed(Throttled)]);
    busy.now += 5 * SECOND;
    busy.answer(3, &[failed(Throttled)]);
    assert!(!busy.breaker.allows_requests());

    for (setting, class) in [(16, Throttled), (64, DestinationFault)] {
        let mut busy = Busy::after_accepting(1_000, setting);
        busy.answer(3, &[failed(class)]);
        assert!(!busy.breaker.allows_requests(), "{class:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_sends_64_requests_at_once_unless_it_has_too_little_memory_for_them() {
    for (claim_bytes, expected) in [(16 << 20, 64), (10_000, 16)] {
        let mut rig = rig::Rig::default();
        rig.policy.claim_bytes = claim_bytes;
        rig.enqueue_many(4_000, rig::SLOW);
        assert!(rig.run().await.error.is_none());
        let starts: Vec<_> = (1..=4_000).step_by(10).flat_map(|id| rig.sent_at(id)).collect();
        let at_once = |&from: &Instant| {
            starts.iter().filter(|&at| (from..from + SECOND).contains(at)).count()
        };
        assert_eq!(starts.iter().map(at_once).max(), Some(expected));
    }
}
