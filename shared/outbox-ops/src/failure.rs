//! How a request fails.
//!
//! A verb returns a [`VerbError`], which still holds the driver's error. `explain.rs` turns that
//! into the [`Failure`] that the command line, the console and the admin function pass on.

use outbox_runtime::advice::Failure;
use uuid::Uuid;

use crate::change::action::Action;
use crate::change::progress::Progress;

/// What stopped a verb.
#[derive(Debug, thiserror::Error)]
pub enum VerbError {
    /// The event is not a request of this release. Nothing was done.
    #[error("{0}")]
    Unreadable(String),
    /// The request makes no sense. Nothing was done.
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
    /// A read or a change timed out, because a table is locked.
    #[error("{lock} ({error}); see docs/operations.md#producers-wait-in-enqueue")]
    Locked {
        /// Which table, and who locks it.
        lock: String,
        /// The server's timeout.
        error: outbox_store::Error,
    },
    /// A redrive or a discard stopped halfway. Its changes stay, and the same request does the
    /// rest.
    #[error("{error}; {}", action.so_far(*operation, *n_messages))]
    Interrupted {
        /// What was being done.
        action: Action,
        /// The operation's id in `outbox.audit`.
        operation: Uuid,
        /// Messages that it had changed before the failed batch.
        n_messages: u64,
        /// Why it stopped. After a timeout or a lost connection, the last batch may have committed.
        error: outbox_store::Error,
    },
}

impl VerbError {
    /// Whether the request may have made messages ready to send before it failed.
    pub fn needs_wake(&self) -> bool {
        matches!(self, Self::Interrupted { .. })
    }
}

impl Action {
    /// Adds what the earlier steps did to a step's failure, unless it reports that already.
    pub fn failed_after(self, earlier: &Progress, failure: Failure) -> Failure {
        if earlier.n_messages == 0 || failure.operation.is_some() {
            return failure;
        }
        self.failed_halfway(earlier.operation, earlier.n_messages, failure)
    }

    pub(crate) fn failed_halfway(
        self,
        operation: Uuid,
        n_messages: u64,
        failure: Failure,
    ) -> Failure {
        Failure { operation: Some(operation), ..failure.and(&self.so_far(operation, n_messages)) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_progress_of_a_failed_redrive_is_added_to_its_error_only_once() {
        let mut progress = Progress::default();
        let failure = Failure::problem("it failed");
        assert_eq!(Action::Redrive.failed_after(&progress, failure.clone()), failure);
        progress.n_messages = 7;
        let reported = Action::Redrive.failed_after(&progress, failure);
        assert_eq!(reported.operation, Some(progress.operation));
        assert_eq!(Action::Redrive.failed_after(&progress, reported.clone()), reported);
    }

    #[test]
    fn a_failure_has_the_documented_json() {
        let written = json!({"code": "usage", "message": "m", "is_transient": false});
        assert_eq!(json!(Failure::usage("m")), written);
        assert_eq!(serde_json::from_value::<Failure>(written).unwrap(), Failure::usage("m"));
    }
}
