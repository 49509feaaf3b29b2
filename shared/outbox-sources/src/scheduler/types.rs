//! The types that a host and the scheduler exchange.

use std::sync::Arc;
use std::time::Duration;

use outbox_runtime::advice::Failure;

/// The time since any fixed moment.
pub type Time = Duration;

/// The name of a source or a server.
pub type Name = Arc<str>;

/// Where a source is. The values only say which sources share something.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// Empty if a secret names the server.
    pub server: Name,
    /// Equal for sources in one database.
    pub database: u64,
    /// Equal for sources that can use the same connection.
    pub login: u64,
}

/// Why a source is visited. If there are several causes, the last of these counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum VisitCause {
    Sweep,
    /// Its last visit ended with [`VisitOutcome::More`].
    Backlog,
    Wake,
}

/// What the host must do.
#[derive(Debug, PartialEq, Eq)]
pub enum HostAction {
    /// Visit a source, and report the end.
    Visit(Visit),
    /// Let that source's visit start its turn.
    Turn(Name, Shares),
    /// Wake a source later.
    Wake(WakeRequest),
    /// Report that a source failed, with or without a visit.
    Failed {
        source: Name,
        failure: Failure,
        /// False if it failed the same way last time.
        is_new: bool,
    },
    /// Close the connections to that server, where no visit is left.
    Disconnect(Name),
}

/// A visit that has its slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Visit {
    pub source: Name,
    pub cause: VisitCause,
}

/// How many of the process's shares a turn has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shares {
    pub(super) n_shares: usize,
    pub(super) of: usize,
}

impl Shares {
    /// The turn's part of something that the whole process may use.
    pub fn part_of(self, whole: usize) -> usize {
        whole.saturating_mul(self.n_shares) / self.of
    }
}

/// A wake that the scheduler wants to get back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WakeRequest {
    pub source: Name,
    pub after: Duration,
    /// How often this wake has come back. The host passes it to `Scheduler::on_wake`.
    pub n_failures: u8,
}

/// What became of a wake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WakeOutcome {
    /// Its source is queued.
    Now,
    /// Another wake takes its place.
    Later,
    /// Its source is not in the list.
    Unknown,
}

/// How a visit ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VisitOutcome {
    /// Nothing more is to be done now.
    Done {
        /// When to wake the source, unless the host arranges that itself.
        due_in: Option<Duration>,
    },
    /// The source needs another visit at once.
    More,
    /// The host did nothing: it is stopping or out of time, or another relay is waiting for this
    /// source.
    Skipped,
    Failed(Failure),
    /// No connection could be opened.
    NotConnected(Failure),
    /// A woken visit didn't wait for a slow connection. Sweeps still try it.
    GaveUpConnecting(Failure),
}

impl VisitOutcome {
    /// Done, with no wake to follow.
    pub const DONE: Self = Self::Done { due_in: None };
}
