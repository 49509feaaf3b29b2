//! The released error.

use outbox_ops::{Action, VerbError};
use outbox_store::Interrupted;
use thiserror::Error;

/// Why a command was not carried out.
#[derive(Debug, Error)]
pub enum Error {
    /// The command is not one of those there are, or asks for something that makes no sense.
    /// Nothing was done.
    #[error("{0}")]
    Usage(String),
    /// The database was not reached, or refused.
    #[error(transparent)]
    Store(#[from] outbox_store::Error),
    /// The server cancelled the query, because there is too much to read. Nothing was changed.
    #[error(
        "{0}; too many pending messages to search: filter by destination, or drop the status \
         filter"
    )]
    TooMuch(outbox_store::Error),
    /// The database failed or the time ran out halfway. The finished part stays, and the same
    /// command does the rest.
    #[error("{interrupted}; {}", so_far(*action, interrupted))]
    Interrupted {
        /// What was being done.
        action: Action,
        /// How far it got, and why it stopped.
        interrupted: Interrupted,
    },
}

impl Error {
    /// Whether the command may have made messages ready to send before it failed.
    pub fn needs_wake(&self) -> bool {
        matches!(self, Self::Interrupted { .. })
    }

    /// The kind of error, as a label of few values.
    pub fn code(&self) -> &str {
        match self {
            Self::Usage(_) => "usage",
            Self::Store(error) | Self::TooMuch(error) => error.code(),
            Self::Interrupted { interrupted, .. } => interrupted.source.code(),
        }
    }

    pub(crate) fn of(error: VerbError) -> Self {
        match error {
            VerbError::Usage(problem) | VerbError::Unreadable(problem) => Self::Usage(problem),
            VerbError::Store(error) | VerbError::Locked { error, .. } => Self::Store(error),
            VerbError::TooMuch(error) => Self::TooMuch(error),
            VerbError::Interrupted { action, interrupted } => {
                Self::Interrupted { action, interrupted }
            }
        }
    }
}

/// Says what an interrupted operation has done, and how to go on.
pub fn so_far(action: Action, interrupted: &Interrupted) -> String {
    action.so_far(interrupted.operation, interrupted.n_messages)
}
