//! What it means for the entries if a request gets no response, or is refused as a whole.

use std::error::Error;
use std::io;

use aws_credential_types::provider::error::CredentialsError;
use aws_smithy_runtime_api::client::orchestrator::HttpResponse;
use aws_smithy_runtime_api::client::result::{ConnectorError, DispatchFailure, SdkError};
use aws_smithy_types::error::metadata::ProvideErrorMetadata;
use aws_smithy_types::error::operation::BuildError;
use aws_smithy_types::retry::ErrorKind;
use outbox::{Failure, FailureClass, Outcome, RELAY_FAULT_CODES, Scope};
use outbox_s3::error_text;

use crate::classify::{bare, class_of, failure};

/// Why a whole request failed.
#[derive(Clone, Debug)]
pub(crate) struct RequestError {
    failure: Failure,
    may_be_one_entrys_fault: bool,
}

impl RequestError {
    /// Whether one entry may have caused the refusal, so that the others would pass if sent alone.
    pub(crate) fn may_be_one_entrys_fault(&self) -> bool {
        self.may_be_one_entrys_fault
    }

    pub(crate) fn code(&self) -> &str {
        &self.failure.code
    }

    pub(crate) fn detail(&self) -> &str {
        &self.failure.detail
    }

    pub(crate) fn into_failure(self) -> Failure {
        self.failure
    }

    /// The outcome of each entry of the request.
    pub(crate) fn into_outcome(self) -> Outcome {
        Outcome::Failed(self.failure)
    }

    /// The outcome of a request's only entry. A permanent failure is the entry's own fault. So is
    /// an unknown kind of failure, if the target has just accepted a neighbour.
    pub(crate) fn into_outcome_of_one(mut self, took_a_neighbour: bool) -> Outcome {
        let is_permanent = self.failure.class == FailureClass::Permanent;
        if is_permanent || (self.may_be_one_entrys_fault && took_a_neighbour) {
            self.failure.scope = Scope::Entry;
        }
        Outcome::Failed(self.failure)
    }

    /// The relay can't sign its requests, or AWS rejects the signature. The text says how to fix
    /// that.
    pub(crate) fn unsigned(code: &str, cause: &str) -> Self {
        let advice = match code {
            "no_region" => "the queue's URL names no region; set AWS_REGION",
            "no_credentials"
            | "credentials_failed"
            | "credentials_timeout"
            | "credentials_misconfigured" => {
                "there are no AWS credentials to sign with; check the relay's role, or AWS_PROFILE"
            }
            _ => "AWS rejected the relay's credentials; renew them and check the system clock",
        };
        let colon = if cause.is_empty() { "" } else { ": " };
        Self::new(FailureClass::DestinationFault, code, &format!("{advice}{colon}{cause}"))
    }

    /// Blames the relay if the SDK could not work out where to send. Only for a target that is
    /// itself well formed.
    pub(crate) fn blaming_settings(self) -> Self {
        // The SDK's error types for these differ by service and by protocol.
        const SIGNS: [&str; 3] =
            ["failed to apply endpoint", "Invalid Configuration", "valid host label"];
        let Failure { code, detail, .. } = &self.failure;
        if code != "request_failed" || !SIGNS.iter().any(|sign| detail.contains(sign)) {
            return self;
        }
        let text = format!(
            "the relay's AWS endpoint or region is invalid; check AWS_ENDPOINT_URL, AWS_REGION \
             and the profile: {detail}"
        );
        Self::new(FailureClass::DestinationFault, "invalid_endpoint", &text)
    }

    /// Blames the destination, for a request that carried no message. The advice goes first, because
    /// a long text is cut.
    pub(crate) fn blaming_destination(self, advice: Option<&str>) -> Self {
        let Failure { code, detail, .. } = self.failure;
        let text = advice.map(|advice| format!("{advice}: {detail}")).unwrap_or(detail);
        Self::new(FailureClass::DestinationFault, &code, &text)
    }

    fn new(class: FailureClass, code: &str, text: &str) -> Self {
        Self {
            failure: failure(class, Scope::Request, code, text),
            may_be_one_entrys_fault: class == FailureClass::Permanent,
        }
    }

    /// The service refused the request with an error code.
    fn refused(status: u16, code: &str, text: Option<&str>) -> Self {
        let known = class_of(code, text);
        let class = match known {
            // A server error for the whole request means that the service is down.
            Some(FailureClass::Transient) | None if status >= 500 => FailureClass::DestinationFault,
            Some(_) if RELAY_FAULT_CODES.contains(&bare(code)) => {
                // Keep only the first line. The rest may quote the signed request, with the session
                // token.
                let said = text.unwrap_or_default().trim().lines().next().unwrap_or_default();
                return Self::unsigned(code, said);
            }
            Some(class) => class,
            None => class_of_status(status).unwrap_or(FailureClass::Transient),
        };
        let mut error = Self::new(class, code, text.unwrap_or_default());
        // An unknown code may be one entry's fault. Unless we find that entry, it holds back its
        // neighbours for good.
        error.may_be_one_entrys_fault |= known.is_none() && status == 400;
        error
    }

    /// The response is not from SQS or SNS, or was cut off. A load balancer may send an HTML page
    /// or nothing. Its text is left out.
    fn unreadable(status: u16) -> Self {
        if (200..300).contains(&status) {
            let text = "the response has a success status, but its body could not be parsed";
            return Self::new(FailureClass::Unknown, "unreadable_answer", text);
        }
        let (code, text) =
            (format!("http_{status}"), format!("HTTP {status} without an error code"));
        if status == 400 {
            // A proxy may have refused just one body.
            let mut error = Self::new(FailureClass::Transient, &code, &text);
            error.may_be_one_entrys_fault = true;
            return error;
        }
        let class = class_of_status(status).unwrap_or(FailureClass::DestinationFault);
        Self::new(class, &code, &text)
    }

    /// The request got no response. Its class depends on whether it may have been sent.
    fn not_answered(
        failure: &DispatchFailure,
        code_of_credentials: Option<&'static str>,
        text: &str,
    ) -> Self {
        if let Some(code) = code_of_credentials {
            return Self::unsigned(code, text);
        }
        let (class, code) = if failure.as_connector_error().is_some_and(is_connection_lost) {
            (FailureClass::Unknown, "connection_lost")
        } else if failure.is_timeout() {
            // Our limits for a request end long before the SDK's read timeout, so this is the
            // connect timeout.
            (FailureClass::DestinationFault, "connect_timeout")
        } else if failure.is_io() {
            (FailureClass::DestinationFault, "connect_failed")
        } else {
            // The endpoint doesn't speak HTTP.
            (FailureClass::DestinationFault, "request_failed")
        };
        Self::new(class, code, text)
    }
}

impl<E> From<SdkError<E, HttpResponse>> for RequestError
where
    E: ProvideErrorMetadata + Error + 'static,
{
    fn from(error: SdkError<E, HttpResponse>) -> Self {
        match &error {
            SdkError::ServiceError(refusal) => {
                let status = refusal.raw().status().as_u16();
                let meta = refusal.err().meta();
                match meta.code() {
                    Some(code) => Self::refused(status, code, meta.message()),
                    None => Self::unreadable(status),
                }
            }
            SdkError::ResponseError(answer) => Self::unreadable(answer.raw().status().as_u16()),
            SdkError::TimeoutError(_) => {
                Self::new(FailureClass::Unknown, "timeout", "the request timed out")
            }
            SdkError::DispatchFailure(failure) => {
                Self::not_answered(failure, code_of_credentials(&error), &error_text(&error))
            }
            _ => match code_of_credentials(&error) {
                Some(code) => Self::unsigned(code, &error_text(&error)),
                None => {
                    Self::new(FailureClass::DestinationFault, "request_failed", &error_text(&error))
                }
            },
        }
    }
}

/// The SDK misses a field of the request, and sent nothing. We set them all, so this is a bug here.
impl From<BuildError> for RequestError {
    fn from(error: BuildError) -> Self {
        Self::new(FailureClass::Transient, "not_built", &error_text(&error))
    }
}

/// Why there were no credentials: no provider had any, or the provider failed. For example, STS may
/// refuse a role, or the metadata service may be down. Nothing was sent.
fn code_of_credentials(error: &(dyn Error + 'static)) -> Option<&'static str> {
    let found = causes(error).find_map(|cause| cause.downcast_ref::<CredentialsError>())?;
    Some(match found {
        CredentialsError::CredentialsNotLoaded(_) => "no_credentials",
        CredentialsError::ProviderTimedOut(_) => "credentials_timeout",
        CredentialsError::InvalidConfiguration(_) => "credentials_misconfigured",
        _ => "credentials_failed",
    })
}

/// The class that the status alone implies, if any.
fn class_of_status(status: u16) -> Option<FailureClass> {
    match status {
        413 => Some(FailureClass::Permanent),
        429 => Some(FailureClass::Throttled),
        500.. => Some(FailureClass::DestinationFault),
        _ => None,
    }
}

/// Whether the connection was open, so that the request may have been accepted. Only the SDK's
/// wrapped error shows that. Hyper's "closed before message completed" is a transient error, and a
/// reset is a socket error.
fn is_connection_lost(error: &ConnectorError) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    let is_lost = |error: &io::Error| {
        matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
    };
    error.as_other() == Some(ErrorKind::TransientError)
        || causes(error).filter_map(|cause| cause.downcast_ref()).any(is_lost)
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}
