use outbox::FailureClass::{DestinationFault, Permanent, Transient};

use super::*;
use crate::destination::LocalBreaker;

fn answer(breaker: &mut LocalBreaker, outcome: Outcome) {
    breaker.request_started();
    breaker.answered(&[outcome], None, Instant::now());
}

fn failed_times(n: usize) -> LocalBreaker {
    let mut breaker = LocalBreaker::default();
    (0..n).for_each(|_| answer(&mut breaker, failed(DestinationFault)));
    breaker
}

/// Whether a recovery is written, and how many failures.
fn changes(breaker: &mut LocalBreaker) -> (bool, u32) {
    let mut recovered = Vec::new();
    let mut failed = Vec::new();
    breaker.take_changes("a", &mut recovered, &mut failed);
    assert!(!breaker.has_changes());
    (!recovered.is_empty(), failed.iter().map(|it| it.n_requests).sum())
}

#[test]
fn three_failures_open_it_and_an_accepted_probe_closes_it() {
    assert!(failed_times(2).allows(false));
    let mut breaker = failed_times(3);
    assert!(!breaker.allows(false) && breaker.allows(true));
    assert_eq!(changes(&mut breaker), (false, 3));
    answer(&mut breaker, accepted());
    answer(&mut breaker, failed(DestinationFault));
    assert!(breaker.allows(false));
    assert_eq!(changes(&mut breaker), (true, 1), "a later failure starts a new count");
}

#[test]
fn an_accepted_entry_or_a_messages_own_failure_resets_the_count() {
    for outcome in [accepted(), failed(Permanent)] {
        let mut breaker = failed_times(2);
        answer(&mut breaker, outcome);
        answer(&mut breaker, failed(DestinationFault));
        assert!(breaker.allows(false));
    }
}

#[test]
fn an_earlier_success_does_not_close_what_another_relay_opened() {
    let mut breaker = LocalBreaker::default();
    answer(&mut breaker, accepted());
    let open = DueDestination { breaker: Breaker::Open, failed_requests: 3, ..due("a") };
    breaker.scanned(&open, Instant::now() + SECOND);
    answer(&mut breaker, failed(Permanent));
    assert!(!breaker.allows(false) && !breaker.has_changes());
}

#[test]
fn only_a_scan_that_starts_after_the_write_closes_it() {
    let mut breaker = failed_times(3);
    let later = Instant::now() + SECOND;
    breaker.scanned(&due("a"), later);
    changes(&mut breaker);
    breaker.scanned(&due("a"), later);
    breaker.written(later + SECOND);
    breaker.scanned(&due("a"), later);
    assert!(!breaker.allows(false));
    breaker.scanned(&due("a"), later + 2 * SECOND);
    assert!(breaker.allows(false));
}

#[test]
fn failed_entries_are_to_blame_while_the_destination_is_known_to_work() {
    let is_blamed = |breaker: &LocalBreaker, n, after| {
        let mut outcomes = vec![failed(Transient); n];
        breaker.assign_blame(&mut outcomes, Instant::now() + after);
        outcomes[0] == failed(Transient)
    };
    let mut breaker = LocalBreaker::default();
    assert!(is_blamed(&breaker, 1, SECOND) && !is_blamed(&breaker, 2, SECOND));
    answer(&mut breaker, accepted());
    assert!(is_blamed(&breaker, 2, SECOND) && !is_blamed(&breaker, 1, 11 * SECOND));
}
