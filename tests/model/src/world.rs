//! The model's state: the table's rows, the relays' claims and the remaining faults.
//!
//! It uses arrays of small values, because millions of states are copied and compared.

use outbox::{FailureClass, Scope};

use crate::promise::Promises;
use crate::scenario::{Faults, Outbox};

pub(crate) const MAX_MESSAGES: usize = 3;
/// Also the limit of concurrent claims.
pub(crate) const MAX_RELAYS: usize = 3;

/// The state of the whole system at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct World {
    /// In order of their ids.
    pub(crate) rows: [Row; MAX_MESSAGES],
    pub(crate) relays: [Relay; MAX_RELAYS],
    /// The faults that may still happen.
    pub(crate) faults: Faults,
    /// One more than the highest id ever claimed. Only `Mutation::CursorPersisted` uses it.
    pub(crate) cursor: u8,
    /// The promises broken so far.
    pub(crate) broken: Promises,
}

/// A message's state in the table and at the broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent of each other")]
pub(crate) struct Row {
    pub(crate) transaction: Transaction,
    pub(crate) attempts: i8,
    /// The owner of the row's claim token.
    pub(crate) holder: Option<Holder>,
    pub(crate) lease: Lease,
    /// Whether it is waiting for a retry.
    pub(crate) waits: bool,
    /// Whether it has passed its `max_age`.
    pub(crate) is_too_old: bool,
    pub(crate) end: Option<End>,
    /// Whether the broker has accepted it at least once.
    pub(crate) is_accepted: bool,
    /// Whether an abandoned request is still in flight. A flag is enough, because only the first
    /// one to arrive changes the state.
    pub(crate) is_late: bool,
    /// The attempts that rightly count against it: its own failures, and claims that ended without
    /// an outcome.
    pub(crate) n_faults: u8,
    /// Whether the guarantees allow a duplicate by now.
    pub(crate) may_repeat: bool,
    pub(crate) was_claimed: bool,
    /// A bit mask of the rows that must be accepted first: the earlier rows of its group that were
    /// committed and unsent at its first claim.
    pub(crate) ahead: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Transaction {
    #[default]
    Open,
    Committed,
    RolledBack,
}

/// A claim's token, identified by its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Holder {
    Relay(u8),
    /// A killed relay. The number identifies the crash.
    Gone(u8),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Lease {
    /// No lease, or an expired one that no relay depends on.
    #[default]
    None,
    Running,
    RanOut,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum End {
    Dispatched,
    Dead { holds_group: bool },
}

/// A relay with one claim. A run with two concurrent claims is modelled as two relays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Relay {
    /// Its progress with each row.
    pub(crate) progress: [Progress; MAX_MESSAGES],
    /// It has stopped sending, as it does shortly before its deadline.
    pub(crate) ends: bool,
    /// Its settings lack the destination that [`Outbox::missing`] names.
    pub(crate) lacks_destination: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Progress {
    /// The message is not in the claim, or is marked dispatched.
    #[default]
    None,
    /// It was too old at its claim, and the database has yet to check it.
    TooOld,
    Waiting,
    Sent,
    Accepted,
    Failed(Answer),
    /// Its failure is marked. Later messages of its group stay unsent.
    Stopped,
}

/// The ways in which a message can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Answer {
    /// The broker rejects this message permanently.
    Poison,
    /// The broker rejected this entry with a transient error.
    EntryFailed,
    /// The broker rejected the whole request, because of an outage or throttling.
    RequestFailed,
    /// There was no response. The broker may have accepted the message.
    TimedOut,
}

impl Answer {
    pub(crate) fn classified(self) -> (FailureClass, Scope) {
        match self {
            Self::Poison => (FailureClass::Permanent, Scope::Entry),
            Self::EntryFailed => (FailureClass::Transient, Scope::Entry),
            Self::RequestFailed => (FailureClass::Throttled, Scope::Request),
            Self::TimedOut => (FailureClass::Unknown, Scope::Request),
        }
    }
}

impl World {
    pub(crate) fn new(outbox: &Outbox) -> Self {
        let mut rows = [Row::default(); MAX_MESSAGES];
        if outbox.is_committed {
            rows[..outbox.messages.len()]
                .iter_mut()
                .for_each(|row| row.transaction = Transaction::Committed);
        }
        let mut relays = [Relay::default(); MAX_RELAYS];
        relays[0].lacks_destination = outbox.missing.is_some();
        Self { rows, relays, faults: outbox.faults, cursor: 0, broken: Promises::default() }
    }

    /// Whether this relay's lease is still valid.
    pub(crate) fn has_lease(&self, relay: usize) -> bool {
        let holder = Holder::relay(relay);
        self.rows.iter().any(|row| row.holder == Some(holder) && row.lease == Lease::Running)
    }

    /// Lets later messages of the group go out, because this one was accepted or given up.
    pub(crate) fn unblock_group(&mut self, row: usize) {
        self.rows.iter_mut().for_each(|other| other.ahead &= !(1 << row));
    }
}

impl Holder {
    pub(crate) fn relay(relay: usize) -> Self {
        Self::Relay(u8::try_from(relay).expect("there are three at most"))
    }
}

impl Row {
    /// Whether the row blocks the rest of its group, which `claim_groups.sql` calls unfinished.
    pub(crate) fn is_unfinished(&self) -> bool {
        self.transaction == Transaction::Committed
            && matches!(self.end, None | Some(End::Dead { holds_group: true }))
    }

    pub(crate) fn is_claimable(&self) -> bool {
        self.transaction == Transaction::Committed
            && self.end.is_none()
            && !self.waits
            && self.lease != Lease::Running
    }

    pub(crate) fn is_out_of_attempts(&self, outbox: &Outbox) -> bool {
        u32::from(self.n_faults) >= outbox.max_attempts
    }

    /// Whether no step can change its status any more.
    pub(crate) fn is_final(&self) -> bool {
        self.end == Some(End::Dispatched) || self.transaction == Transaction::RolledBack
    }

    pub(crate) fn is_dead(&self) -> bool {
        matches!(self.end, Some(End::Dead { .. }))
    }
}

impl Relay {
    pub(crate) fn is_idle(self) -> bool {
        self.progress == [Progress::None; MAX_MESSAGES]
    }

    /// The same relay without its claim.
    pub(crate) fn emptied(self) -> Self {
        Self { lacks_destination: self.lacks_destination, ..Self::default() }
    }
}
