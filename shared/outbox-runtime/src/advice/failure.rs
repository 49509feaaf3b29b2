//! The one failure that all our programs report. Scripts rely on its JSON.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

const SOURCE_NEEDED: &str = "source_needed";

/// Why a command failed, as the operator learns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The kind of error, as a label of few values.
    pub code: String,
    /// One sentence, without a secret.
    pub message: String,
    /// Whether the same command may succeed later.
    pub is_transient: bool,
    /// Whether the admin function could not read the request. A program of the same release never
    /// causes that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unreadable: bool,
    /// The redrive or discard whose partial result the message reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Uuid>,
    /// The database server that can't be reached, as `host:port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
}

/// The groups of failures that exit codes and HTTP statuses tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The command or a setting is wrong.
    Usage,
    /// The database or the admin function cannot be reached.
    Unreachable,
    /// Any other failure.
    Problem,
}

impl Failure {
    /// A failure that is not transient.
    pub fn new(code: &str, message: String) -> Self {
        Self {
            code: code.to_owned(),
            message,
            is_transient: false,
            is_unreadable: false,
            operation: None,
            server: None,
        }
    }

    /// The command or a setting is wrong.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new("usage", message.into())
    }

    /// The admin function cannot be reached.
    pub fn unreachable(message: impl Into<String>) -> Self {
        Self::new("unreachable", message.into())
    }

    /// A problem with a message, a file or the outbox.
    pub fn problem(message: impl Into<String>) -> Self {
        Self::new("problem", message.into())
    }

    /// There are sources, and the command names none.
    pub fn source_needed() -> Self {
        let message = "there are several sources, so nothing was done: choose one with --source \
                       NAME (pause, resume, redrive and commit-order also take --all-sources); \
                       outbox status lists the sources with --output json";
        Self::new(SOURCE_NEEDED, message.to_owned())
    }

    /// The command names a source, but there is a single outbox.
    pub fn no_sources() -> Self {
        Self::usage(
            "there are no sources, because OUTBOX_SOURCES is not set: leave out --source and \
             --all-sources, and unset OUTBOX_SOURCE",
        )
    }

    /// Whether this is [`Failure::source_needed`].
    pub fn needs_source(&self) -> bool {
        self.code == SOURCE_NEEDED
    }

    /// Which group its code belongs to.
    pub fn kind(&self) -> FailureKind {
        match self.code.as_str() {
            "usage" | SOURCE_NEEDED | "settings" | "purge_settings" | "ca_file"
            | "database_pooled" => FailureKind::Usage,
            "unreachable" => FailureKind::Unreachable,
            code if self.is_transient || code.starts_with("database_") => FailureKind::Unreachable,
            _ => FailureKind::Problem,
        }
    }

    /// Adds to the message.
    #[must_use]
    pub fn and(mut self, more: &str) -> Self {
        self.message.push_str("; ");
        self.message.push_str(more);
        self
    }
}
