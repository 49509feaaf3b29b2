//! Reads the properties of a queue or topic, so that they can be compared with the settings.

use std::collections::HashMap;
use std::time::Duration;

use aws_sdk_sns::config::{Config, Region};
use aws_sdk_sns::types::Subscription;
use aws_sdk_sqs::types::QueueAttributeName;
use futures_util::future;

use crate::address;
use crate::request_error::RequestError;

/// The most subscriptions whose delivery and filter are read. Each takes one call.
const MOST_SUBSCRIPTIONS_READ: usize = 25;

/// What is known of a queue or topic.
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
    /// Confirmed subscriptions of a topic, up to 100; `None` for a queue.
    pub subscriptions: Option<usize>,
    /// How many of a topic's queues, up to 25, have raw delivery. `None` if they could not be read.
    pub raw_queues: Option<usize>,
    /// How many of a topic's subscriptions, up to 25, filter by the body. Also 0 if they could not
    /// be read.
    pub body_filters: usize,
}

/// The result of [`AwsPublisher::examine`](crate::AwsPublisher::examine).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inspection {
    /// What the queue or topic is like.
    pub properties: Properties,
    /// How many of a topic's subscriptions, up to 25, are queues. `None` if they could not be read.
    pub queues: Option<usize>,
    /// How many of a Classic bus's rules, up to 100, are enabled; `None` if they could not be
    /// listed.
    pub rules: Option<usize>,
    /// What a Custom Event Bus is like; `None` for any other target.
    pub custom_bus: Option<CustomBus>,
}

/// What is known of a Custom Event Bus.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CustomBus {
    /// Its state, such as `CREATING`, if it takes no events in that state.
    pub unusable_state: Option<String>,
    /// How many of its subscribers, on the first page of their list, are running; `None` if they
    /// could not be listed.
    pub subscribers: Option<usize>,
    /// How many of those deliver each group in order.
    pub fifo_subscribers: usize,
}

/// With raw delivery to all queues.
impl From<Properties> for Inspection {
    fn from(properties: Properties) -> Self {
        Self { queues: properties.raw_queues, properties, ..Self::default() }
    }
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
    let value = policy.split("\"deadLetterTargetArn\"").nth(1);
    let arn = value.and_then(|value| value.split('"').nth(1));
    arn.unwrap_or(policy).to_owned()
}

/// Reads a topic and then its subscriptions, which need other permissions.
pub(crate) async fn topic(
    client: &aws_sdk_sns::Client,
    topic_arn: &str,
    region: &str,
) -> Result<Inspection, RequestError> {
    let config = || Config::builder().region(Region::new(region.to_owned()));
    let call = client.get_topic_attributes().topic_arn(topic_arn).customize();
    let attributes = call.config_override(config()).send().await?.attributes.unwrap_or_default();

    let call = client.list_subscriptions_by_topic().topic_arn(topic_arn).customize();
    let listed = call.config_override(config()).send().await.ok();
    let listed = listed.map(|listed| listed.subscriptions.unwrap_or_default());
    let confirmed: Option<Vec<_>> =
        listed.map(|listed| listed.into_iter().filter(is_confirmed).collect());

    let reported_count =
        attributes.get("SubscriptionsConfirmed").and_then(|count| count.parse().ok());
    let subscriptions = confirmed.as_ref().map(Vec::len).or(reported_count);
    let forms = match confirmed {
        Some(confirmed) => read_subscriptions(client, config, confirmed).await,
        None => None,
    };
    let count = |is_one: fn(&SubscriptionForm) -> bool| {
        forms.as_ref().map(|forms| forms.iter().filter(|form| is_one(form)).count())
    };
    let properties = Properties {
        subscriptions,
        raw_queues: count(|form| form.is_queue && form.is_raw),
        body_filters: count(|form| form.filters_by_body).unwrap_or_default(),
        ..common(&attributes)
    };
    let queues = count(|form| form.is_queue);
    Ok(Inspection { properties, queues, ..Inspection::default() })
}

/// An unconfirmed subscription has a word in place of its ARN.
pub(crate) fn is_confirmed(subscription: &Subscription) -> bool {
    subscription.subscription_arn.as_deref().is_some_and(|arn| arn.starts_with("arn:"))
}

/// What a subscription gets of a message.
struct SubscriptionForm {
    is_queue: bool,
    is_raw: bool,
    filters_by_body: bool,
}

fn is_queue(subscription: &Subscription) -> bool {
    subscription.protocol.as_deref() == Some("sqs")
}

/// Reads the subscriptions, queues first. `None` if any request fails.
async fn read_subscriptions(
    client: &aws_sdk_sns::Client,
    config: impl Fn() -> aws_sdk_sns::config::Builder,
    mut confirmed: Vec<Subscription>,
) -> Option<Vec<SubscriptionForm>> {
    confirmed.sort_by_key(|subscription| !is_queue(subscription));
    let reads = confirmed.into_iter().take(MOST_SUBSCRIPTIONS_READ).map(async |subscription| {
        let is_queue = is_queue(&subscription);
        let call = client.get_subscription_attributes();
        let call = call.set_subscription_arn(subscription.subscription_arn).customize();
        let attributes = call.config_override(config()).send().await.ok()?.attributes?;
        let is = |name: &str, value: &str| attributes.get(name).is_some_and(|it| it == value);
        Some(SubscriptionForm {
            is_queue,
            is_raw: is("RawMessageDelivery", "true"),
            // The scope stays set after its policy is removed.
            filters_by_body: attributes.contains_key("FilterPolicy")
                && is("FilterPolicyScope", "MessageBody"),
        })
    });
    future::join_all(reads).await.into_iter().collect()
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
