//! States that an exploration must reach. Otherwise the promises could hold only because nothing
//! interesting happened.

use stateright::Property;

use crate::scenario::Outbox;
use crate::world::{End, Holder, Progress, Row, Transaction, World};

impl Outbox {
    /// The coverage properties that are reachable in this scenario.
    pub(crate) fn coverage(&self) -> Vec<Property<Self>> {
        let faults = self.faults;
        let is_repeated = faults.crashes + faults.stalls + faults.lost_answers > 0;
        let can_die = u32::from(faults.refusals) >= self.max_attempts || faults.agings > 0;
        let has_poison = self.messages.iter().any(|message| message.is_poison);
        let has_group = self.ids().any(|id| self.before(id).next().is_some());
        let properties: [(bool, Property<Self>); 8] = [
            (!has_poison, Property::sometimes("all is dispatched", World::is_all_dispatched)),
            (!self.is_committed, Property::sometimes("rolled back", World::is_one_rolled_back)),
            (is_repeated, Property::sometimes("duplicate in flight", World::is_resending)),
            (faults.stalls > 0, Property::sometimes("a mark is late", World::is_mark_late)),
            (can_die || has_poison, Property::sometimes("dead", World::is_one_dead)),
            (
                (can_die || has_poison) && faults.redrives > 0,
                Property::sometimes("redriven", World::is_one_redriven),
            ),
            (faults.ends > 0, Property::sometimes("released", World::is_one_released)),
            (
                has_group && !self.is_committed,
                Property::sometimes("a lower id comes late", World::is_lower_id_late),
            ),
        ];
        properties
            .into_iter()
            .filter_map(|(is_possible, property)| is_possible.then_some(property))
            .collect()
    }
}

// Stateright passes the outbox to every predicate, so some ignore it.
impl World {
    fn is_all_dispatched(outbox: &Outbox, world: &Self) -> bool {
        outbox.ids().all(|id| world.rows[id].end == Some(End::Dispatched))
    }

    fn is_one_rolled_back(_: &Outbox, world: &Self) -> bool {
        world.rows.iter().any(|row| row.transaction == Transaction::RolledBack)
    }

    fn is_resending(outbox: &Outbox, world: &Self) -> bool {
        let is_sent = |id: usize| world.relays.iter().any(|r| r.progress[id] == Progress::Sent);
        outbox.ids().any(|id| world.rows[id].is_accepted && is_sent(id))
    }

    /// A relay is about to mark a message that another relay has claimed since.
    fn is_mark_late(outbox: &Outbox, world: &Self) -> bool {
        world.relays.iter().enumerate().any(|(relay, work)| {
            outbox.ids().any(|id| {
                let is_known =
                    matches!(work.progress[id], Progress::Accepted | Progress::Failed(_));
                let holder = world.rows[id].holder;
                is_known && holder.is_some() && holder != Some(Holder::relay(relay))
            })
        })
    }

    fn is_one_dead(_: &Outbox, world: &Self) -> bool {
        world.rows.iter().any(Row::is_dead)
    }

    fn is_one_redriven(outbox: &Outbox, world: &Self) -> bool {
        let is_pending = |row: &Row| row.transaction == Transaction::Committed && row.end.is_none();
        world.faults.redrives < outbox.faults.redrives && world.rows.iter().any(is_pending)
    }

    fn is_one_released(_: &Outbox, world: &Self) -> bool {
        world.rows.iter().any(|row| row.was_claimed && row.attempts == 0 && row.end.is_none())
    }

    /// A committed message is still unsent, although a higher id of its group was accepted.
    fn is_lower_id_late(outbox: &Outbox, world: &Self) -> bool {
        outbox.ids().filter(|&id| world.rows[id].is_accepted).any(|id| {
            let is_behind = |other: usize| {
                let row = &world.rows[other];
                row.transaction == Transaction::Committed && row.end.is_none() && !row.is_accepted
            };
            outbox.before(id).any(is_behind)
        })
    }
}
