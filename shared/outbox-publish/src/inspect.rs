//! Reads the properties of a target, so that they can be compared with the settings.

use std::collections::HashMap;
use std::time::Duration;

use aws_sdk_sns::config::{Config, Region};
use aws_sdk_sqs::types::QueueAttributeName;

use crate::address;
use crate::request_error::RequestError;

/// What is known of a queue, topic or bus.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties {
    /// Its `MaximumMessageSize` in bytes. A topic reports none unless one was set.
    pub max_bytes: Option<usize>,
    /// Whether it is FIFO.
    pub is_fifo: bool,
    /// Whether it derives deduplication ids from bodies.
    pub content_based_deduplication: bool,
    /// The KMS key that encrypts it; `None` also for the encryption that needs no permission.
    pub kms_key: Option<String>,
    /// Whether a queue is encrypted with keys of SQS itself, which needs no permission.
    pub has_sqs_key: bool,
    /// What a queue does with its messages; `None` for a topic.
    pub keeping: Option<Keeping>,
    /// How many confirmed subscriptions a topic reports.
    pub subscriptions: Option<usize>,
    /// A Custom Event Bus's state, such as `CREATING`, if it takes no events in that state.
    pub unusable_state: Option<String>,
}

/// How a queue keeps messages. A value that it doesn't report is `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keeping {
    /// ARN of its dead-letter queue.
    pub dead_letter_queue: Option<String>,
    /// How long a message that nobody deletes stays.
    pub retention: Option<Duration>,
    /// How long each message is withheld at first.
    pub delay: Option<Duration>,
    /// How long a message that was received is hidden.
    pub visibility_timeout: Option<Duration>,
}

pub(crate) async fn queue(
    client: &aws_sdk_sqs::Client,
    queue_url: &str,
    region: Option<&str>,
) -> Result<Properties, RequestError> {
    let mut call = client
        .get_queue_attributes()
        .queue_url(queue_url)
        .attribute_names(QueueAttributeName::All)
        .customize();
    if let Some(config) = address::of(client, queue_url, region) {
        call = call.config_override(config);
    }
    let attributes = call.send().await?.attributes.unwrap_or_default();
    let attributes: HashMap<String, String> =
        attributes.into_iter().map(|(name, value)| (name.as_str().to_owned(), value)).collect();
    Ok(Properties { keeping: Some(keeping(&attributes)), ..common(&attributes) })
}

fn keeping(attributes: &HashMap<String, String>) -> Keeping {
    let seconds = |name| Some(Duration::from_secs(attributes.get(name)?.parse().ok()?));
    Keeping {
        dead_letter_queue: attributes.get("RedrivePolicy").map(|policy| dead_letter_queue(policy)),
        retention: seconds("MessageRetentionPeriod"),
        delay: seconds("DelaySeconds"),
        visibility_timeout: seconds("VisibilityTimeout"),
    }
}

/// The queue's ARN in a redrive policy's JSON, or the whole policy if it has none.
fn dead_letter_queue(policy: &str) -> String {
    let parsed: serde_json::Value = serde_json::from_str(policy).unwrap_or_default();
    parsed["deadLetterTargetArn"].as_str().unwrap_or(policy).to_owned()
}

pub(crate) async fn topic(
    client: &aws_sdk_sns::Client,
    topic_arn: &str,
    region: &str,
) -> Result<Properties, RequestError> {
    let config = Config::builder().region(Region::new(region.to_owned()));
    let call = client.get_topic_attributes().topic_arn(topic_arn).customize();
    let attributes = call.config_override(config).send().await?.attributes.unwrap_or_default();
    let subscriptions = attributes.get("SubscriptionsConfirmed").and_then(|it| it.parse().ok());
    Ok(Properties { subscriptions, ..common(&attributes) })
}

/// The attributes that have the same names in both services.
fn common(attributes: &HashMap<String, String>) -> Properties {
    let is_true = |name| attributes.get(name).is_some_and(|value| value == "true");
    Properties {
        max_bytes: attributes.get("MaximumMessageSize").and_then(|bytes| bytes.parse().ok()),
        is_fifo: is_true("FifoQueue") || is_true("FifoTopic"),
        content_based_deduplication: is_true("ContentBasedDeduplication"),
        has_sqs_key: is_true("SqsManagedSseEnabled"),
        kms_key: attributes.get("KmsMasterKeyId").filter(|key| !key.is_empty()).cloned(),
        ..Properties::default()
    }
}
