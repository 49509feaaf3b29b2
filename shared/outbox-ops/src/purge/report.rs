//! What a purge did, however it ended.

use std::time::Duration;

use outbox_runtime::advice::Failure;
use outbox_store::{Error, TimeLimits};
use serde::Serialize;

use crate::meaning::PURGE_SETTINGS;

/// What a purge did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PurgeReport {
    /// Messages deleted. It misses those of a statement whose response was lost.
    pub purged: u64,
    /// Messages written to the archive. This exceeds `purged` if some changed meanwhile, or the
    /// purge ended before deleting them.
    pub archived: u64,
    /// Objects written to the archive.
    pub objects: u64,
    /// Whether nothing past its retention was left.
    pub drained: bool,
    /// How long it took, in milliseconds.
    pub duration_ms: u64,
}

/// What ended a purge.
#[derive(Debug, thiserror::Error)]
pub enum PurgeFailure {
    /// The database was unreachable, refused a statement, or kept failing for too long.
    #[error(transparent)]
    Store(#[from] Error),
    /// An upload to the archive failed, so none of that object's messages was deleted.
    #[error(transparent)]
    Archive(#[from] outbox_archive::Error),
    /// Its settings could lose messages, so it deleted nothing.
    #[error(transparent)]
    Refused(#[from] PurgeRefusal),
}

/// Why a purge's settings don't suit an outbox.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct PurgeRefusal {
    /// What is wrong, and what to set.
    pub(super) message: String,
    /// The retention that it would have used, if that is known.
    pub(super) retention: Option<Duration>,
}

impl PurgeFailure {
    /// The failure as a program reports it. `explain` words those of the database.
    pub fn to_failure(&self, explain: impl Fn(&Error) -> Failure) -> Failure {
        match self {
            Self::Store(error) => explain(error),
            _ => Failure::new(self.code(), self.to_string()),
        }
    }

    pub(super) fn code(&self) -> &str {
        match self {
            Self::Store(error) => error.code(),
            Self::Archive(error) => error.code(),
            Self::Refused(_) => PURGE_SETTINGS,
        }
    }

    /// Whether the work was only abandoned, because the run's time was up.
    pub(super) fn is_cut_off_by(&self, limits: TimeLimits) -> bool {
        let is_timeout = match self {
            Self::Store(error) => matches!(error, Error::Timeout(_)),
            Self::Archive(error) => error.is_timeout(),
            Self::Refused(_) => false,
        };
        is_timeout && limits.time_left().is_zero()
    }
}

impl PurgeReport {
    /// What a failed purge adds to its failure: `purged 4000 messages before that`.
    pub fn before_failure(&self) -> String {
        let plural = if self.purged == 1 { "" } else { "s" };
        match self.purged {
            0 => "nothing was purged".to_owned(),
            n_purged => format!("purged {n_purged} message{plural} before that"),
        }
    }
}

pub(super) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
