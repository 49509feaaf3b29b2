//! The names of the benchmark's parts.

use clap::ValueEnum;

/// The parts run in this order, which is also that of the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Part {
    /// The relay function under Lambda's conditions, at three memory sizes.
    Lambda,
    /// The traffic that the purge function keeps up with, under the same conditions.
    LambdaPurge,
    /// Live traffic before, during and after an open snapshot, for the relay and its peers.
    #[value(alias = "day")]
    Live,
    /// How fast each of them clears a backlog.
    CatchUp,
    /// The database's CPU under live traffic, and for a woken run.
    Load,
    /// Millions of messages under one open snapshot.
    Pinned,
    /// What `outbox.enqueue` adds to a transaction.
    Enqueue,
    /// What commit order costs producers.
    CommitOrder,
    /// Disk and WAL per message, by payload size.
    Storage,
}

impl Part {
    /// The parts with a table in the manual, because they help a user to choose or to size.
    pub(crate) const PUBLISHED: &[Self] = &[
        Self::Lambda,
        Self::LambdaPurge,
        Self::Live,
        Self::CatchUp,
        Self::Load,
        Self::Pinned,
        Self::Enqueue,
        Self::CommitOrder,
        Self::Storage,
    ];

    pub(crate) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}
