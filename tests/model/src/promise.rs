//! The promises of `docs/reference/guarantees.md` that the model checks.

use crate::scenario::Outbox;
use crate::step::Step;
use crate::world::{End, Transaction, World};

/// A promise that one step can break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Promise {
    OnlyCommittedIsPublished,
    DispatchedAfterAccepted,
    OrderWithinGroup,
    OutageKillsNothing,
    DeadIsKept,
    LostLeaseChangesNothing,
    OnlyDocumentedDuplicates,
    ExpiredIsNotSent,
}

/// Promises that were broken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Promises(u8);

impl Promises {
    pub(crate) fn add(&mut self, promise: Promise) {
        self.0 |= 1 << promise as u8;
    }

    pub(crate) fn has(self, promise: Promise) -> bool {
        self.0 & 1 << promise as u8 != 0
    }
}

impl World {
    /// Whether progress is still possible without a fault or an operator. Faults are limited, so
    /// every history ends, and eventual delivery can be checked in the states where this is false.
    pub(crate) fn can_progress(&self, outbox: &Outbox) -> bool {
        let mut steps = Vec::new();
        self.steps(outbox, &mut steps);
        steps.into_iter().any(Step::is_inevitable)
    }

    /// Whether every transaction has ended, and each committed message is accepted and marked,
    /// dead, or held behind a dead message that has not passed its `max_age`.
    pub(crate) fn is_settled(&self, outbox: &Outbox) -> bool {
        outbox.ids().all(|id| {
            let row = &self.rows[id];
            match (row.transaction, row.end) {
                (Transaction::Open, _) => false,
                (Transaction::RolledBack, _) | (_, Some(End::Dead { .. })) => true,
                (_, Some(End::Dispatched)) => row.is_accepted,
                (_, None) => {
                    let held_by = Some(End::Dead { holds_group: true });
                    let mut before = outbox.before(id).map(|other| &self.rows[other]);
                    before.any(|other| other.end == held_by && !other.is_too_old)
                }
            }
        })
    }
}
