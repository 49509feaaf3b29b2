//! The released `LocalBreaker`. The engine has its own, in `destination/breaker.rs`.

#![allow(deprecated, reason = "this file defines the deprecated type")]

use std::time::{Duration, Instant};

use outbox::{ClaimToken, FAILURES_TO_OPEN, Failure, Outcome, blame_request};

use crate::relay::breaker::FailedRequests;
use crate::relay::due::DueDestination;

/// A destination counts as working for this long after it accepted a message.
const KNOWN_TO_WORK: Duration = Duration::from_secs(10);

/// A run's copy of one destination's breaker. It does no I/O.
#[deprecated(note = "the engine no longer uses it")]
#[derive(Debug, Default)]
pub struct LocalBreaker {
    /// Requests in flight.
    pub n_requests: usize,
    /// Why this relay can't send there for the rest of the run. It never opens the shared breaker.
    pub own_fault: Option<Failure>,
    is_open: bool,
    failed_in_row: u32,
    accepted_at: Option<Instant>,
    unwritten: UnwrittenChanges,
    /// Whether the shared breaker counts failures, which the next accepted message must reset.
    has_shared_failures: bool,
    is_writing: bool,
    changed_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct UnwrittenChanges {
    has_recovered: bool,
    n_failed: u32,
    code: String,
    failed_probe: Option<ClaimToken>,
}

impl LocalBreaker {
    /// Whether requests may be sent at all. Only a probe passes an open breaker.
    pub fn allows(&self, is_probe: bool) -> bool {
        self.own_fault.is_none() && (is_probe || !self.is_open)
    }

    /// Until a destination has accepted something, and after a failure, it gets only as many
    /// requests as would open its breaker. Returns whether those are all in flight.
    pub fn is_at_limit(&self) -> bool {
        let is_healthy = self.accepted_at.is_some() && self.failed_in_row == 0;
        let limit = FAILURES_TO_OPEN.saturating_sub(self.failed_in_row).max(1);
        !is_healthy && self.n_requests >= limit as usize
    }

    /// Adopts the shared state, unless this run knows something newer than the scan.
    pub fn scanned(&mut self, due: &DueDestination, started: Instant) {
        self.has_shared_failures |= due.failed_requests > 0 && !self.is_writing;
        if self.has_changes() || self.is_writing || self.changed_at >= Some(started) {
            return;
        }
        self.is_open = due.breaker.is_open();
        self.failed_in_row = u32::try_from(due.failed_requests).unwrap_or(0);
    }

    /// Counts the answer to a request. Returns whether it shows that the destination is up, or that
    /// it is down.
    pub fn answered(
        &mut self,
        outcomes: &[Outcome],
        probe: Option<ClaimToken>,
        now: Instant,
    ) -> bool {
        self.n_requests -= 1;
        self.changed_at = Some(now);

        let Some(failures) = outcomes.iter().map(failure).collect::<Option<Vec<_>>>() else {
            let has_recovered = self.unwritten.has_recovered || self.has_shared_failures;
            self.unwritten = UnwrittenChanges { has_recovered, ..UnwrittenChanges::default() };
            self.is_open = false;
            self.failed_in_row = 0;
            self.accepted_at = Some(now);
            return true;
        };

        if let Some(&fault) = failures.iter().find(|it| it.is_relay_fault()) {
            self.own_fault = Some(fault.clone());
            return false;
        }
        if !failures.iter().all(|it| it.gives_attempt_back()) {
            // A message's own failure shows only that the destination answers.
            self.failed_in_row = 0;
            self.unwritten.n_failed = 0;
            return false;
        }

        self.failed_in_row += 1;
        self.is_open |= self.failed_in_row >= FAILURES_TO_OPEN;
        self.unwritten.n_failed += 1;
        self.unwritten.code.clone_from(&failures[0].code);
        self.unwritten.failed_probe = probe.or(self.unwritten.failed_probe);
        true
    }

    /// If every entry failed, that costs the messages no attempt unless the destination is known to
    /// work. One failed entry is too little to blame a destination that has accepted nothing in
    /// this run.
    pub fn assign_blame(&self, outcomes: &mut [Outcome], now: Instant) {
        match self.accepted_at {
            Some(at) if now < at + KNOWN_TO_WORK => {}
            Some(_) => blame_request(outcomes, 1),
            None => blame_request(outcomes, 2),
        }
    }

    /// Whether something is still to be written to the shared breaker.
    pub fn has_changes(&self) -> bool {
        self.unwritten.has_recovered || self.unwritten.n_failed > 0
    }

    /// Starts a write: adds the changes to the arguments of `Store::recovered` and
    /// `Store::requests_failed`.
    pub fn take_changes(
        &mut self,
        name: &str,
        recovered: &mut Vec<String>,
        failed: &mut Vec<FailedRequests>,
    ) {
        let UnwrittenChanges { has_recovered, n_failed: n_requests, code, failed_probe: probe } =
            std::mem::take(&mut self.unwritten);
        self.is_writing = true;
        self.has_shared_failures = n_requests > 0;
        recovered.extend(has_recovered.then(|| name.to_owned()));
        if n_requests > 0 {
            failed.push(FailedRequests { destination: name.to_owned(), n_requests, code, probe });
        }
    }

    /// Ends that write, whether it succeeded or not.
    pub fn written(&mut self, now: Instant) {
        self.is_writing = false;
        self.changed_at = Some(now);
    }
}

fn failure(outcome: &Outcome) -> Option<&Failure> {
    match outcome {
        Outcome::Accepted { .. } => None,
        Outcome::Failed(failure) => Some(failure),
    }
}
