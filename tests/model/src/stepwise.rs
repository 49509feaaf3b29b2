//! Runs the model one step at a time, so that `tests/it/relay/model_conformance.rs` can compare it
//! with a real database.

use outbox::Mark;

use crate::scenario::Outbox;
use crate::step::Step;
use crate::world::{End, Lease, Progress, Row, Transaction, World};

/// The state of a row as a query sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The row is uncommitted or rolled back.
    Nothing,
    /// The message is waiting to be published.
    Pending {
        /// Attempts so far.
        attempts: i32,
        /// Whether it has an unexpired lease.
        is_leased: bool,
        /// Whether it is waiting for a retry.
        waits: bool,
    },
    /// The message is marked as sent.
    Dispatched,
    /// The relay has given up on the message.
    Dead {
        /// Whether it blocks its group until an operator acts.
        holds_group: bool,
    },
}

impl Outbox {
    /// The initial state.
    #[must_use]
    pub fn start(&self) -> World {
        World::new(self)
    }

    /// All possible next steps.
    #[must_use]
    pub fn steps(&self, world: &World) -> Vec<Step> {
        let mut steps = Vec::new();
        world.steps(self, &mut steps);
        steps
    }

    /// The state after a step. It is not normalised, so relays keep their indexes.
    #[must_use]
    pub fn after(&self, world: &World, step: Step) -> World {
        let mut next = *world;
        next.change(self, step);
        next
    }

    /// The marks that this relay would write now, by message index.
    #[must_use]
    pub fn marks(&self, world: &World, relay: usize) -> Vec<(usize, Mark)> {
        world.marks(self, relay).into_iter().map(|(id, mark, _)| (id, mark)).collect()
    }

    /// Whether any relay could claim a message now.
    #[must_use]
    pub fn has_claimable(&self, world: &World) -> bool {
        world.relays[..self.n_relays].iter().any(|&relay| !world.claims(self, relay).is_empty())
    }
}

impl World {
    /// The indexes of this relay's messages whose age the database must still check.
    #[must_use]
    pub fn too_old_at_claim(&self, relay: usize) -> Vec<usize> {
        let progress = self.relays[relay].progress.into_iter().enumerate();
        progress.filter(|(_, it)| *it == Progress::TooOld).map(|(id, _)| id).collect()
    }

    /// The visible state of the message with that index.
    #[must_use]
    pub fn seen(&self, id: usize) -> Seen {
        let Row { transaction, attempts, lease, waits, end, .. } = self.rows[id];
        match (transaction, end) {
            (Transaction::Open | Transaction::RolledBack, _) => Seen::Nothing,
            (Transaction::Committed, Some(End::Dispatched)) => Seen::Dispatched,
            (Transaction::Committed, Some(End::Dead { holds_group })) => Seen::Dead { holds_group },
            (Transaction::Committed, None) => {
                let is_leased = lease == Lease::Running;
                Seen::Pending { attempts: attempts.into(), is_leased, waits }
            }
        }
    }
}
