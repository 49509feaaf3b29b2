//! Shrinks the state space by merging equivalent states. They differ only in the order of the
//! relays, or in fields that no step will read again.

use crate::scenario::{Faults, Outbox};
use crate::world::{Holder, Lease, MAX_RELAYS, Progress, Relay, Row, World};

impl World {
    pub(crate) fn normalise(&mut self, outbox: &Outbox) {
        for relay in &mut self.relays {
            let is_done =
                |progress: &Progress| matches!(progress, Progress::None | Progress::Stopped);
            if relay.progress.iter().all(is_done) {
                *relay = relay.emptied();
            }
        }
        for id in outbox.ids() {
            self.normalise_row(outbox, id);
        }
        self.sort_relays();
        // Once all work is done, the remaining faults don't matter.
        let mut rows = self.rows[outbox.ids()].iter();
        if self.relays.into_iter().all(Relay::is_idle) && rows.all(Row::is_final) {
            self.faults = Faults::default();
        }
    }

    fn normalise_row(&mut self, outbox: &Outbox, id: usize) {
        let has_claimed =
            |relay: &Relay| !matches!(relay.progress[id], Progress::None | Progress::Stopped);
        let is_claimed = self.relays.iter().any(has_claimed);
        let row = &mut self.rows[id];
        let matters = match row.holder {
            Some(Holder::Relay(relay)) => has_claimed(&self.relays[usize::from(relay)]),
            Some(Holder::Gone(_)) | None => row.lease == Lease::Running,
        };
        if !matters || row.end.is_some() {
            (row.holder, row.lease) = (None, Lease::None);
        }
        if row.end.is_some() {
            (row.attempts, row.n_faults, row.is_too_old) = (0, 0, row.holds_too_long());
        }
        // All counts from `max_attempts` on are equivalent.
        row.n_faults = row.n_faults.min(u8::try_from(outbox.max_attempts).unwrap_or(u8::MAX));
        if row.is_accepted {
            (row.is_late, row.was_claimed, row.ahead) = (false, false, 0);
        }
        if row.end.is_some() && !is_claimed {
            row.may_repeat = false;
        }
    }

    /// Sorts the relays by their progress, and then by the rows that they hold.
    fn sort_relays(&mut self) {
        let mut order: [usize; MAX_RELAYS] = std::array::from_fn(|relay| relay);
        let held = |relay: usize| {
            let holder = Some(Holder::relay(relay));
            self.rows
                .iter()
                .enumerate()
                .fold(0u8, |mask, (id, row)| mask | u8::from(row.holder == holder) << id)
        };
        order.sort_by_key(|&relay| (std::cmp::Reverse(self.relays[relay]), held(relay)));
        let place = |relay: u8| order.iter().position(|&old| old == usize::from(relay));
        for row in &mut self.rows {
            if let Some(Holder::Relay(relay)) = row.holder {
                row.holder = place(relay).map(Holder::relay);
            }
        }
        self.relays = order.map(|old| self.relays[old]);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::scenario::Message;
    use crate::step::Step;

    /// The normalised successors of a state, except those equivalent to the state itself.
    fn next(outbox: &Outbox, world: World) -> HashSet<World> {
        let mut steps = Vec::new();
        world.steps(outbox, &mut steps);
        let after = steps.into_iter().map(|step| changed(outbox, world, step));
        let after = after.map(|world| normalised(outbox, world));
        after.filter(|after| *after != normalised(outbox, world)).collect()
    }

    fn changed(outbox: &Outbox, mut world: World, step: Step) -> World {
        world.change(outbox, step);
        world
    }

    fn normalised(outbox: &Outbox, mut world: World) -> World {
        world.normalise(outbox);
        world
    }

    /// Also checks that normalising reduces the number of states.
    #[test]
    fn normalising_a_state_does_not_change_its_successors() {
        const GROUP: Message = Message::of_group(1);
        const POISON: Message = GROUP.poisonous();
        let each = Faults { redrives: 0, ..Faults::EACH_ONCE };
        let once = Faults { crashes: 1, stalls: 1, refusals: 1, redrives: 1, ..Faults::NONE };
        let outboxes = [
            Outbox { faults: each, ..Outbox::of(&[GROUP]) },
            Outbox { faults: once, is_committed: true, ..Outbox::of(&[POISON, GROUP]) },
            Outbox { faults: once, is_committed: true, ..Outbox::of(&[GROUP, GROUP]) },
        ];
        for outbox in outboxes {
            let mut seen = HashSet::from([World::new(&outbox)]);
            let mut open = Vec::from_iter(seen.clone());
            while let Some(world) = open.pop() {
                let same = normalised(&outbox, world);
                assert_eq!(next(&outbox, world), next(&outbox, same), "{world:?} and {same:?}");
                let mut steps = Vec::new();
                world.steps(&outbox, &mut steps);
                let after = steps.into_iter().map(|step| changed(&outbox, world, step));
                open.extend(after.filter(|after| seen.insert(*after)));
            }
            let merged: HashSet<_> = seen.iter().map(|world| normalised(&outbox, *world)).collect();
            assert!(merged.len() > 1_000, "{}", merged.len());
            assert!(seen.len() > merged.len() * 5 / 4, "{} of {}", merged.len(), seen.len());
        }
    }
}
