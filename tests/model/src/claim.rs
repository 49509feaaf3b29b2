//! The claim, as `claim.sql` and `claim_groups.sql` make it. It is one step: that it is one to others, too, the tests of
//! `tests/it/relay/order` show of the SQL.

use crate::promise::Promise;
use crate::setting::{Mutation, Outbox};
use crate::world::{Answer, Holder, Lease, Progress, Relay, Transaction, World};

impl World {
    /// All that a claim of this relay could take now, as masks of rows: of each group its first unfinished rows without a gap, up to the batch's
    /// size, and of those without a group any. It may take less than it could, because of its quotas, its bound in bytes,
    /// and of rows that somebody has locked.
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

    /// Whether this row can go with those.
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
            || before.all(|other| is_in(other) || !self.is_in_the_way(outbox, other));
        has_room && has_no_gap
    }

    fn is_in_the_way(&self, outbox: &Outbox, id: usize) -> bool {
        let row = &self.rows[id];
        row.is_unfinished() && !(outbox.has(Mutation::HoldIsIgnored) && row.is_dead())
    }

    /// One statement: a fresh token, a lease, and one attempt more for each.
    pub(crate) fn claim(&mut self, outbox: &Outbox, relay: usize, claim: u8) {
        let before = self.rows;
        for id in outbox.ids().filter(|id| claim & 1 << id != 0) {
            if before[id].is_dead() {
                self.broken.add(Promise::DeadIsKept);
            }
            let is_to_go_out = |&other: &usize| {
                let other = &before[other];
                other.is_unfinished() && !other.is_taken
            };
            let ahead = outbox.before(id).filter(is_to_go_out).fold(0, |mask, id| mask | 1 << id);
            let row = &mut self.rows[id];
            row.attempts += 1;
            // A claim that was lost. Of one that was killed, the end has been counted.
            let is_lost =
                row.lease == Lease::RanOut && matches!(row.holder, Some(Holder::Relay(_)));
            row.n_faults += u8::from(is_lost);
            row.holder = Some(Holder::relay(relay));
            row.lease = Lease::Running;
            if !row.was_claimed && !row.is_taken {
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
