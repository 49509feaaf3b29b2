//! Models the mark. The relay's own code chooses it, and the claim's token guards the write.

use outbox::{Failure, FailureClass, Mark, OnDead, Outcome, RunPolicy, Scope, decide};

use crate::promise::Promise;
use crate::scenario::{Mutation, Outbox};
use crate::world::{Answer, End, Holder, Lease, Progress, World};

impl World {
    /// Whether a relay has something to mark.
    pub(crate) fn can_mark(&self, outbox: &Outbox, relay: usize) -> bool {
        let is_known =
            |progress: &Progress| matches!(progress, Progress::Accepted | Progress::Failed(_));
        self.relays[relay].progress.iter().any(is_known) || self.is_claim_finished(outbox, relay)
    }

    /// Whether the claim has no request in flight and nothing more to send.
    fn is_claim_finished(&self, outbox: &Outbox, relay: usize) -> bool {
        let is_open = |progress: &Progress| matches!(progress, Progress::TooOld | Progress::Sent);
        let work = &self.relays[relay];
        !work.is_idle()
            && !work.progress.iter().any(is_open)
            && outbox.ids().all(|id| !self.can_send(outbox, relay, id))
    }

    /// Marks the known outcomes. If the claim is finished, this also releases its unsent messages
    /// and frees the relay. A relay that gets no confirmation keeps its claim, and will mark again.
    pub(crate) fn mark(&mut self, outbox: &Outbox, relay: usize, is_confirmed: bool) {
        let is_claim_finished = self.is_claim_finished(outbox, relay);
        for (id, mark, next) in self.marks(outbox, relay) {
            self.write(outbox, relay, id, &mark);
            if is_confirmed {
                self.relays[relay].progress[id] = next;
            }
        }
        if is_confirmed && is_claim_finished {
            self.relays[relay] = self.relays[relay].emptied();
        }
    }

    /// The id, the mark and the resulting progress of each message that the relay can mark.
    pub(crate) fn marks(&self, outbox: &Outbox, relay: usize) -> Vec<(usize, Mark, Progress)> {
        let is_claim_finished = self.is_claim_finished(outbox, relay);
        let mark_of = |id: usize| {
            let attempts = self.rows[id].attempts;
            match self.relays[relay].progress[id] {
                Progress::Accepted => Some((id, accepted(outbox, attempts), Progress::None)),
                Progress::Failed(answer) => {
                    Some((id, failed(outbox, answer, attempts), Progress::Stopped))
                }
                Progress::Waiting if is_claim_finished => {
                    Some((id, Mark::Released, Progress::None))
                }
                Progress::None
                | Progress::TooOld
                | Progress::Waiting
                | Progress::Sent
                | Progress::Stopped => None,
            }
        };
        outbox.ids().filter_map(mark_of).collect()
    }

    /// The guarded UPDATE: a row that no longer carries the claim's token is left alone.
    pub(crate) fn write(&mut self, outbox: &Outbox, relay: usize, id: usize, mark: &Mark) {
        let is_holder = self.rows[id].holder == Some(Holder::relay(relay));
        if !is_holder && !outbox.has(Mutation::NoToken) {
            return;
        }
        let before = self.rows[id];
        let row = &mut self.rows[id];
        // A claim never changes a row that it has already marked, so the model drops the token.
        (row.holder, row.lease) = (None, Lease::None);
        match mark {
            Mark::Dispatched { .. } => row.end = Some(End::Dispatched),
            Mark::Retry { gives_attempt_back, .. } => {
                row.attempts -= i8::from(*gives_attempt_back);
                row.waits = true;
            }
            Mark::Dead { holds_group, .. } => {
                row.end = Some(End::Dead { holds_group: *holds_group });
            }
            Mark::Released => row.attempts -= i8::from(!outbox.has(Mutation::ReleaseCounts)),
        }
        let after = *row;
        if !is_holder && after != before {
            self.broken.add(Promise::LostLeaseChangesNothing);
        }
        if before.is_dead() && !after.is_dead() {
            self.broken.add(Promise::DeadIsKept);
        }
        match mark {
            Mark::Dispatched { .. } if !after.is_accepted => {
                self.broken.add(Promise::DispatchedAfterAccepted);
            }
            Mark::Dead { .. }
                if !outbox.messages[id].is_poison && !after.is_out_of_attempts(outbox) =>
            {
                self.broken.add(Promise::OutageKillsNothing);
            }
            _ => {}
        }
        if after.end == Some(End::Dead { holds_group: false }) {
            self.unblock_group(id);
        }
    }
}

fn accepted(outbox: &Outbox, attempts: i8) -> Mark {
    decided(outbox, Outcome::Accepted { broker_message_id: String::new() }, attempts)
}

fn failed(outbox: &Outbox, answer: Answer, attempts: i8) -> Mark {
    if answer == Answer::TimedOut && outbox.has(Mutation::TimeoutIsDispatched) {
        return accepted(outbox, attempts);
    }
    let (mut class, mut scope) = answer.classified();
    if outbox.has(Mutation::OutageCounts) && scope == Scope::Request {
        (class, scope) = (FailureClass::Transient, Scope::Entry);
    }
    let (code, detail) = (String::new(), String::new());
    decided(outbox, Outcome::Failed(Failure { class, scope, code, detail }), attempts)
}

fn decided(outbox: &Outbox, outcome: Outcome, attempts: i8) -> Mark {
    let policy = RunPolicy { max_attempts: outbox.max_attempts, ..RunPolicy::default() };
    let on_dead = if outbox.holds_group { OnDead::Hold } else { OnDead::Continue };
    decide(outcome, attempts.into(), &policy, on_dead, 0.5)
}
