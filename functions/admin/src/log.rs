//! The log line of a failed command.

use outbox_ops::Failure;

/// A wrong command is only a warning, because the invoker can correct it.
pub(crate) fn failed(failure: &Failure) {
    if failure.code == "usage" {
        tracing::warn!(error = failure.message, "command refused");
    } else {
        tracing::error!(error.r#type = failure.code, error = failure.message, "command failed");
    }
}
