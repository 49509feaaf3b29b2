//! Advice for requests that a target refused or did not answer.

use outbox::{Destination, Failure, FailureClass, Target};
use outbox_runtime::advice::Command;

use super::kind;
use crate::Severity;
use crate::advice::count_replay;

pub(super) fn is_denied(failure: &Failure) -> bool {
    ["AccessDenied", "AuthorizationError", "AccessFailure", "NotAuthorized"]
        .contains(&failure.code.as_str())
}

/// The permissions to inspect the target and to send to it.
pub(super) fn permissions(target: &Target) -> (&'static str, &'static str) {
    match target {
        Target::Queue { .. } => ("sqs:GetQueueAttributes", "sqs:SendMessage"),
        Target::ClassicBus(_) | Target::CustomBus(_) => {
            ("events:DescribeEventBus", "events:PutEvents")
        }
        Target::Topic { .. } => ("sns:GetTopicAttributes", "sns:Publish"),
    }
}

/// The note for a denied inspection. A relay doesn't need that permission.
pub(super) fn inspection_denied(target: &Target, failure: &Failure) -> String {
    let kind = kind(target);
    let address = target.address();
    let code = &failure.code;
    let (look, _) = permissions(target);
    let what = match target {
        Target::Queue { .. } | Target::Topic { .. } => "size limit and other settings",
        Target::ClassicBus(_) | Target::CustomBus(_) => "state",
    };
    format!(
        "could not inspect the {kind} {address} ({code}). The relay doesn't need to. To check its \
         {what}, allow {look}"
    )
}

/// Why a request to send was refused, and what to do about it.
pub(super) fn refused(destination: &Destination, failure: &Failure) -> (Severity, String) {
    let target = &destination.target;
    let kind = kind(target);
    let address = target.address();
    let code = &failure.code;
    let (_, send) = permissions(target);
    if is_denied(failure) {
        let advice = format!(
            "no permission to send to the {kind} {address} ({code}): allow {send} for the relay's \
             role. If the {kind} is in another account, allow it in the {kind}'s policy too"
        );
        return (Severity::Problem, advice);
    }
    if is_missing(failure) {
        return (Severity::Problem, unanswered(destination, failure));
    }
    let advice = format!(
        "could not test sending to the {kind} {address} ({code}). Check `{}` after the first message",
        Command::new("status")
    );
    (Severity::Note, advice)
}

fn is_missing(failure: &Failure) -> bool {
    [
        "NonExistentQueue",
        "QueueDoesNotExist",
        "QueueDeletedRecently",
        "NotFound",
        "ResourceNotFound",
    ]
    .contains(&failure.code.as_str())
}

/// Why the inspection failed, and what to do about it.
pub(super) fn unanswered(destination: &Destination, failure: &Failure) -> String {
    let target = &destination.target;
    let kind = kind(target);
    let address = target.address();
    let code = &failure.code;
    match failure.class {
        // SQS gives the same error for another account's queue that denies access.
        _ if is_missing(failure) => {
            let hidden = match target {
                Target::Queue { .. } => ", or is in another account that denies access",
                Target::Topic { .. } | Target::ClassicBus(_) | Target::CustomBus(_) => "",
            };
            format!(
                "the {kind} {address} does not exist{hidden}: create it, or correct its target in \
                 OUTBOX_DESTINATIONS. If it was deleted, send its unread messages again, starting with `{}`",
                count_replay(&destination.name)
            )
        }
        FailureClass::Throttled => {
            format!("the {kind} {address} throttled the request ({code}): run doctor again")
        }
        _ => format!("the request to the {kind} {address} failed ({code}): {}", failure.detail),
    }
}
