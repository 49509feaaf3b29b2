//! Plants defects in the protocol, to show that the model can find bugs. Each defect must break
//! exactly the expected promises.
//!
//! A *promise* is a delivery guarantee that the model checks, such as order within a group.

use std::collections::BTreeSet;

use outbox_model::{Faults, Mutation, Outbox};
use stateright::{Checker, Expectation, Model};

use crate::{A, ALONE, POISON};

/// A defect, its description, a scenario that shows it, and the promises it breaks.
type Defect = (Mutation, &'static str, Outbox, &'static [&'static str]);

const ORDER: &str = "order within a group";
const AFTER_ACCEPTED: &str = "dispatched only after accepted";
const AT_LEAST_ONCE: &str = "at least once in the end";
const DUPLICATES: &str = "duplicates only in documented cases";
const OUTAGE: &str = "an outage kills nothing";
const DEAD: &str = "a dead message is kept until redriven";
const LOST_LEASE: &str = "a lost lease changes nothing";
const COMMITTED: &str = "only what is committed is published";
const EXPIRED: &str = "an expired message is not sent";

const BASE: Outbox = Outbox::of(&[A, A]);
const REFUSED: Outbox = Outbox { faults: Faults { refusals: 1, ..Faults::NONE }, ..BASE };
const REFUSED_TWICE: Outbox = Outbox { faults: Faults { refusals: 2, ..Faults::NONE }, ..BASE };
const ENDING: Outbox = Outbox { faults: Faults { refusals: 1, ends: 1, ..Faults::NONE }, ..BASE };
const CRASHED: Outbox = Outbox { faults: Faults { crashes: 1, ..Faults::NONE }, ..BASE };
const UNANSWERED: Outbox = Outbox { faults: Faults { lost_answers: 1, ..Faults::NONE }, ..BASE };
const STALLED: Outbox = Outbox { faults: Faults { stalls: 1, ..Faults::NONE }, ..BASE };
const OUT_OF_ATTEMPTS: Outbox =
    Outbox { faults: Faults { stalls: 1, refusals: 1, ..Faults::NONE }, ..BASE };
const AGING: Outbox = Outbox { faults: Faults { agings: 1, ..Faults::NONE }, ..BASE };
const POISONED: Outbox = Outbox::of(&[POISON, A]);
const HELD: Outbox = Outbox { holds_group: true, ..POISONED };
const MISSING_DESTINATION: Outbox = Outbox { missing: Some(1), ..BASE };
const UNGROUPED: Outbox = Outbox::of(&[ALONE, ALONE]);

const DEFECTS: [Defect; 14] = [
    (
        Mutation::NoToken,
        "no token: a mark matches on the id alone",
        OUT_OF_ATTEMPTS,
        &[LOST_LEASE, DUPLICATES, DEAD],
    ),
    (
        Mutation::MarkBeforePublish,
        "the mark is written before the request is made",
        CRASHED,
        &[AFTER_ACCEPTED, AT_LEAST_ONCE, ORDER],
    ),
    (
        Mutation::CursorPersisted,
        "claims start after the highest id ever claimed",
        UNGROUPED,
        &[AT_LEAST_ONCE],
    ),
    (Mutation::ClaimWithGap, "a claim skips a group's waiting head", REFUSED, &[ORDER]),
    (Mutation::SendPastFailure, "a group continues after a failure", REFUSED, &[ORDER]),
    (Mutation::HoldIsIgnored, "a claim ignores that a group is held", HELD, &[ORDER]),
    (Mutation::SendWithoutLease, "the lease is not checked before sending", STALLED, &[DUPLICATES]),
    (Mutation::OutageCounts, "a failed request counts as an attempt", REFUSED_TWICE, &[OUTAGE]),
    (Mutation::ReleaseCounts, "a release uses up an attempt", ENDING, &[OUTAGE]),
    (
        Mutation::TimeoutIsDispatched,
        "a request that timed out is marked dispatched",
        UNANSWERED,
        &[AFTER_ACCEPTED, AT_LEAST_ONCE, ORDER],
    ),
    (Mutation::DeadIsClaimed, "a claim takes dead messages", POISONED, &[DEAD]),
    (
        Mutation::UnknownIsClaimed,
        "a relay claims a message for an unknown destination, and marks it dead",
        MISSING_DESTINATION,
        &[OUTAGE],
    ),
    (Mutation::AgeOnlyAtClaim, "a message that expires in the queue is sent", AGING, &[EXPIRED]),
    (Mutation::EnqueueApart, "the row is enqueued in a transaction of its own", BASE, &[COMMITTED]),
];

/// The promises that are broken in any reachable state.
fn broken(outbox: &Outbox) -> BTreeSet<&'static str> {
    let checker = outbox.checker().spawn_dfs().join();
    let found: BTreeSet<&str> = checker.discoveries().into_keys().collect();
    promises().into_iter().filter(|name| found.contains(name)).collect()
}

fn promises() -> BTreeSet<&'static str> {
    let properties = BASE.properties().into_iter();
    let promises = properties.filter(|it| matches!(it.expectation, Expectation::Always));
    promises.map(|promise| promise.name).collect()
}

#[test]
fn each_planted_defect_breaks_exactly_the_expected_promises() {
    for (mutation, description, outbox, breaks) in DEFECTS {
        assert!(broken(&outbox).is_empty(), "{description}: fails even without the defect");
        assert_eq!(
            broken(&outbox.with(mutation)),
            BTreeSet::from_iter(breaks.to_vec()),
            "{description}"
        );
    }
}

#[test]
fn every_promise_is_broken_by_a_defect() {
    let broken: BTreeSet<&str> = DEFECTS.iter().flat_map(|defect| defect.3).copied().collect();
    assert_eq!(broken, promises());
}
