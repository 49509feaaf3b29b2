//! Turns errors into a [`Failure`] that says what to do. That needs the settings, so that it can
//! name the database.

use outbox_runtime::Database;
use outbox_runtime::advice::Failure;
use outbox_store::Schema;

use crate::failure::VerbError;

impl VerbError {
    /// Says what went wrong and what to do. `role` has the rights for the request; `None` if only
    /// the schema's owner has.
    pub fn explain(&self, database: &Database, role: Option<&str>, schema: &Schema) -> Failure {
        match self {
            Self::Unreadable(problem) => Failure { is_unreadable: true, ..Failure::usage(problem) },
            Self::Usage(problem) => Failure::usage(problem),
            Self::Store(error) => database.failure(error, role, schema),
            Self::TooMuch(error) => Failure::new(error.code(), self.to_string()),
            Self::Locked { error, .. } => {
                Failure { is_transient: true, ..Failure::new(error.code(), self.to_string()) }
            }
            Self::Interrupted { action, operation, n_messages, error } => action.failed_halfway(
                *operation,
                *n_messages,
                database.failure(error, role, schema),
            ),
        }
    }
}
