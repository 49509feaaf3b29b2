//! Model-checks claims and marks in small scenarios, with faults such as crashes and timeouts.
//!
//! A *promise* is a delivery guarantee that must hold in every state, such as order within a
//! group. `src/model.rs` lists them. Each scenario must also reach the states in
//! `src/coverage.rs`, so that it can't pass because nothing happens.

use outbox_model::{Faults, Outbox};
use stateright::{Checker, Model};

use crate::{A, ALONE, B, POISON};

// One more fault or message makes about four times as many states.
const FOUR_FAULTS: Faults =
    Faults { crashes: 1, stalls: 1, lost_answers: 1, refusals: 1, ..Faults::NONE };

const ONE_MESSAGE: Outbox = Outbox {
    faults: Faults {
        crashes: 2,
        stalls: 2,
        lost_answers: 2,
        refusals: 2,
        ends: 1,
        lost_marks: 1,
        redrives: 1,
        agings: 0,
    },
    ..Outbox::of(&[A])
};
const TWO_OF_A_GROUP: Outbox = Outbox { faults: Faults::EACH_ONCE, ..Outbox::of(&[A, A]) };
const POISON_FIRST: Outbox = Outbox { faults: Faults::EACH_ONCE, ..Outbox::of(&[POISON, A]) };
const OUT_OF_ATTEMPTS: Outbox = Outbox {
    holds_group: true,
    faults: Faults { crashes: 1, stalls: 1, refusals: 3, ends: 1, redrives: 1, ..Faults::NONE },
    ..Outbox::of(&[A, A])
};
const THREE_RELAYS: Outbox = Outbox {
    n_relays: 3,
    faults: Faults { crashes: 1, stalls: 2, lost_answers: 1, refusals: 1, ..Faults::NONE },
    ..Outbox::of(&[A, A])
};
const THREE_OF_A_GROUP: Outbox =
    Outbox { batch_size: 3, faults: FOUR_FAULTS, ..Outbox::of(&[A, A, A]) };
const TWO_GROUPS: Outbox = Outbox {
    is_committed: true,
    faults: Faults { crashes: 1, stalls: 1, refusals: 1, ..Faults::NONE },
    ..Outbox::of(&[A, B, A])
};
const GROUP_AND_ALONE: Outbox = Outbox {
    faults: Faults { stalls: 1, lost_answers: 1, ..Faults::NONE },
    ..Outbox::of(&[A, ALONE, A])
};
const TWO_ALONE: Outbox = Outbox { faults: FOUR_FAULTS, ..Outbox::of(&[ALONE, ALONE]) };
const OUTAGE: Outbox = Outbox {
    faults: Faults { crashes: 1, refusals: 4, ends: 1, ..Faults::NONE },
    ..Outbox::of(&[ALONE, ALONE])
};

const EXPIRING: Outbox = Outbox {
    holds_group: true,
    is_committed: true,
    faults: Faults { agings: 2, redrives: 1, ..FOUR_FAULTS },
    ..Outbox::of(&[A, A])
};
const ONE_OF_THREE_EXPIRES: Outbox = Outbox {
    batch_size: 3,
    is_committed: true,
    faults: Faults {
        agings: 1,
        stalls: 1,
        lost_answers: 1,
        refusals: 1,
        redrives: 1,
        ..Faults::NONE
    },
    ..Outbox::of(&[A, A, A])
};

const ONE_LACKS_A_DESTINATION: Outbox = Outbox { missing: Some(1), ..TWO_GROUPS };

/// Checks every reachable state. Too few states would mean that the model has stopped exploring.
fn explore(outbox: &Outbox) {
    let checker = outbox.checker().spawn_dfs().join();
    checker.assert_properties();
    assert!(checker.is_done(), "the scenario was not explored to its end");
    let n_states = checker.unique_state_count();
    assert!(n_states > 50_000, "only {n_states} states");
}

#[test]
fn promises_hold_for_one_message_with_repeated_faults() {
    explore(&ONE_MESSAGE);
}

#[test]
fn promises_hold_for_a_group_of_two_with_each_fault_once() {
    explore(&TWO_OF_A_GROUP);
}

#[test]
fn promises_hold_when_a_group_starts_with_a_poison_message() {
    explore(&POISON_FIRST);
}

#[test]
fn promises_hold_when_a_poison_message_blocks_its_group() {
    explore(&Outbox { holds_group: true, ..POISON_FIRST });
}

#[test]
fn promises_hold_when_messages_run_out_of_attempts() {
    explore(&OUT_OF_ATTEMPTS);
}

#[test]
fn promises_hold_with_three_relays() {
    explore(&THREE_RELAYS);
}

#[test]
fn promises_hold_for_a_group_of_three() {
    explore(&THREE_OF_A_GROUP);
}

#[test]
fn promises_hold_for_two_groups() {
    explore(&TWO_GROUPS);
}

#[test]
fn promises_hold_for_a_group_and_an_ungrouped_message() {
    explore(&GROUP_AND_ALONE);
}

#[test]
fn promises_hold_for_two_ungrouped_messages() {
    explore(&TWO_ALONE);
}

#[test]
fn a_long_outage_breaks_no_promise() {
    explore(&OUTAGE);
}

#[test]
fn a_relay_that_lacks_a_destination_breaks_no_promise() {
    explore(&ONE_LACKS_A_DESTINATION);
}

#[test]
fn messages_that_expire_break_no_promise() {
    explore(&EXPIRING);
}

#[test]
fn a_group_goes_on_when_the_message_that_holds_it_passes_its_max_age() {
    let faults = Faults { agings: 1, ..Faults::EACH_ONCE };
    explore(&Outbox { faults, holds_group: true, is_committed: true, ..POISON_FIRST });
}

#[test]
fn a_group_keeps_its_order_around_an_expired_message() {
    explore(&ONE_OF_THREE_EXPIRES);
}
