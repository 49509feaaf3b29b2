//! The requests that have failed in this process. Another relay's success resets the shared
//! breaker's count, but not this one. So a relay that alone can't send *rests*: it claims nothing
//! for a while, and leaves the messages to the others.
//!
//! The relay with the latest success has no more failures than the shared breaker counts. So if all
//! relays fail, that breaker opens. It then times the trials, and nobody rests.

use std::time::{Duration, SystemTime};

use outbox::FAILURES_TO_OPEN;
use outbox_store::Breaker;
use tokio::time::Instant;

/// Each rest is twice as long as the last, like the wait between the shared breaker's trials.
const FIRST_REST: Duration = Duration::from_secs(5);
const LONGEST_REST: Duration = Duration::from_mins(1);

/// How long a relay that keeps failing lets the others take a trial first. It is two polls by
/// default.
const HEAD_START: Duration = Duration::from_millis(500);

/// Each head start also delays all later trials. Only the first trials after the breaker has
/// opened get one, so that the delay doesn't grow with the outage.
const HEAD_STARTS: u8 = 4;

/// One destination's failures since this process last got a request through. It outlasts a run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OwnFailures {
    in_row: u32,
    /// The latest rest, which may be over.
    rest: Option<Rest>,
    head_start_until: Option<Instant>,
    n_head_starts_left: u8,
}

#[derive(Clone, Copy, Debug)]
struct Rest {
    length: Duration,
    until: Instant,
    /// The same time by the wall clock. The monotonic one may stand still in a frozen function.
    until_by_wall: SystemTime,
}

impl OwnFailures {
    /// Takes the time of a freeze off the rest. The head start doesn't carry over, because a short
    /// run that passed up a trial would delay the recovery until the next run.
    pub(super) fn for_new_run(mut self, now: Instant, now_by_wall: SystemTime) -> Self {
        if let Some(rest) = &mut self.rest {
            let left = rest.until_by_wall.duration_since(now_by_wall).unwrap_or_default();
            rest.until = rest.until.min(now + left);
        }
        Self { head_start_until: None, ..self }
    }

    pub(super) fn in_row(&self) -> u32 {
        self.in_row
    }

    /// Whether they would have opened a breaker that only this process uses.
    pub(super) fn are_many(&self) -> bool {
        self.in_row >= FAILURES_TO_OPEN
    }

    pub(super) fn is_resting(&self, now: Instant) -> bool {
        self.rest.is_some_and(|rest| now < rest.until)
    }

    /// Whether a trial that is due is still left to the other relays.
    pub(super) fn gives_head_start(&self, now: Instant) -> bool {
        self.head_start_until.is_some_and(|until| now < until)
    }

    /// Counts a failed request, which may start a rest. A request that fails during a rest began
    /// before it, and doesn't count.
    pub(super) fn count(&mut self, now: Instant) {
        if self.is_resting(now) {
            return;
        }
        self.in_row = self.in_row.saturating_add(1);
        if self.are_many() {
            let length = self.rest.map_or(FIRST_REST, |last| LONGEST_REST.min(2 * last.length));
            let until_by_wall = SystemTime::now() + length;
            self.rest = Some(Rest { length, until: now + length, until_by_wall });
        }
    }

    /// Renews the head starts, because the breaker was closed when that request began. A process
    /// that starts during an outage makes only trials, so it gives none.
    pub(super) fn on_failed_ordinary_request(&mut self) {
        self.n_head_starts_left = HEAD_STARTS;
    }

    /// Uses up a head start. It also ends the rest, because the run may end before its next scan.
    pub(super) fn on_failed_trial(&mut self) {
        self.n_head_starts_left = self.n_head_starts_left.saturating_sub(1);
        self.rest = None;
    }

    /// Ends the rest if the shared breaker is open, so that `outbox resume` takes effect at once.
    /// The next rest is a short one again.
    pub(super) fn on_shared_state(&mut self, shared: Breaker, now: Instant) {
        if shared.is_open() {
            self.rest = None;
        }
        // A scan doesn't say when the trial is due, so the head start counts from the last scan
        // before then.
        if shared == Breaker::Open && self.are_many() && self.n_head_starts_left > 0 {
            self.head_start_until = Some(now + HEAD_START);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resting_since(now: Instant) -> OwnFailures {
        let mut failures = OwnFailures::default();
        (0..FAILURES_TO_OPEN).for_each(|_| failures.count(now));
        failures
    }

    #[test]
    fn rests_double_up_to_a_minute_and_late_failures_do_not_prolong_them() {
        let mut now = Instant::now();
        let mut failures = resting_since(now);
        for seconds in [5, 10, 20, 40, 60, 60] {
            now += Duration::from_secs(seconds);
            let just_before = now - Duration::from_millis(1);
            failures.count(just_before);
            assert!(failures.is_resting(just_before) && !failures.is_resting(now), "{seconds} s");
            failures.count(now);
        }
    }

    #[test]
    fn a_rest_goes_on_in_the_next_run_unless_it_has_passed_in_a_freeze() {
        let (now, now_by_wall) = (Instant::now(), SystemTime::now());
        let failures = resting_since(now);
        assert!(failures.for_new_run(now, now_by_wall).is_resting(now));
        assert!(!failures.for_new_run(now, SystemTime::now() + FIRST_REST).is_resting(now));
    }
}
