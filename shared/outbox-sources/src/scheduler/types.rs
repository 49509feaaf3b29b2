//! What a host and the scheduler say to each other.

use std::sync::Arc;
use std::time::Duration;

use outbox_advice::Failure;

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

/// What a process may use.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Visits at once on each server.
    pub n_slots: usize,
    /// Visits of sweeps at once, over all servers. Wakes get as many.
    pub n_visits: usize,
    /// Requests and memory are divided into this many shares. A turn has at least one.
    pub n_shares: usize,
    /// A source whose visit takes this long is slow.
    pub slow_after: Duration,
    /// Whether a slow source's wakes are postponed. Otherwise they would soon occupy every instance of a function.
    pub postpones_slow: bool,
    /// For visits that fail, other than those of a sweep.
    pub retries: WakeRetries,
}

/// When a source is woken again after a failure. The default is never.
#[derive(Clone, Copy, Debug, Default)]
pub struct WakeRetries {
    /// The first pause. Each further one is twice as long.
    pub first: Duration,
    /// The longest pause.
    pub longest: Duration,
    /// Retries in a row.
    pub most: usize,
    /// How early a wake can arrive.
    pub clock_error: Duration,
}

impl Limits {
    /// For work that visits each source once, or until it is done.
    pub fn of_sweep(n_slots: usize) -> Self {
        Self {
            n_slots,
            n_visits: n_slots.max(32),
            n_shares: 1,
            slow_after: Duration::MAX,
            postpones_slow: false,
            retries: WakeRetries::default(),
        }
    }

    /// For a relay that may have `n_requests` in flight.
    pub fn of_relay(n_slots: usize, n_requests: usize, retries: WakeRetries) -> Self {
        Self {
            n_slots,
            n_visits: n_slots.max(128),
            n_shares: n_requests.clamp(1, 16),
            slow_after: Duration::from_secs(4),
            postpones_slow: false,
            retries,
        }
    }
}

impl WakeRetries {
    pub(super) fn pause_after(self, n_failures: u8) -> Option<Duration> {
        let pause = self.first.saturating_mul(2_u32.saturating_pow(n_failures.into()));
        (usize::from(n_failures) < self.most).then(|| pause.min(self.longest))
    }
}

/// Why a source is visited. If there are several causes, the last of these counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum VisitCause {
    /// Every source is visited.
    Sweep,
    /// Its last visit ended with [`VisitOutcome::More`].
    Backlog,
    /// It was woken.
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
    Wake(LaterWake),
    /// Report that a source failed, with or without a visit.
    Failed {
        /// Its name.
        source: Name,
        /// Why it failed.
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
    /// Its name.
    pub source: Name,
    /// Why it is visited.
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
pub struct LaterWake {
    /// Whom it wakes.
    pub source: Name,
    /// When it is due.
    pub after: Duration,
    /// To be passed back.
    pub n_failures: u8,
}

/// What became of a wake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Woken {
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
        /// When to wake the source, unless the host sees to that itself.
        due_in: Option<Duration>,
    },
    /// The source needs another visit at once.
    More,
    /// The host did nothing: it is stopping or out of time, or another relay is waiting for this source.
    Skipped,
    /// The work failed.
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
