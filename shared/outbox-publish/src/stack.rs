//! Reads a stack's own queues and its alarms' topics, for `outbox verify`.

use std::error::Error;
use std::iter;

use aws_config::SdkConfig;
use aws_sdk_sns::operation::get_topic_attributes::GetTopicAttributesError;
use aws_sdk_sqs::error::ProvideErrorMetadata;
use aws_sdk_sqs::operation::get_queue_attributes::GetQueueAttributesError;
use aws_sdk_sqs::operation::get_queue_url::GetQueueUrlError;
use aws_sdk_sqs::types::{MessageSystemAttributeName, QueueAttributeName};

/// Each method fails with the sentence of [`aws_failure`].
#[derive(Debug)]
pub struct StackQueues {
    sqs: aws_sdk_sqs::Client,
    sns: aws_sdk_sns::Client,
}

/// What decides who may send to a topic or queue.
#[derive(Debug)]
pub struct AccessRules {
    /// Its policy, as JSON.
    pub policy: Option<String>,
    /// The id, alias or ARN of its KMS key.
    pub key: Option<String>,
}

impl AccessRules {
    fn from_attributes(get: impl Fn(&str) -> Option<String>) -> Self {
        let non_empty = |name| get(name).filter(|value| !value.is_empty());
        Self { policy: non_empty("Policy"), key: non_empty("KmsMasterKeyId") }
    }
}

impl StackQueues {
    /// Touches no network.
    pub fn new(aws: &SdkConfig) -> Self {
        Self { sqs: aws_sdk_sqs::Client::new(aws), sns: aws_sdk_sns::Client::new(aws) }
    }

    /// The URL of the queue with that name, if there is one.
    pub async fn find(&self, name: &str) -> Result<Option<String>, String> {
        match Box::pin(self.sqs.get_queue_url().queue_name(name).send()).await {
            Ok(found) => Ok(found.queue_url),
            Err(error)
                if error
                    .as_service_error()
                    .is_some_and(GetQueueUrlError::is_queue_does_not_exist) =>
            {
                Ok(None)
            }
            Err(error) => Err(aws_failure("sqs:GetQueueUrl", &error)),
        }
    }

    /// Roughly how many messages it has, including those that are being read.
    pub async fn count(&self, url: &str) -> Result<u64, String> {
        let call = (self.sqs.get_queue_attributes().queue_url(url))
            .attribute_names(QueueAttributeName::ApproximateNumberOfMessages)
            .attribute_names(QueueAttributeName::ApproximateNumberOfMessagesNotVisible);
        let answer = Box::pin(call.send()).await;
        let answer = answer.map_err(|error| aws_failure("sqs:GetQueueAttributes", &error))?;
        let counts = answer.attributes.unwrap_or_default().into_values();
        Ok(counts.filter_map(|count| count.parse::<u64>().ok()).sum())
    }

    /// Waits a few seconds for the message with this body, and deletes it. Returns when SQS
    /// accepted it, in milliseconds since 1970.
    pub async fn take(&self, url: &str, body: &str) -> Result<Option<i64>, String> {
        Ok(self.take_any(url, |found| found == body).await?.pop().map(|(_, sent_ms)| sent_ms))
    }

    /// The same for several bodies at once. Returns each with its time.
    pub async fn take_any(
        &self,
        url: &str,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<(String, i64)>, String> {
        // Another message may be the probe of someone else, so it is hidden only briefly.
        let call = (self.sqs.receive_message().queue_url(url))
            .max_number_of_messages(10)
            .wait_time_seconds(3)
            .visibility_timeout(1)
            .message_system_attribute_names(MessageSystemAttributeName::SentTimestamp);
        let answer = Box::pin(call.send()).await;
        let answer = answer.map_err(|error| aws_failure("sqs:ReceiveMessage", &error))?;

        let mut taken = Vec::new();
        for message in answer.messages() {
            let Some(body) = message.body().filter(|body| is_wanted(body)) else { continue };
            let delete = self.sqs.delete_message().queue_url(url);
            // If this fails, the queue drops the message after its retention.
            _ = Box::pin(delete.set_receipt_handle(message.receipt_handle.clone()).send()).await;

            let sent = message
                .attributes()
                .and_then(|it| it.get(&MessageSystemAttributeName::SentTimestamp));
            let sent_ms =
                sent.and_then(|ms| ms.parse().ok()).ok_or("SQS left out SentTimestamp")?;
            taken.push((body.to_owned(), sent_ms));
        }
        Ok(taken)
    }

    /// `None` if the topic doesn't exist.
    pub async fn topic_access(&self, arn: &str) -> Result<Option<AccessRules>, String> {
        match Box::pin(self.sns.get_topic_attributes().topic_arn(arn).send()).await {
            Ok(topic) => Ok(Some(AccessRules::from_attributes(|name| {
                topic.attributes()?.get(name).cloned()
            }))),
            Err(error) => match error.as_service_error() {
                Some(GetTopicAttributesError::NotFoundException(_)) => Ok(None),
                _ => Err(aws_failure("sns:GetTopicAttributes", &error)),
            },
        }
    }

    /// `None` if the queue doesn't exist.
    pub async fn queue_access(&self, url: &str) -> Result<Option<AccessRules>, String> {
        let call = self.sqs.get_queue_attributes().queue_url(url);
        match Box::pin(call.attribute_names(QueueAttributeName::All).send()).await {
            Ok(queue) => Ok(Some(AccessRules::from_attributes(|name| {
                queue.attributes()?.get(&QueueAttributeName::from(name)).cloned()
            }))),
            Err(error) => match error.as_service_error() {
                Some(GetQueueAttributesError::QueueDoesNotExist(_)) => Ok(None),
                _ => Err(aws_failure("sqs:GetQueueAttributes", &error)),
            },
        }
    }
}

/// Says why a call with the operator's credentials failed. `action` is its name in IAM.
pub fn aws_failure(action: &str, error: &(impl ProvideErrorMetadata + Error)) -> String {
    match error.code() {
        Some(code) if code.contains("AccessDenied") || code == "AuthorizationError" => {
            format!(
                "your AWS credentials lack {action}: check AWS_PROFILE, or ask for that permission"
            )
        }
        Some(code) if code.contains("Token") || code == "UnrecognizedClientException" => {
            format!("AWS refused your credentials ({code}): sign in again, or check AWS_PROFILE")
        }
        Some(code) => {
            format!("{action} failed with {code}: {}", error.message().unwrap_or("no message"))
        }
        None => {
            let innermost = iter::successors(error.source(), |&source| source.source()).last();
            let cause = innermost.map_or_else(|| error.to_string(), ToString::to_string);
            format!("{action} got no answer ({cause}): check your network")
        }
    }
}
