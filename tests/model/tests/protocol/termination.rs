//! Checks that the state graph has no cycle. Eventual delivery is checked only where a history
//! ends, so a cycle could hide a message that waits for ever.

use std::collections::HashMap;

use outbox_model::{Faults, Outbox, World};
use stateright::Model;

use crate::{A, POISON};

/// Returns the number of states, or fails with a state that is part of a cycle.
fn count_acyclic_states(outbox: &Outbox) -> Result<usize, World> {
    // False while a state is on the current path, and true once all its successors are visited.
    let mut is_seen: HashMap<World, bool> = HashMap::new();
    let mut path: Vec<(World, Vec<World>)> = Vec::new();
    let mut next = outbox.init_states().pop();
    loop {
        if let Some(world) = next.take() {
            match is_seen.get(&world) {
                Some(true) => {}
                Some(false) => return Err(world),
                None => {
                    let after = outbox.next_states(&world);
                    is_seen.insert(world, false);
                    path.push((world, after));
                }
            }
        }
        let Some((world, after)) = path.last_mut() else { return Ok(is_seen.len()) };
        next = after.pop();
        if next.is_none() {
            is_seen.insert(*world, true);
            path.pop();
        }
    }
}

/// A *history* is a sequence of the model's steps, starting from the initial state.
#[test]
fn each_history_ends() {
    let faults = Faults { redrives: 0, ends: 0, ..Faults::EACH_ONCE };
    let refused = Faults { refusals: 2, redrives: 1, ends: 1, ..Faults::NONE };
    let outboxes = [
        Outbox { faults, is_committed: true, ..Outbox::of(&[A, A]) },
        Outbox { faults: Faults { agings: 1, ..refused }, ..Outbox::of(&[A, A]) },
        Outbox { faults: refused, ..Outbox::of(&[POISON, A]) },
    ];
    for outbox in outboxes {
        let n_states = count_acyclic_states(&outbox).unwrap_or_else(|world| panic!("{world:?}"));
        assert!(n_states > 2_000, "{n_states}");
    }
}
