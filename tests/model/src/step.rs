//! The steps of the model, and when each is possible.

use crate::scenario::{Mutation, Outbox};
use crate::world::{Answer, Holder, Lease, Progress, Relay, Row, Transaction, World};

/// One atomic action. Relays and messages are identified by their indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// The producer's transaction of this row commits.
    Commit(usize),
    /// The producer's transaction of this row rolls back.
    RollBack(usize),
    /// This relay claims the rows of that mask.
    Claim(usize, u8),
    /// This relay sends that message.
    Send(usize, usize),
    /// The broker accepts the message that this relay sent, and responds.
    Accept(usize, usize),
    /// The broker rejects the message permanently.
    RefusePermanently(usize, usize),
    /// The broker rejects the entry with a transient error.
    RefuseEntry(usize, usize),
    /// The broker rejects the whole request.
    RefuseRequest(usize, usize),
    /// The relay stops waiting for the response.
    TimeOut(usize, usize),
    /// The broker accepts a message after its sender timed out or crashed. This may never happen.
    AcceptLate(usize),
    /// This relay marks the outcomes that it knows.
    Mark(usize),
    /// Like `Mark`, but the database's confirmation is lost.
    MarkUnconfirmed(usize),
    /// This relay is about to end: it sends nothing more.
    End(usize),
    /// This relay is killed.
    Crash(usize),
    /// This relay stalls until its lease expires.
    Stall(usize),
    /// The lease of a killed relay expires. The number identifies the crash.
    Expire(u8),
    /// This message's retry becomes due.
    Due(usize),
    /// An operator redrives that dead message.
    Redrive(usize),
    /// That message passes its `max_age`.
    Age(usize),
    /// The expiry scan marks that message as expired. It may miss the message.
    ExpiryScan(usize),
    /// This relay has the database check the messages that were too old at its claim.
    CheckAges(usize),
    /// A relay ends the holds whose dead messages have passed their `max_age`.
    EndHolds,
}

impl Step {
    /// Whether the step must happen eventually. Faults and an operator's actions may never happen.
    pub(crate) fn is_inevitable(self) -> bool {
        match self {
            Self::Commit(_)
            | Self::RollBack(_)
            | Self::Claim(..)
            | Self::Send(..)
            | Self::Accept(..)
            | Self::RefusePermanently(..)
            | Self::Mark(_)
            | Self::Expire(_)
            | Self::CheckAges(_)
            | Self::EndHolds
            | Self::Due(_) => true,
            Self::RefuseEntry(..)
            | Self::RefuseRequest(..)
            | Self::TimeOut(..)
            | Self::AcceptLate(_)
            | Self::MarkUnconfirmed(_)
            | Self::End(_)
            | Self::Crash(_)
            | Self::Stall(_)
            | Self::Age(_)
            | Self::ExpiryScan(_)
            | Self::Redrive(_) => false,
        }
    }
}

impl World {
    /// Adds all steps that are possible now.
    pub(crate) fn steps(&self, outbox: &Outbox, steps: &mut Vec<Step>) {
        self.steps_of_rows(outbox, steps);
        let relays = &self.relays[..outbox.n_relays];
        // Idle relays with the same settings are interchangeable, so only the first one claims.
        for lacks_destination in [false, true] {
            let is_first =
                |relay: &Relay| relay.is_idle() && relay.lacks_destination == lacks_destination;
            if let Some(idle) = relays.iter().position(is_first) {
                let claims = self.claims(outbox, relays[idle]).into_iter();
                steps.extend(claims.map(|claim| Step::Claim(idle, claim)));
            }
        }
        for (relay, work) in relays.iter().enumerate() {
            if !work.is_idle() {
                self.steps_of_relay(outbox, relay, steps);
            }
        }
    }

    fn steps_of_rows(&self, outbox: &Outbox, steps: &mut Vec<Step>) {
        if self.rows.iter().any(Row::holds_too_long) {
            steps.push(Step::EndHolds);
        }
        for id in outbox.ids() {
            let row = &self.rows[id];
            if row.transaction == Transaction::Open {
                steps.extend([Step::Commit(id), Step::RollBack(id)]);
            }
            if row.waits {
                steps.push(Step::Due(id));
            }
            if row.is_unfinished() && !row.is_too_old && self.faults.agings > 0 {
                steps.push(Step::Age(id));
            }
            if row.can_expire(None) {
                steps.push(Step::ExpiryScan(id));
            }
            if row.is_late {
                steps.push(Step::AcceptLate(id));
            }
            if row.is_dead() && self.faults.redrives > 0 {
                steps.push(Step::Redrive(id));
            }
            if let (Some(Holder::Gone(at)), Lease::Running) = (row.holder, row.lease)
                && !steps.contains(&Step::Expire(at))
            {
                steps.push(Step::Expire(at));
            }
        }
    }

    fn steps_of_relay(&self, outbox: &Outbox, relay: usize, steps: &mut Vec<Step>) {
        let work = &self.relays[relay];
        for id in outbox.ids() {
            if self.can_send(outbox, relay, id) {
                steps.push(Step::Send(relay, id));
            }
            if work.progress[id] != Progress::Sent {
                continue;
            }
            if outbox.messages[id].is_poison {
                steps.push(Step::RefusePermanently(relay, id));
            } else {
                steps.push(Step::Accept(relay, id));
                if self.faults.refusals > 0 {
                    steps.push(Step::RefuseEntry(relay, id));
                }
            }
            if self.faults.refusals > 0 {
                steps.push(Step::RefuseRequest(relay, id));
            }
            if self.faults.lost_answers > 0 {
                steps.push(Step::TimeOut(relay, id));
            }
        }
        if work.progress.contains(&Progress::TooOld) {
            steps.push(Step::CheckAges(relay));
        }
        if self.can_mark(outbox, relay) {
            steps.push(Step::Mark(relay));
            steps.extend((self.faults.lost_marks > 0).then_some(Step::MarkUnconfirmed(relay)));
        }
        if self.faults.ends > 0 && !work.ends {
            steps.push(Step::End(relay));
        }
        if self.faults.crashes > 0 {
            steps.push(Step::Crash(relay));
        }
        if self.faults.stalls > 0 && self.has_lease(relay) {
            steps.push(Step::Stall(relay));
        }
    }

    /// Whether the relay may send that message now. The lease must be valid, the run not ending,
    /// the message not too old, and all earlier messages of its group accepted.
    pub(crate) fn can_send(&self, outbox: &Outbox, relay: usize, id: usize) -> bool {
        let work = &self.relays[relay];
        let lets_pass = |progress: Progress| match progress {
            Progress::None | Progress::Accepted => true,
            Progress::Failed(Answer::TimedOut) if outbox.has(Mutation::TimeoutIsDispatched) => true,
            Progress::Failed(_) | Progress::Stopped => outbox.has(Mutation::SendPastFailure),
            Progress::TooOld | Progress::Waiting | Progress::Sent => false,
        };
        let has_lease = self.has_lease(relay) || outbox.has(Mutation::SendWithoutLease);
        work.progress[id] == Progress::Waiting
            && !work.progress.contains(&Progress::TooOld)
            && (!self.rows[id].is_too_old || outbox.has(Mutation::AgeOnlyAtClaim))
            && !work.ends
            && has_lease
            && outbox.before(id).all(|other| lets_pass(work.progress[other]))
    }
}
