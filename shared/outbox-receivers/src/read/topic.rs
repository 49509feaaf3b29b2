//! Reads a topic's subscriptions and their filter policies.

use aws_config::SdkConfig;
use aws_sdk_sns::Client;
use aws_sdk_sns::types::Subscription;
use futures_util::TryFutureExt;

use super::{Deadline, ListedItems};
use crate::filter::ReceiverFilter;
use crate::receiver::{self, Receiver};
use crate::verdict::{Inactive, Place};

pub(crate) async fn read(
    aws: &SdkConfig,
    topic_arn: &str,
    deadline: Deadline,
) -> ListedItems<Receiver> {
    let client = Client::new(aws);
    let page = |token| {
        let call = client.list_subscriptions_by_topic().topic_arn(topic_arn).set_next_token(token);
        call.send().map_ok(|page| (page.subscriptions, page.next_token))
    };
    let mut listing = deadline.list("sns:ListSubscriptionsByTopic", page).await;
    listing.items.retain(|it| it.subscription_arn() != Some("Deleted"));
    listing.describe(|subscription| describe(&client, subscription, deadline)).await
}

async fn describe(client: &Client, subscription: Subscription, deadline: Deadline) -> Receiver {
    let endpoint_arn = subscription.endpoint.clone().filter(|it| it.starts_with("arn:"));
    let mut receiver = Receiver { name: name(&subscription), endpoint_arn, ..Receiver::default() };
    let Some(arn) = arn(&subscription) else {
        return Receiver { inactive: Some(Inactive::Unconfirmed), ..receiver };
    };

    let call = Box::pin(client.get_subscription_attributes().subscription_arn(arn).send());
    let attributes = match deadline.call("sns:GetSubscriptionAttributes", call).await {
        Ok(output) => output.attributes.unwrap_or_default(),
        Err(reason) => return Receiver { unread: Some(reason), ..receiver },
    };

    let get = |name: &str| attributes.get(name).map(String::as_str).filter(|it| !it.is_empty());
    if get("PendingConfirmation") == Some("true") {
        receiver.inactive = Some(Inactive::Unconfirmed);
    }
    receiver.subscription = Some(receiver::Subscription {
        is_queue: subscription.protocol() == Some("sqs"),
        is_raw: get("RawMessageDelivery") == Some("true"),
        // The scope stays set after its policy is removed.
        filters_by_body: get("FilterPolicy").and(get("FilterPolicyScope")) == Some("MessageBody"),
    });
    if let Some(policy) = get("FilterPolicy") {
        match get("FilterPolicyScope") {
            None | Some("MessageAttributes") => {
                receiver.filters.push(ReceiverFilter::new(Place::Attribute, policy));
            }
            Some("MessageBody") => receiver.filters.push(ReceiverFilter::new(Place::Body, policy)),
            Some(_) => {
                receiver.unread = Some("its filter has a scope that we don't know".to_owned());
            }
        }
    }
    receiver
}

/// An unconfirmed subscription has a word in place of its ARN.
fn arn(subscription: &Subscription) -> Option<&str> {
    subscription.subscription_arn().filter(|arn| arn.starts_with("arn:"))
}

/// An endpoint that is no ARN may hold a password or a person's address, so the subscription's id
/// stands for it.
fn name(subscription: &Subscription) -> String {
    let protocol = subscription.protocol().unwrap_or_default();
    let endpoint = subscription.endpoint().filter(|it| it.starts_with("arn:"));
    let resource = endpoint.and_then(|arn| arn.splitn(6, ':').nth(5));
    match (resource, arn(subscription).and_then(|arn| arn.rsplit(':').next())) {
        (Some(resource), _) => format!("{protocol} {}", resource.trim_start_matches("function:")),
        (None, Some(id)) => format!("{protocol} subscription {id}"),
        (None, None) => format!("{protocol} subscription"),
    }
}
