use outbox::RunPolicy;

use super::*;
use crate::Error;
use crate::batch_size::BatchSize;
use crate::cutoff::Times;
use crate::pace::Pace;

const POLL: Duration = Duration::from_millis(200);

fn timeout() -> Error {
    Error::Claim(outbox_store::Error::Timeout(POLL))
}

#[test]
fn nothing_is_sent_in_the_margin_before_the_end_of_the_lease_or_the_deadline() {
    let now = Instant::now();
    let policy =
        RunPolicy { lease: 80 * SECOND, deadline_margin: 4 * SECOND, ..RunPolicy::default() };
    for (deadline, seconds) in [(None, [72, 76, 78]), (Some(now + 20 * SECOND), [16, 18, 19])] {
        let cutoff = Times::new(now, deadline, &policy).cutoff(now + policy.lease);
        assert_eq!([cutoff.send, cutoff.answer, cutoff.mark], seconds.map(|n| now + n * SECOND));
    }
}

#[test]
fn polls_come_soon_after_a_find_and_then_slow_down() {
    let now = Instant::now();
    let mut pace = Pace::new(POLL, now);
    for ms in [40, 80, 160, 200, 200] {
        assert_eq!(pace.poll_at(false, None), now + Duration::from_millis(ms));
        pace.slow_down(now);
    }
    pace.claimed(1, 250, now);
    pace.slow_down(now + 4 * SECOND);
    assert_eq!([pace.poll_at(false, None), pace.poll_at(true, None)], [now + POLL / 5, now + POLL]);
    assert_eq!(pace.poll_at(false, Some(now)), now + SECOND / 2, "a mark is running");
    pace.slow_down(now + 5 * SECOND);
    assert_eq!(pace.poll_at(false, None), now + 2 * POLL / 5);
}

#[test]
fn slow_scans_are_spaced_out_up_to_four_seconds() {
    let now = Instant::now();
    let mut pace = Pace::new(POLL, now);
    for (took_ms, seconds) in [(1, 1), (500, 2), (20_000, 4)] {
        pace.scanned(Duration::from_millis(took_ms), now);
        assert_eq!(pace.rescan_at, now + seconds * SECOND);
    }
}

#[test]
fn a_run_that_never_worked_retries_only_a_lost_connection_and_only_once() {
    let now = Instant::now();
    let mut pace = Pace::new(POLL, now);
    assert!(pace.retry(timeout(), now).is_ok() && pace.retry(timeout(), now).is_err());
    let no_outbox = Error::Claim(outbox_store::Error::NoOutbox { schema: "outbox".into() });
    assert!(Pace::new(POLL, now).retry(no_outbox, now).is_err());
}

#[test]
fn a_run_that_has_worked_retries_five_times_with_growing_pauses() {
    let now = Instant::now();
    let mut pace = Pace::new(POLL, now);
    pace.succeeded();
    for n in 1..=5 {
        pace.retry(timeout(), now).unwrap();
        assert_eq!(pace.start_at, Some(now + n * SECOND / 2));
        pace.scanned(POLL, now);
    }
    assert!(pace.retry(timeout(), now).is_err() && pace.last_error.is_some());
}

#[test]
fn a_claim_is_no_larger_than_what_can_be_sent_in_time() {
    let mut size = BatchSize::new(500);
    let soon = Some(Instant::now() + 300 * SECOND);
    assert_eq!(size.next(soon), 500, "nothing is known yet");
    size.dispatched(500, 1_000 * SECOND);
    size.dispatched(0, Duration::ZERO);
    size.dispatched(1, 1_000 * SECOND);
    assert!((100..=150).contains(&size.next(soon)), "the fastest claim counts");
    assert_eq!([size.next(Some(Instant::now())), size.next(None)], [10, 500]);
    let mut small = BatchSize::new(3);
    small.dispatched(3, 1_000 * SECOND);
    assert_eq!(small.next(soon), 3);
}

#[test]
fn a_claim_cut_by_its_bytes_is_followed_by_smaller_ones_that_grow_again() {
    let mut size = BatchSize::new(30);
    for (n, is_cut, next) in
        [(8, true, 8), (8, false, 16), (9, true, 9), (9, false, 18), (18, false, 30)]
    {
        size.claimed(n, is_cut);
        assert_eq!(size.next(None), next);
    }
}
