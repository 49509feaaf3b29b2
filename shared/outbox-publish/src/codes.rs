//! The class of each error code of SQS, SNS and event buses. `make docs` fails if `meaning.rs` of
//! `outbox-ops` lacks one.
//!
//! The codes come from the SDKs' error types for `SendMessageBatch`, `PublishBatch` and
//! `PutEvents`, from all versions of the pages "Common errors" for SQS, SNS and STS, and from the
//! SDK's list of throttling codes. `classify.rs` recognises KMS codes by their prefix.

use outbox::{AWS_FAULT_CODES, FailureClass, RELAY_FAULT_CODES};

use FailureClass::{DestinationFault, Permanent, Throttled, Transient};

/// Error codes of SQS, SNS and event buses by class, without their namespace and without a final
/// `Exception`.
pub const CODES: &[(FailureClass, &[&str])] = &[
    (
        Throttled,
        &[
            "BandwidthLimitExceeded",
            "EC2Throttled",
            "LimitExceeded",
            "OverLimit",
            "PriorRequestNotComplete",
            "ProvisionedThroughputExceeded",
            "RequestLimitExceeded",
            "RequestThrottled",
            "SlowDown",
            "Throttled",
            "Throttling",
            "TooManyRequests",
            "TransactionInProgress",
        ],
    ),
    (
        DestinationFault,
        &[
            // The queue or topic.
            "EndpointDisabled",
            "InvalidAccountId",
            "InvalidAddress",
            "InvalidState",
            "NonExistentQueue",
            "NotFound",
            "PlatformApplicationDisabled",
            "QueueDeletedRecently",
            "QueueDoesNotExist",
            "ResourceNotFound",
            "UnsupportedOperation",
            // Permissions and the account.
            "AccessDenied",
            "AccessFailure",
            "AuthorizationError",
            "InvalidSecurity",
            "NotAuthorized",
            "NotAuthorizedForSource",
            "NotSignedUp",
            "OptInRequired",
            "RegionDisabled",
            "SubscriptionRequired",
            "UnauthorizedOperation",
            // An endpoint of something else, or of another version.
            "InvalidAction",
            "InvalidHttpRequest",
            "InvalidURI",
            "MalformedHttpRequest",
            "MalformedQueryString",
            "MissingAction",
            "NoSuchVersion",
            "UnknownOperation",
        ],
    ),
    // Credentials, signature and clock: the relay's own.
    (DestinationFault, RELAY_FAULT_CODES),
    (
        Permanent,
        &[
            "BatchRequestTooLong",
            "InvalidArgument",
            "InvalidAttributeName",
            "InvalidAttributeValue",
            "InvalidInput",
            "InvalidMessageContents",
            "InvalidParameter",
            "InvalidParameterCombination",
            "InvalidParameterValue",
            "MalformedDetail",
            "MessageTooLong",
            "MissingParameter",
            "MissingRequiredParameter",
            "ParameterValueInvalid",
            "RedactionFailure",
            "RequestEntityTooLarge",
            "Validation",
            "ValidationError",
        ],
    ),
    (Transient, AWS_FAULT_CODES),
    (
        Transient,
        &[
            // A bus may forbid one type and take the others, so this is not a fault of the
            // destination.
            "NotAuthorizedForDetailType",
            // Bugs in this crate or the packer. No message may die of them.
            "BatchEntryIdsNotDistinct",
            "EmptyBatchRequest",
            "InvalidBatchEntryId",
            "TooManyEntriesInBatchRequest",
        ],
    ),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::classify::{bare, class_of, failure};

    /// Spellings differ by protocol and by API version.
    #[test]
    fn every_spelling_of_an_error_has_the_same_class() {
        for (class, spellings) in [
            // A missing queue or topic: JSON with and without its namespace, query, and SNS.
            (DestinationFault, "QueueDoesNotExist com.amazonaws.sqs#QueueDoesNotExist"),
            (DestinationFault, "AWS.SimpleQueueService.NonExistentQueue NonExistentQueue"),
            (
                DestinationFault,
                "com.amazonaws.sqs#QueueDoesNotExist:http://internal.amazon.com/coral/x/",
            ),
            (
                DestinationFault,
                "NotFound NotFoundException ResourceNotFoundException InvalidAddress",
            ),
            (DestinationFault, "AWS.SimpleQueueService.QueueDeletedRecently QueueDeletedRecently"),
            (DestinationFault, "AWS.SimpleQueueService.UnsupportedOperation UnsupportedOperation"),
            // Permissions.
            (
                DestinationFault,
                "AccessDenied AccessDeniedException com.amazonaws.sqs#AccessDeniedException",
            ),
            (
                DestinationFault,
                "AuthorizationError AuthorizationErrorException AccessFailure NotAuthorized",
            ),
            (DestinationFault, "OptInRequired InvalidSecurity RegionDisabledException"),
            // KMS keys.
            (
                DestinationFault,
                "KMS.DisabledException KMSDisabled KMSDisabledException KmsDisabled",
            ),
            (DestinationFault, "KMS.AccessDeniedException KMSAccessDenied KmsAccessDenied"),
            (DestinationFault, "KMS.InvalidStateException KMSInvalidState KmsInvalidState"),
            (DestinationFault, "KMS.InvalidKeyUsageException KmsInvalidKeyUsage"),
            (DestinationFault, "KMS.NotFoundException KMSNotFound KmsNotFound"),
            (DestinationFault, "KMS.OptInRequired KMSOptInRequired KmsOptInRequired"),
            (
                Throttled,
                "KMS.ThrottlingException KMSThrottling KMSThrottlingException KmsThrottled",
            ),
            // The endpoint is not SQS or SNS.
            (
                DestinationFault,
                "InvalidAction UnknownOperationException MalformedHttpRequestException",
            ),
            // Throttling.
            (
                Throttled,
                "RequestThrottled com.amazonaws.sqs#RequestThrottled RequestThrottledException",
            ),
            (Throttled, "Throttling ThrottlingException Throttled ThrottledException SlowDown"),
            (Throttled, "OverLimit AWS.SimpleQueueService.OverLimit TooManyRequestsException"),
            // An invalid message.
            (Permanent, "InvalidMessageContents com.amazonaws.sqs#InvalidMessageContents"),
            (Permanent, "BatchRequestTooLong AWS.SimpleQueueService.BatchRequestTooLong"),
            (
                Permanent,
                "BatchRequestTooLongException RequestEntityTooLargeException MessageTooLong",
            ),
            (
                Permanent,
                "InvalidParameterValue InvalidParameterValueException ParameterValueInvalid",
            ),
            (
                Permanent,
                "InvalidParameter InvalidParameterException ValidationException ValidationError",
            ),
            (Permanent, "InvalidAttributeValue InvalidAttributeName MissingParameter"),
            // A transient failure of the service.
            (
                Transient,
                "InternalError AWS.SimpleQueueService.InternalError InternalErrorException",
            ),
            (Transient, "InternalFailure InternalServerError InternalServerException"),
            (Transient, "ServiceUnavailable ServiceUnavailableException RequestTimeoutException"),
            // A bug in the relay.
            (
                Transient,
                "AWS.SimpleQueueService.TooManyEntriesInBatchRequest TooManyEntriesInBatchRequest",
            ),
            (
                Transient,
                "AWS.SimpleQueueService.BatchEntryIdsNotDistinct EmptyBatchRequestException",
            ),
        ] {
            for code in spellings.split(' ') {
                assert_eq!(class_of(code, None), Some(class), "{code}");
            }
        }
    }

    #[test]
    fn rejected_credentials_are_the_relays_fault_in_every_spelling() {
        let spellings = [
            "ExpiredToken ExpiredTokenException RequestExpired TokenRefreshRequired",
            "InvalidClientTokenId InvalidAccessKeyId UnrecognizedClientException",
            "SignatureDoesNotMatch InvalidSignatureException IncompleteSignature",
            "MissingAuthenticationToken MissingAuthenticationTokenException AuthFailure",
            "InvalidIdentityToken InvalidIdentityTokenException RequestTimeTooSkewed",
        ];
        for code in spellings.iter().flat_map(|codes| codes.split(' ')) {
            let class = class_of(code, None).expect(code);
            assert!(failure(class, outbox::Scope::Request, code, "").is_relay_fault(), "{code}");
        }
    }

    #[test]
    fn the_sdks_throttling_and_transient_codes_have_the_same_class_here() {
        use aws_runtime::retries::classifiers::{THROTTLING_ERRORS, TRANSIENT_ERRORS};
        for (codes, class) in [(THROTTLING_ERRORS, Throttled), (TRANSIENT_ERRORS, Transient)] {
            for code in codes {
                assert_eq!(class_of(code, None), Some(class), "{code}");
            }
        }
    }

    #[test]
    fn the_table_lists_each_code_once_without_namespace_or_suffix() {
        let mut codes: Vec<_> = CODES.iter().flat_map(|(_, codes)| *codes).collect();
        assert!(codes.iter().all(|code| bare(code) == **code && !code.starts_with("KMS")));
        let count = codes.len();
        codes.sort_unstable();
        codes.dedup();
        assert_eq!(codes.len(), count);
    }
}
