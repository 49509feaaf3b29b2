//! What a failed invocation means to the operator: an exit code, and a sentence that says what to do.

use std::error::Error;
use std::iter;

use aws_sdk_lambda::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_lambda::operation::invoke::InvokeError;
use outbox_admin::via::Refusal;
use outbox_lambda::sign_in;
use serde_json::Value;

use super::{Effect, Function};
use crate::exit::{Exit, Failure};
use crate::output::plain;

pub(super) const WHICH: &str = "use the stack's output AdminFunctionArn";

/// A failure, and whether trying again later may help.
pub(crate) struct Failed {
    pub(crate) failure: Failure,
    pub(crate) is_transient: bool,
}

impl From<Failure> for Failed {
    fn from(failure: Failure) -> Self {
        Self { failure, is_transient: false }
    }
}

impl From<Failed> for Failure {
    fn from(failed: Failed) -> Self {
        failed.failure
    }
}

/// Gives the exit code that `Context::failure` gives the same error.
impl From<Refusal> for Failed {
    fn from(Refusal { code, message, is_transient, .. }: Refusal) -> Self {
        let exit = match code.as_str() {
            "usage" | "settings" | "ca_file" | "database_pooled" => Exit::Usage,
            code if is_transient || code.starts_with("database_") => Exit::Unreachable,
            _ => Exit::Problem,
        };
        Self { failure: Failure { exit, message }, is_transient }
    }
}

impl Effect {
    /// For a failure after which the function may have run.
    pub(super) fn in_doubt(self, failure: Failure) -> Failure {
        match self {
            Self::Reads => failure,
            Self::Changes => failure.and("the change may have been made: check outbox status"),
            Self::Migrates => failure.and("the migration may have run: see outbox migrate --check"),
        }
    }
}

impl Function {
    /// Lambda refused the request, or did not answer.
    pub(super) async fn not_invoked(
        &self,
        error: &SdkError<InvokeError>,
        effect: Effect,
    ) -> Failed {
        let name = &self.name;
        let status = error.raw_response().map(|response| response.status().as_u16());
        // Credentials can expire during a tail or while the console is open.
        if matches!(error, SdkError::DispatchFailure(failure) if failure.is_other())
            && let Err(advice) = sign_in(&self.aws).await
        {
            return Failure::usage(advice).into();
        }
        let unreachable = |message| Failure { exit: Exit::Unreachable, message };
        let cause = cause(error);
        let failure = match (status, error.code()) {
            (_, Some("ExpiredTokenException" | "UnrecognizedClientException")) => Failure::usage(
                "your AWS credentials are expired or invalid: renew them, for example with aws sso login",
            ),
            (_, Some("AccessDeniedException" | "AccessDenied")) => unreachable(format!(
                "you may not invoke {name}: check AWS_PROFILE, or ask for lambda:InvokeFunction on \
                 that function ({cause})"
            )),
            (_, Some("ResourceNotFoundException")) => {
                let region = self.aws.region().map(ToString::to_string).unwrap_or_default();
                Failure::usage(format!(
                    "there is no function {name} in {region}: check AWS_PROFILE, and {WHICH}"
                ))
            }
            (Some(429), _) => unreachable(format!(
                "Lambda throttled {name}: try again, or check the concurrency limits of the \
                 function and the account"
            )),
            (Some(400), _) => Failure::usage(format!("cannot invoke {name}: {cause}")),
            (Some(401..500), _) => unreachable(format!("cannot invoke {name}: {cause}")),
            _ => effect.in_doubt(unreachable(format!("no reply from {name}: {cause}"))),
        };
        Failed { failure, is_transient: matches!(status, None | Some(200 | 409 | 429 | 500..)) }
    }

    /// The function returned an error instead of an envelope.
    pub(super) fn crashed(&self, payload: &[u8], effect: Effect) -> Failure {
        let name = &self.name;
        let error: Value = serde_json::from_slice(payload).unwrap_or_default();
        if error["errorType"] == "usage" {
            return Failure::usage(format!(
                "the admin function {name} is too old for --via: deploy this release, or connect \
                 to the database directly"
            ));
        }
        let said = plain(error["errorMessage"].as_str().unwrap_or("no reason given"));
        effect.in_doubt(Failure::problem(format!(
            "the function {name} failed ({said}): check its log, and that it is the admin function"
        )))
    }

    pub(super) fn other_version(&self, version: &str) -> Failure {
        Failure::usage(format!(
            "the admin function {} (version {}) does not match this program (version {}): use the \
             same release for both",
            self.name,
            plain(version),
            env!("CARGO_PKG_VERSION")
        ))
    }
}

/// Lambda's code and message, or else the innermost error.
fn cause(error: &SdkError<InvokeError>) -> String {
    if let Some(code) = error.code() {
        return plain(&format!("{code}: {}", error.message().unwrap_or("no message")));
    }
    if let Some(response) = error.raw_response() {
        return format!("unreadable response with HTTP status {}", response.status());
    }
    let innermost = iter::successors(error.source(), |&source| source.source()).last();
    plain(&innermost.map_or_else(|| error.to_string(), ToString::to_string))
}
