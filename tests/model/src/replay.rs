//! The model step by step, for whoever does the same to a real database beside it: `tests/it/relay/model_conformance.rs`.

use outbox::Mark;

use crate::setting::Outbox;
use crate::step::Step;
use crate::world::{End, Lease, Progress, Row, Transaction, World};

/// What can be seen of a row in the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// It is not there, or not yet.
    Nothing,
    /// It is to be published.
    Pending {
        /// Tries so far.
        attempts: i32,
        /// Whether its lease has not run out.
        is_leased: bool,
        /// Whether the time of its retry has not come.
        waits: bool,
    },
    /// The broker has it.
    Dispatched,
    /// It is given up.
    Dead {
        /// Whether its group waits for a person.
        holds_group: bool,
    },
}

impl Outbox {
    /// Where each history begins.
    #[must_use]
    pub fn start(&self) -> World {
        World::new(self)
    }

    /// All that can happen next.
    #[must_use]
    pub fn steps(&self, world: &World) -> Vec<Step> {
        let mut steps = Vec::new();
        world.steps(self, &mut steps);
        steps
    }

    /// The world after a step. Relays keep their places, as they do not in what is explored.
    #[must_use]
    pub fn after(&self, world: &World, step: Step) -> World {
        let mut next = *world;
        next.change(self, step);
        next
    }

    /// What this relay would mark now, by the places of the messages.
    #[must_use]
    pub fn marks(&self, world: &World, relay: usize) -> Vec<(usize, Mark)> {
        world.marks(self, relay).into_iter().map(|(id, mark, _)| (id, mark)).collect()
    }

    /// Whether a claim would get something, if anybody made one.
    #[must_use]
    pub fn has_claimable(&self, world: &World) -> bool {
        world.relays[..self.n_relays].iter().any(|&relay| !world.claims(self, relay).is_empty())
    }
}

impl World {
    /// The places of the messages that this relay has yet to have checked for their age.
    #[must_use]
    pub fn too_old_at_claim(&self, relay: usize) -> Vec<usize> {
        let progress = self.relays[relay].progress.into_iter().enumerate();
        progress.filter(|(_, it)| *it == Progress::TooOld).map(|(id, _)| id).collect()
    }

    /// What can be seen of the message at that place.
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
