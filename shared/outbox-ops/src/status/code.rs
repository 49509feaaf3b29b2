//! The kinds of problem that `status` finds. `doctor` and `show` take some of their causes from
//! them.

use std::fmt;

use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};

/// A problem's code, in the order of problems within one severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Code {
    /// It is first, because every other figure may be wrong.
    RowsHidden,
    BookmarkWrong,
    ReadOnly,
    RightsMissing,
    RelayNotRunning,
    RelayFailed,
    IdsBehind,
    ProducersBlocked,
    TargetRefused,
    BreakerOpen,
    UnknownDestination,
    GroupsHeld,
    DueTooLong,
    ConnectionsNotRenewed,
    TableUnchecked,
    IdsCached,
    ConsumerFailing,
    Dead,
    Retrying,
    WaitingForRun,
    BehindScheduled,
    TooManyDue,
    ErasureUnfinished,
    ReplayUnfinished,
    PurgeFailed,
    OldTransaction,
    OldPreparedTransaction,
    UnusedSlot,
    Expired,
    Paused,
}

impl Code {
    /// Returns `None` for a code that only notes have, or a later release.
    pub(crate) fn parse(code: &str) -> Option<Self> {
        Self::deserialize(StrDeserializer::<Error>::new(code)).ok()
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
