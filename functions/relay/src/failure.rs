//! A run that failed.

use lambda_runtime::Diagnostic;
use outbox_engine::Error;
use outbox_runtime::{Database, describe};

/// What the invoker is told, and the log.
pub(crate) fn failure(database: &Database, error: &Error) -> Diagnostic {
    let cause = describe(database, error.store());
    let error_message = match error {
        Error::Claim(_) => cause.to_string(),
        Error::Mark { n_messages, .. } => {
            format!("{cause}; {n_messages} messages are not marked and may be sent again")
        }
    };
    tracing::error!(error.r#type = cause.code(), error = error_message, "run failed");
    Diagnostic { error_type: cause.code().to_owned(), error_message }
}

/// The same for a relay that could send nothing, for want of a region or of credentials that are taken.
pub(crate) fn own_fault(code: &str, detail: &str) -> Diagnostic {
    tracing::error!(error.r#type = code, error = detail, "run failed");
    Diagnostic { error_type: code.to_owned(), error_message: detail.to_owned() }
}
