//! The health of the S3 bucket for a destination's large bodies. A failing bucket delays only the
//! messages that need it, and the rest of their groups.
//!
//! It is kept between runs, and uses the wall clock because that goes on while a function is
//! frozen.

use std::time::{Duration, SystemTime};

use outbox::Failure;

/// Uploads in flight per destination. Each holds its body in memory.
const MAX_UPLOADS: usize = 8;

/// After this many failures in a row, uploads are suspended for [`SUSPENSION`]. Then one body is
/// tried.
const FAILURES_TO_SUSPEND: u32 = 3;
const SUSPENSION: Duration = Duration::from_secs(10);

/// By this time every message that waited for the bucket has been retried.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(5);

/// A circuit breaker for the S3 bucket of one destination. It lives only in this process.
#[derive(Default)]
pub(crate) struct BucketHealth {
    n_uploads: usize,
    failed_in_row: u32,
    last_failure: Option<(SystemTime, Failure)>,
    is_on_trial: bool,
}

/// Whether a body is uploaded. A refusal carries the bucket's last failure.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum UploadPermit {
    Granted,
    Trial,
    Refused(Failure),
}

impl BucketHealth {
    pub(crate) fn is_full(&self) -> bool {
        self.n_uploads >= MAX_UPLOADS
    }

    /// Counts an upload, and decides whether it is made. Every permit goes back to
    /// [`Self::finish`], even a refusal.
    pub(crate) fn start(&mut self, now: SystemTime) -> UploadPermit {
        self.n_uploads += 1;
        let Some((at, failure)) = &self.last_failure else { return UploadPermit::Granted };
        // If the clock was set back, the failure counts as old.
        let age = now.duration_since(*at).unwrap_or(Duration::MAX);
        if age >= FORGOTTEN_AFTER {
            self.failed_in_row = 0;
        }
        if self.failed_in_row < FAILURES_TO_SUSPEND {
            UploadPermit::Granted
        } else if self.is_on_trial || age < SUSPENSION {
            UploadPermit::Refused(failure.clone())
        } else {
            self.is_on_trial = true;
            UploadPermit::Trial
        }
    }

    /// Ends an upload. A `result` of `None` means that it was given up, which shows nothing about
    /// S3.
    pub(crate) fn finish(
        &mut self,
        destination: &str,
        permit: &UploadPermit,
        result: Option<&Result<(), Failure>>,
        now: SystemTime,
    ) {
        self.n_uploads -= 1;
        if *permit == UploadPermit::Trial {
            self.is_on_trial = false;
        }

        if permit.refusal().is_some() {
            return;
        }
        match result {
            Some(Ok(())) => self.failed_in_row = 0,
            Some(Err(failure)) if !failure.is_relay_fault() => {
                self.failed_in_row += 1;
                self.last_failure = Some((now, failure.clone()));
                if self.failed_in_row >= FAILURES_TO_SUSPEND {
                    tracing::warn!(
                        messaging.destination.name = destination,
                        error.r#type = failure.code,
                        "uploads to S3 fail, so large messages wait"
                    );
                }
            }
            _ => {}
        }
    }
}

impl UploadPermit {
    /// The bucket's last failure, if this body is not uploaded.
    pub(crate) fn refusal(&self) -> Option<&Failure> {
        match self {
            Self::Granted | Self::Trial => None,
            Self::Refused(failure) => Some(failure),
        }
    }
}
