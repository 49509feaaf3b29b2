//! Connects the model to Stateright: the initial state, the transitions and the properties.

use stateright::{Model, Property};

use crate::promise::Promise;
use crate::scenario::Outbox;
use crate::step::Step;
use crate::world::World;

impl Model for Outbox {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(self)]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        world.steps(self, steps);
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = *world;
        next.change(self, step);
        next.normalise(self);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let keeps = |name, condition| Property::<Self>::always(name, condition);
        let mut properties = vec![
            keeps("only what is committed is published", |_, world| {
                !world.broken.has(Promise::OnlyCommittedIsPublished)
            }),
            keeps("dispatched only after accepted", |_, world| {
                !world.broken.has(Promise::DispatchedAfterAccepted)
            }),
            keeps("order within a group", |_, world| !world.broken.has(Promise::OrderWithinGroup)),
            keeps("an outage kills nothing", |_, world| {
                !world.broken.has(Promise::OutageKillsNothing)
            }),
            keeps("a dead message is kept until redriven", |_, world| {
                !world.broken.has(Promise::DeadIsKept)
            }),
            keeps("a lost lease changes nothing", |_, world| {
                !world.broken.has(Promise::LostLeaseChangesNothing)
            }),
            keeps("duplicates only in documented cases", |_, world| {
                !world.broken.has(Promise::OnlyDocumentedDuplicates)
            }),
            keeps("an expired message is not sent", |_, world| {
                !world.broken.has(Promise::ExpiredIsNotSent)
            }),
            keeps("at least once in the end", |outbox, world| {
                world.is_settled(outbox) || world.can_progress(outbox)
            }),
        ];
        properties.extend(self.coverage());
        properties
    }
}
