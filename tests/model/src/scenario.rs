//! A scenario to explore: a small outbox, its faults, and optionally a planted defect.

use crate::world::Relay;

/// A small outbox and what may go wrong with it.
#[derive(Clone, Copy, Debug)]
pub struct Outbox {
    /// In order of their ids; three at most.
    pub messages: &'static [Message],
    /// The number of concurrent claims; three at most.
    pub n_relays: usize,
    /// The most messages that a claim takes per group. Ungrouped messages share the same limit.
    pub batch_size: usize,
    /// A failing message is dead after this many attempts.
    pub max_attempts: u32,
    /// `on_dead: hold`.
    pub holds_group: bool,
    /// The group whose destination one of the relays does not have in its settings.
    pub missing: Option<u8>,
    /// Whether all messages start committed. Otherwise they commit in any order, or roll back.
    pub is_committed: bool,
    /// What may go wrong, and how often.
    pub faults: Faults,
    /// A defect in the protocol, which the checker must find.
    pub mutation: Option<Mutation>,
}

/// A message to be enqueued.
#[derive(Clone, Copy, Debug)]
pub struct Message {
    /// Its group, if it has one.
    pub group: Option<u8>,
    /// Whether the broker rejects it permanently.
    pub is_poison: bool,
}

/// How often each fault may happen in one history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Faults {
    /// A relay is killed, loses its database connection, or never gets the result of its claim.
    pub crashes: u8,
    /// A lease expires while its relay is still alive.
    pub stalls: u8,
    /// A request gets no response. The broker accepts it at once, later, or never.
    pub lost_answers: u8,
    /// The broker rejects one entry or the whole request.
    pub refusals: u8,
    /// A run ends while it still has claimed messages.
    pub ends: u8,
    /// A mark is written, but the relay gets no confirmation and writes it again.
    pub lost_marks: u8,
    /// An operator redrives a dead message.
    pub redrives: u8,
    /// A message passes its destination's `max_age`.
    pub agings: u8,
}

/// Defects to plant. Other systems have some of them, and the rest would be easy to introduce here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// A mark matches on the id and ignores the token.
    NoToken,
    /// A message is marked dispatched before it is sent.
    MarkBeforePublish,
    /// Claims start after the highest id that was ever claimed.
    CursorPersisted,
    /// A claim takes a group's due messages even if an earlier one is not due.
    ClaimWithGap,
    /// A relay keeps sending a group after one of its messages has failed.
    SendPastFailure,
    /// The lease is not checked before sending.
    SendWithoutLease,
    /// A failed request counts as an attempt of its messages.
    OutageCounts,
    /// A request that times out counts as accepted.
    TimeoutIsDispatched,
    /// A claim takes dead messages.
    DeadIsClaimed,
    /// A claim ignores that a dead message holds its group.
    HoldIsIgnored,
    /// A released message still uses up an attempt.
    ReleaseCounts,
    /// The row is enqueued in a transaction of its own.
    EnqueueApart,
    /// A relay claims messages for destinations that it does not have, and marks them dead.
    UnknownIsClaimed,
    /// A message's age is checked at its claim, but not before it is sent.
    AgeOnlyAtClaim,
}

impl Message {
    /// A message without a group.
    pub const ALONE: Self = Self { group: None, is_poison: false };

    /// A message in that group.
    #[must_use]
    pub const fn of_group(group: u8) -> Self {
        Self { group: Some(group), is_poison: false }
    }

    /// Turns it into a poison message, which the broker rejects permanently.
    #[must_use]
    pub const fn poisonous(self) -> Self {
        Self { is_poison: true, ..self }
    }
}

impl Faults {
    /// Nothing goes wrong.
    pub const NONE: Self = Self {
        crashes: 0,
        stalls: 0,
        lost_answers: 0,
        refusals: 0,
        ends: 0,
        lost_marks: 0,
        redrives: 0,
        agings: 0,
    };

    /// Each fault may happen once, except that no message passes a `max_age`.
    pub const EACH_ONCE: Self = Self {
        crashes: 1,
        stalls: 1,
        lost_answers: 1,
        refusals: 1,
        ends: 1,
        lost_marks: 1,
        redrives: 1,
        agings: 0,
    };
}

impl Outbox {
    /// The default scenario: two relays, batches of two, two attempts per message and no faults.
    #[must_use]
    pub const fn of(messages: &'static [Message]) -> Self {
        Self {
            messages,
            n_relays: 2,
            batch_size: 2,
            max_attempts: 2,
            holds_group: false,
            missing: None,
            is_committed: false,
            faults: Faults::NONE,
            mutation: None,
        }
    }

    /// Plants a defect in this scenario.
    #[must_use]
    pub fn with(self, mutation: Mutation) -> Self {
        Self { mutation: Some(mutation), ..self }
    }

    pub(crate) fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub(crate) fn ids(&self) -> std::ops::Range<usize> {
        0..self.messages.len()
    }

    /// Whether that relay has the message's destination in its settings.
    pub(crate) fn has_destination(&self, relay: Relay, id: usize) -> bool {
        !relay.lacks_destination || self.messages[id].group != self.missing
    }

    pub(crate) fn in_one_group(&self, id: usize, other: usize) -> bool {
        let group = self.messages[id].group;
        group.is_some() && group == self.messages[other].group
    }

    /// The messages of the same group with lower ids.
    pub(crate) fn before(&self, id: usize) -> impl Iterator<Item = usize> + '_ {
        (0..id).filter(move |&other| self.in_one_group(other, id))
    }
}
