//! What a failed invocation means to the operator: an exit code, and a sentence that says what to
//! do.

use std::error::Error;
use std::iter;

use aws_sdk_lambda::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_lambda::operation::invoke::InvokeError;
use outbox_ops::via::READ_ONLY;
use outbox_ops::{Effect, Failure};
use outbox_runtime::advice::Command;
use outbox_runtime::{SdkConfig, sign_in};
use serde_json::Value;

use crate::output::plain;

pub(super) const WHICH: &str = "use the stack's output AdminFunctionArn";

/// For a failure after which the function may have run.
pub(super) fn in_doubt(failure: Failure, effect: Effect) -> Failure {
    let (status, check) = (Command::new("status"), Command::new("migrate").flag("check"));
    match effect {
        Effect::Reads => failure,
        Effect::Changes => failure.and(&format!("the change may have been made: check {status}")),
        Effect::Migrates => failure.and(&format!("the migration may have run: see {check}")),
    }
}

/// Whether Lambda refused because the function is inactive or pending. A function in a VPC becomes
/// inactive after 14 idle days, and the refused request starts its activation.
pub(super) fn is_not_ready(error: &SdkError<InvokeError>) -> bool {
    matches!(
        error.code(),
        Some(
            "ResourceNotReadyException"
                | "ResourceConflictException"
                | "CodeArtifactUserPendingException"
                | "ENINotReadyException"
        )
    )
}

/// Lambda refused the request, or did not answer.
pub(super) async fn not_invoked(
    name: &str,
    aws: &SdkConfig,
    error: &SdkError<InvokeError>,
    effect: Effect,
) -> Failure {
    let status = error.raw_response().map(|response| response.status().as_u16());
    // Credentials can expire during a tail or while the console is open.
    if matches!(error, SdkError::DispatchFailure(failure) if failure.is_other())
        && let Err(advice) = sign_in(aws).await
    {
        return Failure::usage(advice);
    }

    let cause = cause(error);
    let mut failure = match (status, error.code()) {
        (_, Some("ExpiredTokenException" | "UnrecognizedClientException")) => Failure::usage(
            "your AWS credentials are expired or invalid: renew them, for example with aws sso login",
        ),
        (_, Some("AccessDeniedException" | "AccessDenied")) => denied(name, &cause, effect),
        (_, Some("ResourceNotFoundException")) => {
            let region = aws.region().map_or_default(ToString::to_string);
            let advice =
                if name.ends_with(READ_ONLY) { "deploy with ReadOnlyAccess=true" } else { WHICH };
            Failure::usage(format!(
                "there is no function {name} in {region}: check AWS_PROFILE, and {advice}"
            ))
        }
        _ if is_not_ready(error) => Failure::unreachable(format!(
            "{name} is still not active, so the command did not run: check the function's state \
             in Lambda's console, and try again ({cause})"
        )),
        (Some(429), _) => Failure::unreachable(format!(
            "Lambda throttled {name}: try again, or check the concurrency limits of the \
             function and the account"
        )),
        (Some(400), _) => Failure::usage(format!("cannot invoke {name}: {cause}")),
        (Some(401..500), _) => Failure::unreachable(format!("cannot invoke {name}: {cause}")),
        (Some(502), Some(code)) if could_not_start(code) => {
            Failure::unreachable(format!("cannot invoke {name}: {cause}"))
        }
        _ => in_doubt(Failure::unreachable(format!("no reply from {name}: {cause}")), effect),
    };

    failure.is_transient = matches!(status, None | Some(200 | 409 | 429 | 500..));
    failure
}

/// Whether the code of a 502 says that the function's network, key or code kept it from starting. A
/// proxy's 502 has no such code.
fn could_not_start(code: &str) -> bool {
    ["EC2", "ENI", "Invalid", "KMS", "Subnet"].iter().any(|start| code.starts_with(start))
}

/// IAM refused. The role may still be allowed to invoke the alias that only reads.
fn denied(name: &str, cause: &str, effect: Effect) -> Failure {
    let failure = Failure::unreachable(format!(
        "you may not invoke {name}: check AWS_PROFILE, or ask for lambda:InvokeFunction on that \
         function ({cause})"
    ));
    let has_alias = name.rsplit_once(":function:").map_or(name, |(_, rest)| rest).contains(':');
    if effect == Effect::Reads && !has_alias {
        return failure.and(&format!("if your role may only read, use --via {name}{READ_ONLY}"));
    }
    failure
}

/// The function returned an error instead of an envelope.
pub(super) fn crashed(name: &str, payload: &[u8], effect: Effect) -> Failure {
    let error: Value = serde_json::from_slice(payload).unwrap_or_default();
    let said = plain(error["errorMessage"].as_str().unwrap_or("no reason given"));
    let failure = Failure::problem(format!(
        "the function {name} failed ({said}): check its log, and that it is the admin function"
    ));
    in_doubt(failure, effect)
}

/// Lambda's code and message, or else the innermost error.
pub(super) fn cause(error: &SdkError<InvokeError>) -> String {
    if let Some(code) = error.code() {
        return plain(&format!("{code}: {}", error.message().unwrap_or("no message")));
    }
    if let Some(response) = error.raw_response() {
        return format!("unreadable response with HTTP status {}", response.status());
    }
    let innermost = iter::successors(error.source(), |&source| source.source()).last();
    plain(&innermost.map_or_else(|| error.to_string(), ToString::to_string))
}
