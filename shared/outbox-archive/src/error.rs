//! Why an object was not written.

use std::error::Error as StdError;

use outbox_s3::{ProvideErrorMetadata, SdkError, error_text};

const TIMEOUT: &str = "timeout";

/// The codes with which S3 throttles, or reports its own failure.
const TRANSIENT_CODES: [&str; 7] = [
    "InternalError",
    "KMS.KMSInternalException",
    "KMS.ThrottlingException",
    "OperationAborted",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
];

/// S3 refused an object, or did not confirm it. The error names the object, but never its contents.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot write s3://{bucket}/{key}: {code}{text}")]
pub struct Error {
    bucket: String,
    key: String,
    code: String,
    text: String,
}

impl Error {
    pub(crate) fn new<E, R>(bucket: &str, key: &str, error: &SdkError<E, R>) -> Self
    where
        E: ProvideErrorMetadata + StdError + 'static,
        R: std::fmt::Debug + 'static,
    {
        let (code, text) = match error {
            SdkError::ServiceError(refusal) => {
                let meta = refusal.err().meta();
                let code = meta.code().unwrap_or("unreadable_answer");
                (code, first_line(meta.message().unwrap_or_default()))
            }
            SdkError::TimeoutError(_) => (TIMEOUT, "the request timed out".to_owned()),
            SdkError::ResponseError(_) => ("unreadable_answer", String::new()),
            // Not connected, connection lost, or no credentials: the causes say which.
            _ => ("request_failed", error.source().map_or_default(error_text)),
        };
        let text = if text.is_empty() { text } else { format!(" ({text})") };
        Self { bucket: bucket.to_owned(), key: key.to_owned(), code: code.to_owned(), text }
    }

    /// Whether the request timed out, so that the object may still exist.
    pub fn is_timeout(&self) -> bool {
        self.code == TIMEOUT
    }

    /// Whether the request got no clear answer, so that S3 may still store the object.
    pub fn may_be_stored(&self) -> bool {
        matches!(&*self.code, TIMEOUT | "request_failed" | "unreadable_answer")
    }

    /// Whether the same request may succeed a moment later.
    pub fn is_transient(&self) -> bool {
        self.may_be_stored() || TRANSIENT_CODES.contains(&&*self.code)
    }

    /// S3's own code, such as `AccessDenied`, or a word of ours: `timeout`, `request_failed`,
    /// `unreadable_answer`.
    pub fn code(&self) -> &str {
        &self.code
    }
}

/// Keeps only a refusal's first line, because the rest may quote the request.
fn first_line(text: &str) -> String {
    text.trim().lines().next().unwrap_or_default().chars().take(500).collect()
}
