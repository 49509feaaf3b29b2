//! The breakers that all relays share, as the SQL keeps them.

use outbox::FAILURES_TO_OPEN;

use super::*;

const MINUTE: Duration = Duration::from_mins(1);

/// A row of `outbox.destination`.
#[derive(Default)]
pub(in crate::tests) struct SharedBreaker {
    n_failed_requests: u32,
    n_failed_trials: u32,
    /// Set while it is open.
    trial_at: Option<Instant>,
    trial_token: Option<ClaimToken>,
}

impl SharedBreaker {
    pub(super) fn state(&self) -> Breaker {
        match self.trial_at {
            None => Breaker::Closed,
            Some(at) if at <= Instant::now() => Breaker::ProbeDue,
            Some(_) => Breaker::Open,
        }
    }

    pub(super) fn n_failed_requests(&self) -> i32 {
        self.n_failed_requests.try_into().unwrap()
    }

    /// Whether that claim may take messages.
    pub(super) fn admits(&self, token: ClaimToken) -> bool {
        self.trial_at.is_none() || self.trial_token == Some(token)
    }

    /// Returns whether that claim gets the trial.
    pub(super) fn take_trial(&mut self, token: ClaimToken) -> bool {
        let is_due = self.state() == Breaker::ProbeDue;
        if is_due {
            self.trial_at = Some(Instant::now() + MINUTE);
            self.trial_token = Some(token);
        }
        is_due
    }

    pub(super) fn release_trial(&mut self, token: ClaimToken) {
        if self.trial_token.take_if(|it| *it == token).is_some() {
            self.trial_at = Some(Instant::now());
        }
    }

    pub(super) fn count(&mut self, failed: &FailedRequests) {
        self.n_failed_requests += failed.n_requests;
        if self.trial_token.take_if(|it| Some(*it) == failed.probe).is_some() {
            self.n_failed_trials += 1;
            let wait = 5 * SECOND * 2_u32.pow(self.n_failed_trials.min(10));
            self.trial_at = Some(Instant::now() + wait.min(MINUTE));
        } else if self.n_failed_requests >= FAILURES_TO_OPEN {
            self.trial_at.get_or_insert(Instant::now() + 5 * SECOND);
        }
    }
}
