//! The names of the benchmark's parts, and the pages that have their tables.

use clap::ValueEnum;

/// The parts run in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Part {
    /// The database's work and the requests for each message of a backlog.
    Counts,
    /// Disk and WAL per message, by payload size.
    Storage,
    /// The database's CPU under live traffic, for the relay and its peers, and for a woken run.
    Load,
    /// What `outbox.enqueue` adds to a transaction.
    Enqueue,
    /// Live traffic before, during and after an open snapshot.
    #[value(alias = "day")]
    Live,
    /// The relay function under Lambda's conditions, at three memory sizes.
    Lambda,
    /// The traffic that the purge function keeps up with, under the same conditions.
    LambdaPurge,
    /// How fast the relay and its peers clear a backlog.
    CatchUp,
    /// Millions of messages under one open snapshot.
    Pinned,
    /// What commit order costs producers.
    CommitOrder,
}

impl Part {
    /// The page of the part's table, and that of its details if it has some.
    pub(crate) fn pages(self) -> &'static [Page] {
        match self {
            Self::Storage | Self::Enqueue | Self::Live | Self::LambdaPurge => &[Page::Manual],
            Self::Load => &[Page::Manual, Page::Peers],
            Self::Lambda => &[Page::Manual, Page::Maintainers],
            Self::CatchUp => &[Page::Peers],
            Self::Counts | Self::Pinned | Self::CommitOrder => &[Page::Maintainers],
        }
    }

    pub(crate) fn name(self) -> String {
        self.to_possible_value().map_or_default(|value| value.get_name().to_owned())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Page {
    /// What helps a user to choose or to size.
    Manual,
    Maintainers,
    Peers,
}

impl Page {
    /// From the checkout's root.
    pub(crate) fn path(self) -> &'static str {
        match self {
            Self::Manual => "docs/reference/performance.md",
            Self::Maintainers => "benches/README.md",
            Self::Peers => "benches/peers/README.md",
        }
    }
}
