//! Distinguishes an outage from a bad message, when AWS fails an entry with a code for its own failure.
//!
//! Both look the same in one response. So the attempt counts only if the destination has accepted
//! another message in the same request, or since this message last failed. An earlier success
//! proves nothing, because the outage may have just begun.

use indexmap::IndexMap;
use outbox::{Entry, Failure, Mark, Message, OnDead, Outcome, RunPolicy, Scope};
use outbox_publish::AWS_FAULT_CODES;

/// Forgetting a failed message only gives it one more free attempt.
const MOST_REMEMBERED: usize = 1_000;

/// What a relay has seen of one destination. Each run passes it on to the next.
#[derive(Default)]
pub(crate) struct OutageWatch {
    /// How many requests had an accepted entry.
    n_successes: u64,
    /// The ids of failed messages, each with `n_successes` at its last failure.
    failed: IndexMap<i64, u64>,
}

/// The likely cause of a failure that AWS reports as its own.
#[derive(Clone, Copy)]
pub(crate) enum Cause {
    Outage,
    Message,
}

impl OutageWatch {
    pub(crate) fn n_successes(&self) -> u64 {
        self.n_successes
    }

    /// Returns the cause for each entry, or `None` if it has another kind of outcome.
    pub(crate) fn answered(
        &mut self,
        entries: &[Entry],
        outcomes: &[Outcome],
        n_successes_at_claim: u64,
    ) -> Vec<Option<Cause>> {
        let is_success = outcomes.iter().any(|it| matches!(it, Outcome::Accepted { .. }));
        self.n_successes += u64::from(is_success);

        let cause = |(Entry { message, .. }, outcome): (&Entry, &Outcome)| {
            let remembered = self.failed.swap_remove(&message.id);
            if !matches!(outcome, Outcome::Failed(failure) if is_aws_fault(failure)) {
                return None;
            }
            self.remember(message.id);

            // If another relay saw the last failure, that was before this claim.
            let at_last_failure = remembered.unwrap_or(n_successes_at_claim);
            let has_worked_since = message.has_failed && self.n_successes > at_last_failure;
            Some(if is_success || has_worked_since { Cause::Message } else { Cause::Outage })
        };
        entries.iter().zip(outcomes).map(cause).collect()
    }

    fn remember(&mut self, id: i64) {
        if self.failed.len() >= MOST_REMEMBERED {
            // Retries come in turn, so dropping the oldest would always drop the next one.
            self.failed.swap_remove_index(fastrand::usize(..self.failed.len()));
        }
        self.failed.insert(id, self.n_successes);
    }
}

/// Like [`outbox::decide`], but the cause decides whether the attempt counts, if there is one.
pub(crate) fn decide(
    message: &Message,
    mut outcome: Outcome,
    cause: Option<Cause>,
    policy: &RunPolicy,
    on_dead: OnDead,
) -> Mark {
    let mut retries_soon = false;
    if let (Some(cause), Outcome::Failed(failure)) = (cause, &mut outcome) {
        // An isolated failure rarely repeats, so its retry doesn't wait as long as in an outage.
        retries_soon = !message.has_failed && failure.scope == Scope::Entry;
        failure.scope = match cause {
            Cause::Outage => Scope::Request,
            Cause::Message => Scope::Entry,
        };
    }

    let jitter = fastrand::f64();
    let mut mark = outbox::decide(outcome, message.attempts, policy, on_dead, jitter);
    if retries_soon && let Mark::Retry { delay, gives_attempt_back: true, .. } = &mut mark {
        *delay = policy.backoff.delay(1, jitter);
    }
    mark
}

fn is_aws_fault(failure: &Failure) -> bool {
    !failure.gives_attempt_back() && AWS_FAULT_CODES.contains(&failure.code.as_str())
}
