//! Applies a step to the state.

use outbox::Mark;

use crate::promise::Promise;
use crate::scenario::{Mutation, Outbox};
use crate::step::Step;
use crate::world::{Answer, Holder, Lease, Progress, Row, Transaction, World};

impl World {
    pub(crate) fn change(&mut self, outbox: &Outbox, step: Step) {
        match step {
            Step::Commit(id) => self.rows[id].transaction = Transaction::Committed,
            Step::RollBack(id) => self.rows[id].transaction = Transaction::RolledBack,
            Step::Due(id) => self.rows[id].waits = false,
            Step::Claim(relay, claim) => self.claim(outbox, relay, claim),
            Step::Send(relay, id) => self.send(outbox, relay, id),
            Step::Accept(relay, id) => {
                self.accept(id);
                self.relays[relay].progress[id] = Progress::Accepted;
            }
            Step::RefusePermanently(relay, id) => {
                self.relays[relay].progress[id] = Progress::Failed(Answer::Poison);
            }
            Step::RefuseEntry(relay, id) => {
                self.faults.refusals -= 1;
                self.rows[id].n_faults += 1;
                self.relays[relay].progress[id] = Progress::Failed(Answer::EntryFailed);
            }
            Step::RefuseRequest(relay, id) => {
                self.faults.refusals -= 1;
                self.relays[relay].progress[id] = Progress::Failed(Answer::RequestFailed);
            }
            Step::TimeOut(relay, id) => {
                self.faults.lost_answers -= 1;
                self.relays[relay].progress[id] = Progress::Failed(Answer::TimedOut);
                self.rows[id].may_repeat = true;
                self.abandon_request(outbox, id);
            }
            Step::AcceptLate(id) => {
                self.rows[id].is_late = false;
                self.accept(id);
            }
            Step::Mark(relay) => self.mark(outbox, relay, true),
            Step::MarkUnconfirmed(relay) => {
                self.faults.lost_marks -= 1;
                self.mark(outbox, relay, false);
            }
            Step::End(relay) => {
                self.faults.ends -= 1;
                self.relays[relay].ends = true;
            }
            Step::Crash(relay) => self.crash(outbox, relay),
            Step::Stall(relay) => self.stall(relay),
            Step::Expire(at) => {
                let held = self.rows.iter_mut().filter(|r| r.holder == Some(Holder::Gone(at)));
                held.for_each(|row| (row.holder, row.lease) = (None, Lease::None));
            }
            Step::Redrive(id) => self.redrive(id),
            Step::Age(id) => {
                self.faults.agings -= 1;
                self.rows[id].is_too_old = true;
            }
            Step::ExpiryScan(id) => self.mark_expired(id),
            Step::EndHolds => self.end_holds(outbox),
            Step::CheckAges(relay) => self.check_ages(outbox, relay),
        }
    }

    fn send(&mut self, outbox: &Outbox, relay: usize, id: usize) {
        self.relays[relay].progress[id] = Progress::Sent;
        if self.rows[id].is_too_old {
            self.broken.add(Promise::ExpiredIsNotSent);
        }
        if outbox.has(Mutation::MarkBeforePublish) {
            self.write(outbox, relay, id, &Mark::Dispatched { broker_message_id: String::new() });
        }
    }

    /// The broker accepts a message. Only its first acceptance counts for the order.
    fn accept(&mut self, id: usize) {
        let row = &mut self.rows[id];
        let was_accepted = std::mem::replace(&mut row.is_accepted, true);
        if row.transaction != Transaction::Committed {
            self.broken.add(Promise::OnlyCommittedIsPublished);
        }
        if was_accepted && !row.may_repeat {
            self.broken.add(Promise::OnlyDocumentedDuplicates);
        }
        if !was_accepted && row.ahead != 0 {
            self.broken.add(Promise::OrderWithinGroup);
        }
        self.unblock_group(id);
    }

    /// The relay stops waiting for the request. The broker may still accept it, unless it is a
    /// poison message.
    fn abandon_request(&mut self, outbox: &Outbox, id: usize) {
        self.rows[id].is_late = !outbox.messages[id].is_poison;
    }

    fn crash(&mut self, outbox: &Outbox, relay: usize) {
        self.faults.crashes -= 1;
        self.allow_duplicates(relay);
        for id in outbox.ids() {
            if self.relays[relay].progress[id] == Progress::Sent {
                self.abandon_request(outbox, id);
            }
            let row = &mut self.rows[id];
            if row.holder == Some(Holder::relay(relay)) {
                row.holder = Some(Holder::Gone(self.faults.crashes));
                row.n_faults += 1;
            }
        }
        self.relays[relay] = self.relays[relay].emptied();
    }

    fn stall(&mut self, relay: usize) {
        self.faults.stalls -= 1;
        self.allow_duplicates(relay);
        let held = self.rows.iter_mut().filter(|row| row.holder == Some(Holder::relay(relay)));
        held.for_each(|row| row.lease = Lease::RanOut);
    }

    /// A message may be duplicated if it is in flight, or accepted but not marked, when its relay
    /// is killed or its lease expires.
    fn allow_duplicates(&mut self, relay: usize) {
        for (row, progress) in self.rows.iter_mut().zip(self.relays[relay].progress) {
            row.may_repeat |= matches!(progress, Progress::Sent | Progress::Accepted);
        }
    }

    fn redrive(&mut self, id: usize) {
        self.faults.redrives -= 1;
        let row = self.rows[id];
        self.rows[id] = Row {
            transaction: row.transaction,
            is_accepted: row.is_accepted,
            is_late: row.is_late,
            was_claimed: row.was_claimed,
            may_repeat: true,
            ..Row::default()
        };
    }
}
