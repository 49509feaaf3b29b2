//! How much a run may claim. A message must wait only for its own group, or for requests and
//! memory that are really in use. So the rule is that **nobody takes more than they leave free**.
//!
//! The run's queues share one room, which is counted both in messages and in bytes.
//!
//! - A claim takes at most half of the free room, but at least one message.
//! - A destination may *claim ahead*, which means behind a group's first message, while it holds
//!   no more than is free. The more of its groups are busy, the less each of them gets.
//! - If it holds more, it claims only messages that can be sent at once. It stops when those alone
//!   exceed the free room. So messages that wait behind their group never shut another group out.
//!
//! A message leaves the room when its request ends, without waiting for the rest of its claim.

use std::iter::Sum;
use std::ops::{Add, Sub};

use outbox::{Entry, RunPolicy};

/// The room's size in batches. A single destination can fill about half of it.
const N_BATCHES: u64 = 16;

/// The room's size in multiples of [`RunPolicy::claim_bytes`].
const N_CLAIM_BYTES: u64 = 2;

/// A group that claims ahead may take this many requests, however many groups are busy. Each claim
/// costs it a mark and a claim in which it sends nothing.
const MIN_REQUESTS_AHEAD: usize = 10;

/// A number of messages, and the bytes that they take in memory.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Amount {
    n_messages: u64,
    n_bytes: u64,
}

/// The room at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    free: Amount,
    batch_size: u32,
    claim_bytes: u64,
}

impl Room {
    pub(crate) fn new(policy: &RunPolicy) -> Self {
        let (batch_size, claim_bytes) = (policy.batch_size, policy.claim_bytes.max(1));
        let free = Amount {
            n_messages: u64::from(batch_size.max(1)) * N_BATCHES,
            n_bytes: claim_bytes.saturating_mul(N_CLAIM_BYTES),
        };
        Self { free, batch_size, claim_bytes }
    }

    /// The room that is left after a destination's queue.
    pub(crate) fn minus_queue(self, held: impl Iterator<Item = Amount>) -> Self {
        Self { free: self.free - self.count(held), ..self }
    }

    pub(crate) fn is_full(self) -> bool {
        self.free.n_messages == 0 || self.free.n_bytes == 0
    }

    /// How many messages the next claim may take: half of the free room.
    pub(crate) fn messages_for_claim(self) -> u32 {
        u32::try_from(self.free.n_messages.div_ceil(2)).unwrap_or(u32::MAX)
    }

    /// How many bytes the next claim may take: half of the free room.
    pub(crate) fn bytes_for_claim(self) -> u64 {
        self.free.n_bytes.div_ceil(2)
    }

    /// Whether a destination may claim more. `held` and `sendable` have an amount for each of its
    /// queued batches.
    pub(crate) fn admits(
        self,
        held: impl Iterator<Item = Amount>,
        sendable: impl Iterator<Item = Amount>,
    ) -> bool {
        self.admits_ahead(held) || self.count(sendable).fits_in(self.free)
    }

    fn admits_ahead(self, held: impl Iterator<Item = Amount>) -> bool {
        self.count(held).fits_in(self.free)
    }

    /// The most messages to claim of one of that destination's `n_groups` busy groups, if a request
    /// carries `n_per_request` messages of a group.
    pub(crate) fn group_depth(
        self,
        held: impl Iterator<Item = Amount>,
        n_groups: usize,
        n_per_request: usize,
    ) -> u32 {
        if !self.admits_ahead(held) {
            return 1;
        }
        let quota = (self.batch_size as usize).div_ceil(n_groups.max(1));
        u32::try_from(quota.max(MIN_REQUESTS_AHEAD * n_per_request)).unwrap_or(u32::MAX)
    }

    /// Adds up a queue's batches. A claim takes its first message whatever its size.
    /// Such a batch counts only as one full claim, so that one huge message can't stop all others.
    fn count(self, batches: impl Iterator<Item = Amount>) -> Amount {
        let capped =
            |amount: Amount| Amount { n_bytes: amount.n_bytes.min(self.claim_bytes), ..amount };
        batches.map(capped).sum()
    }
}

impl Amount {
    pub(crate) fn from_entry(entry: &Entry) -> Self {
        let large_body = entry.to_store.as_ref().map_or(0, |stored| stored.body.len());
        let wrapped_payload =
            if entry.envelope.is_some() { entry.message.payload.len() } else { 0 };
        let n_bytes = size_of::<Entry>() + entry.bytes + large_body + wrapped_payload;
        Self { n_messages: 1, n_bytes: n_bytes as u64 }
    }

    pub(crate) fn from_entries<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> Self {
        entries.into_iter().map(Self::from_entry).sum()
    }

    fn fits_in(self, other: Self) -> bool {
        self.n_messages <= other.n_messages && self.n_bytes <= other.n_bytes
    }
}

impl Add for Amount {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            n_messages: self.n_messages + other.n_messages,
            n_bytes: self.n_bytes + other.n_bytes,
        }
    }
}

/// Stops at zero.
impl Sub for Amount {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            n_messages: self.n_messages.saturating_sub(other.n_messages),
            n_bytes: self.n_bytes.saturating_sub(other.n_bytes),
        }
    }
}

impl Sum for Amount {
    fn sum<I: Iterator<Item = Self>>(amounts: I) -> Self {
        amounts.fold(Self::default(), Add::add)
    }
}
