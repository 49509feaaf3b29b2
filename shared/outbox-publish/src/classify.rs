//! What an error code means, and which part of an error's text may be kept.

use outbox::{Failure, FailureClass, Scope};

use crate::codes::CODES;

use FailureClass::{DestinationFault, Permanent, Throttled};

/// The longest code that a failure keeps. AWS's codes are shorter.
const MAX_CODE_CHARS: usize = 64;

/// Most characters of a failure's text.
const MAX_DETAIL_CHARS: usize = 500;

/// Words that show that a [`Permanent`] error is really about the destination, so that no message
/// dies of it. SNS refuses an unknown topic, or one of another region, with "Invalid parameter:
/// `TopicArn`" (mozilla/security#8). Both services refuse FIFO fields on a standard target with
/// "that is not valid for this queue type" (aws/aws-sdk-js#3187).
const DESTINATION_WORDS: &[&str] = &[
    "TopicArn",
    "QueueUrl",
    "EventBusName",
    "eventBusName",
    "EventBusArn",
    "eventBusArn",
    "for this queue type",
    "for this topic type",
];

/// How SQS, SNS and a Classic bus describe a message that is too large. Their code for it is that
/// of any invalid parameter.
const TOO_LARGE_WORDS: [&str; 3] =
    ["Message must be shorter than", "Message too long", "Total size of the entries"];

/// Replaces that code, so that operators get the right advice and can redrive these messages alone.
const TOO_LARGE: &str = "MessageTooLong";

/// The codes for a key's errors, after the prefix `KMS.`, `KMS` or `Kms`.
const KMS_CODES: &[&str] = &[
    "AccessDenied",
    "Disabled",
    "InvalidKeyUsage",
    "InvalidState",
    "NotFound",
    "OptInRequired",
    "Throttled",
    "Throttling",
];

/// The class of an error code of SQS or SNS, in any of its spellings; `None` for a code not known
/// here.
pub(crate) fn class_of(code: &str, text: Option<&str>) -> Option<FailureClass> {
    let name = bare(code);
    if behind_kms(name).is_some() {
        // `KMS.ThrottlingException`, `KMSThrottling`, `KmsThrottled`: the rest are states of the
        // key.
        return Some(if name.contains("Throttl") { Throttled } else { DestinationFault });
    }
    let (class, _) = CODES.iter().find(|(_, codes)| codes.contains(&name))?;
    let text = without_values(text.unwrap_or_default());
    if *class == Permanent && DESTINATION_WORDS.iter().any(|words| text.contains(words)) {
        return Some(DestinationFault);
    }
    Some(*class)
}

/// Whether the whole code is in our tables, so that it can't contain a payload. `class_of` is less
/// strict, and also accepts unlisted KMS codes.
pub(crate) fn is_listed(code: &str) -> bool {
    let name = bare(code);
    behind_kms(name).is_some_and(|code| KMS_CODES.contains(&code))
        || CODES.iter().any(|(_, codes)| codes.contains(&name))
}

fn behind_kms(name: &str) -> Option<&str> {
    let (start, rest) = name.split_at_checked(3)?;
    start.eq_ignore_ascii_case("kms").then(|| rest.strip_prefix('.').unwrap_or(rest))
}

/// A failure whose code and text are bounded and fit for a log line.
pub(crate) fn failure(class: FailureClass, scope: Scope, code: &str, text: &str) -> Failure {
    let code: String = plain(bare(code)).chars().take(MAX_CODE_CHARS).collect();
    let code = if code.is_empty() { "no_code".to_owned() } else { code };
    // The first line only: a refused signature is followed by the canonical request, token and all.
    let line = text.trim().lines().next().unwrap_or_default();
    let detail: String = plain(&without_values(line)).chars().take(MAX_DETAIL_CHARS).collect();
    let is_too_large =
        class == Permanent && TOO_LARGE_WORDS.iter().any(|words| detail.contains(words));
    Failure { class, scope, code: if is_too_large { TOO_LARGE.to_owned() } else { code }, detail }
}

/// Replaces control characters. Postgres refuses U+0000, so one such response would fail a whole
/// claim's mark.
pub(crate) fn plain(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// The code without what differs by protocol: `com.amazonaws.sqs#QueueDoesNotExist`,
/// `AWS.SimpleQueueService.NonExistentQueue`, `ThrottlingException`,
/// `ThrottlingException:http://...`.
pub(crate) fn bare(code: &str) -> &str {
    let code = code.split(':').next().unwrap_or(code);
    let code = code.rsplit('#').next().unwrap_or(code);
    let code = code.strip_prefix("AWS.SimpleQueueService.").unwrap_or(code);
    code.strip_suffix("Exception").unwrap_or(code)
}

/// AWS quotes what it refuses ("Value X for parameter Y is invalid"), and X may be a payload.
fn without_values(text: &str) -> String {
    for (before, after) in [("Value ", " for parameter "), ("Value '", "' at '")] {
        if let (Some(start), Some(end)) = (text.find(before), text.rfind(after)) {
            let start = start + before.len();
            if start <= end {
                return format!("{}...{}", &text[..start], &text[end..]);
            }
        }
    }
    text.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    use FailureClass::Transient;

    #[test]
    fn a_message_that_is_too_large_has_one_code_whichever_service_refuses_it() {
        for (code, text, recorded) in [
            (
                "InvalidParameterValue",
                "Reason: Message must be shorter than 2048 bytes.",
                TOO_LARGE,
            ),
            ("InvalidParameter", "Invalid parameter: Message too long", TOO_LARGE),
            (
                "ValidationException",
                "Total size of the entries in the request is over the limit.",
                TOO_LARGE,
            ),
            ("InvalidParameter", "Invalid parameter: Subject", "InvalidParameter"),
            (
                "InvalidParameterValue",
                "Value Message too long for parameter MessageGroupId is invalid",
                "InvalidParameterValue",
            ),
        ] {
            let class = class_of(code, Some(text)).expect("a listed code");
            assert_eq!(failure(class, Scope::Entry, code, text).code, recorded, "{text}");
        }
    }

    #[test]
    fn an_error_text_is_truncated_and_has_no_nul_characters() {
        let failure = failure(Transient, Scope::Entry, "Odd\u{0}Code", &"a\u{0}b".repeat(1_000));
        assert_eq!(failure.code, "Odd Code");
        assert!(failure.detail.starts_with("a b") && failure.detail.len() == MAX_DETAIL_CHARS);
    }

    #[test]
    fn an_unknown_code_has_no_class() {
        for code in ["", "SomethingNew", "kms", "Ünbekannt"] {
            let class = class_of(code, Some("text"));
            assert!(class.is_none_or(|class| code == "kms" && class == DestinationFault), "{code}");
        }
    }

    /// Guarantee 5: wrong settings never make a message dead.
    #[test]
    fn an_invalid_parameter_of_the_destination_is_the_destinations_fault() {
        for (code, text) in [
            ("InvalidParameter", "Invalid parameter: TopicArn"),
            ("InvalidParameter", "Invalid parameter: TopicArn Reason: An ARN must have 6 elements"),
            (
                "InvalidParameterValue",
                "The request include parameter that is not valid for this queue type",
            ),
            ("InvalidParameterValue", "Value x for parameter QueueUrl is invalid."),
        ] {
            assert_eq!(class_of(code, Some(text)), Some(DestinationFault), "{text}");
        }
        // A quoted payload that mentions `TopicArn` is still the message's fault.
        let text = r#"Value {"TopicArn": 1} for parameter MessageBody is invalid."#;
        assert_eq!(class_of("InvalidParameterValue", Some(text)), Some(Permanent));
    }

    #[test]
    fn an_error_text_becomes_one_short_line_without_payload_or_signature() {
        let detail = |text: &str| failure(Permanent, Scope::Entry, "Code", text).detail;
        assert_eq!(
            detail(
                "Value {\"card\": 4111, \"for parameter \": 1} for parameter MessageBody is bad."
            ),
            "Value ... for parameter MessageBody is bad."
        );
        assert_eq!(
            detail("1 validation error detected: Value '[secret]' at 'entries' failed to satisfy"),
            "1 validation error detected: Value '...' at 'entries' failed to satisfy"
        );
        assert_eq!(
            detail("\n  The signature does not match.\n\nx-amz-security-token:secret\n"),
            "The signature does not match."
        );
        assert_eq!(detail(&"ü".repeat(600)), "ü".repeat(500));
    }

    #[test]
    fn a_code_loses_its_namespace_and_suffix_and_is_truncated() {
        let code = |code: &str| failure(Transient, Scope::Entry, code, "").code;
        assert_eq!(code("com.amazonaws.sqs#QueueDoesNotExist"), "QueueDoesNotExist");
        assert_eq!(code("AWS.SimpleQueueService.NonExistentQueue"), "NonExistentQueue");
        assert_eq!(code("InvalidParameterValueException"), "InvalidParameterValue");
        assert_eq!(code(""), "no_code");
        assert_eq!(code(&"x".repeat(100)), "x".repeat(64));
    }
}
