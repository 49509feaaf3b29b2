//! Checks the permission to send, with an empty batch. `outbox doctor` uses it.
//!
//! SQS answers such a request with `EmptyBatchRequest`. SNS documents the same, but speaks a
//! protocol that can't tell an empty list from a missing one, and may call a parameter missing or
//! invalid instead. A Custom Event Bus calls it `InvalidInput`. No service documents whether it
//! checks permissions first. So such an answer proves no permission, but a denial is certain.

use aws_sdk_sns::config::{Config, Region};
use outbox::Failure;

use crate::address;
use crate::request_error::RequestError;

/// The services' error code for an empty batch.
const NOTHING_TO_SEND: &str = "EmptyBatchRequest";

pub(crate) async fn queue(
    client: &aws_sdk_sqs::Client,
    queue_url: &str,
    region: Option<&str>,
) -> Result<(), RequestError> {
    let call = client.send_message_batch().queue_url(queue_url).set_entries(Some(Vec::new()));
    let mut call = call.customize();
    if let Some(config) = address::of(client, queue_url, region) {
        call = call.config_override(config);
    }
    Ok(call.send().await.map(drop)?)
}

pub(crate) async fn topic(
    client: &aws_sdk_sns::Client,
    topic_arn: &str,
    region: &str,
) -> Result<(), RequestError> {
    let call = client.publish_batch().topic_arn(topic_arn);
    let call = call.set_publish_batch_request_entries(Some(Vec::new())).customize();
    let config = Config::builder().region(Region::new(region.to_owned()));
    Ok(call.config_override(config).send().await.map(drop)?)
}

/// Returns the failure, unless the request was refused only for being empty.
pub(crate) fn refusal(answer: Result<(), RequestError>) -> Result<(), Failure> {
    let is_of_form =
        |error: &RequestError| error.code() == NOTHING_TO_SEND || error.may_be_one_entrys_fault();
    answer.or_else(|error| if is_of_form(&error) { Ok(()) } else { Err(error.into_failure()) })
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]
mod tests {
    use aws_sdk_sns::error::{ErrorMetadata, SdkError};
    use aws_sdk_sns::operation::publish_batch::PublishBatchError;
    use aws_smithy_runtime_api::client::orchestrator::HttpResponse;
    use aws_smithy_types::body::SdkBody;

    use super::*;

    #[test]
    fn an_error_counts_as_a_refusal_unless_it_is_about_the_empty_batch() {
        for (status, code, is_refusal) in [
            (400, "EmptyBatchRequest", false),
            (400, "InvalidParameter", false),
            (400, "MissingParameter", false),
            (400, "ValidationError", false),
            (400, "MalformedInput", false),
            (403, "AuthorizationError", true),
            (404, "NotFound", true),
            (400, "KMSAccessDenied", true),
            (503, "ServiceUnavailable", true),
        ] {
            let metadata = ErrorMetadata::builder().code(code).message("said").build();
            let response = HttpResponse::new(status.try_into().unwrap(), SdkBody::empty());
            let error = SdkError::service_error(PublishBatchError::generic(metadata), response);
            let refused = refusal(Err(RequestError::from(error)));
            assert_eq!(refused.is_err(), is_refusal, "{code}: {refused:?}");
        }
    }
}
