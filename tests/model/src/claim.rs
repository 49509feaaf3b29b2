//! Models the claims of `claim.sql` and `claim_groups.sql` as one atomic step. The tests in
//! `tests/it/relay/order` show that the SQL behaves that way.

use crate::promise::Promise;
use crate::scenario::{Mutation, Outbox};
use crate::world::{Answer, Holder, Lease, Progress, Relay, Transaction, World};

impl World {
    /// Every claim that this relay could make now, as bit masks of rows.
    ///
    /// A claim takes a group's first unfinished rows without a gap, and any ungrouped rows, up to
    /// the batch size. Smaller claims are included, because quotas, byte limits and locked rows can
    /// shorten a real claim.
    pub(crate) fn claims(&self, outbox: &Outbox, relay: Relay) -> Vec<u8> {
        let mut claims = vec![0u8];
        for id in outbox.ids() {
            let is_wanted =
                outbox.has_destination(relay, id) || outbox.has(Mutation::UnknownIsClaimed);
            if is_wanted && self.can_be_claimed(outbox, id) {
                let more: Vec<u8> = claims
                    .iter()
                    .filter(|&&claim| self.fits(outbox, claim, id))
                    .map(|claim| claim | 1 << id)
                    .collect();
                claims.extend(more);
            }
        }
        claims.retain(|&claim| claim != 0);
        claims
    }

    fn can_be_claimed(&self, outbox: &Outbox, id: usize) -> bool {
        let mut row = self.rows[id];
        match outbox.mutation {
            Some(Mutation::CursorPersisted) if row.attempts == 0 && id < self.cursor.into() => {
                return false;
            }
            Some(Mutation::EnqueueApart) if row.transaction == Transaction::Open => {
                row.transaction = Transaction::Committed;
            }
            Some(Mutation::DeadIsClaimed) if row.is_dead() => row.end = None,
            _ => {}
        }
        row.is_claimable()
    }

    /// Whether this row can be added to the claim.
    fn fits(&self, outbox: &Outbox, claim: u8, id: usize) -> bool {
        let is_in = |other: usize| claim & 1 << other != 0;
        let grouped = outbox.messages[id].group.is_some();
        let alike = |&other: &usize| {
            if grouped {
                outbox.in_one_group(other, id)
            } else {
                outbox.messages[other].group.is_none()
            }
        };
        let has_room =
            (0..id).filter(alike).filter(|&other| is_in(other)).count() < outbox.batch_size;
        let mut before = outbox.before(id);
        let has_no_gap = outbox.has(Mutation::ClaimWithGap)
            || before.all(|other| is_in(other) || !self.blocks_group(outbox, other));
        has_room && has_no_gap
    }

    fn blocks_group(&self, outbox: &Outbox, id: usize) -> bool {
        let row = &self.rows[id];
        row.is_unfinished() && !(outbox.has(Mutation::HoldIsIgnored) && row.is_dead())
    }

    /// Gives each row a new token and a lease, and counts an attempt.
    pub(crate) fn claim(&mut self, outbox: &Outbox, relay: usize, claim: u8) {
        let before = self.rows;
        for id in outbox.ids().filter(|id| claim & 1 << id != 0) {
            if before[id].is_dead() {
                self.broken.add(Promise::DeadIsKept);
            }
            let is_unsent = |&other: &usize| {
                let other = &before[other];
                other.is_unfinished() && !other.is_accepted
            };
            let ahead = outbox.before(id).filter(is_unsent).fold(0, |mask, id| mask | 1 << id);
            let row = &mut self.rows[id];
            row.attempts += 1;
            // Count a stalled relay's lost claim. A killed relay's claim was counted at the crash.
            let is_lost =
                row.lease == Lease::RanOut && matches!(row.holder, Some(Holder::Relay(_)));
            row.n_faults += u8::from(is_lost);
            row.holder = Some(Holder::relay(relay));
            row.lease = Lease::Running;
            if !row.was_claimed && !row.is_accepted {
                (row.was_claimed, row.ahead) = (true, ahead);
            }
            let relay = &mut self.relays[relay];
            relay.progress[id] = if !outbox.has_destination(*relay, id) {
                Progress::Failed(Answer::Poison)
            } else if row.is_too_old {
                Progress::TooOld
            } else {
                Progress::Waiting
            };
            if outbox.has(Mutation::CursorPersisted) {
                self.cursor =
                    self.cursor.max(u8::try_from(id).expect("there are three at most") + 1);
            }
        }
    }
}
