//! Reads a Custom Event Bus's subscribers, with their filters and delivery settings.

use std::time::Duration;

use aws_config::SdkConfig;
use aws_sdk_eventbridgev2::Client;
use aws_sdk_eventbridgev2::operation::describe_subscriber::DescribeSubscriberOutput;
use aws_sdk_eventbridgev2::types::{
    FilterConfiguration, FilterLanguage, FilterScope, InvocationType, OrderingType,
    SubscriberState, SubscriberSummary,
};
use futures_util::TryFutureExt;

use super::{Deadline, ListedItems, account_in};
use crate::filter::ReceiverFilter;
use crate::receiver::{Delivery, Receiver};
use crate::verdict::{Inactive, Place};

/// AWS's defaults for a retry policy.
const DEFAULT_RETRIES: u32 = 5;
const DEFAULT_MAX_AGE_SECONDS: u32 = 300;

pub(crate) async fn read(
    aws: &SdkConfig,
    bus_arn: &str,
    deadline: Deadline,
) -> ListedItems<Receiver> {
    let client = Client::new(aws);
    let page = |token| {
        let call = client.list_subscribers().event_bus_arn(bus_arn).set_next_token(token);
        call.send().map_ok(|page| (page.subscribers, page.next_token))
    };
    let mut listing = deadline.list("events:ListSubscribers", page).await;
    // Other accounts see only their own subscribers. So one of the owner's proves that the caller
    // is the owner.
    let is_owners =
        |it: &SubscriberSummary| it.subscriber_arn().and_then(account_in) == account_in(bus_arn);
    if listing.gap.is_none() && !listing.items.iter().any(is_owners) {
        listing.gap = Some("only the bus's owner can list other accounts' subscribers".to_owned());
    }
    listing.describe(|subscriber| describe(&client, subscriber, deadline)).await
}

async fn describe(client: &Client, subscriber: SubscriberSummary, deadline: Deadline) -> Receiver {
    let mut receiver = Receiver {
        name: format!("subscriber {}", subscriber.name().unwrap_or_default()),
        inactive: match (subscriber.revoked, subscriber.state()) {
            (Some(true), _) => Some(Inactive::Revoked),
            (_, Some(SubscriberState::Stopped)) => Some(Inactive::Stopped),
            _ => None,
        },
        is_fifo: subscriber.r#type == Some(OrderingType::Fifo),
        ..Receiver::default()
    };

    let call = client.describe_subscriber().set_subscriber_arn(subscriber.subscriber_arn);
    let settings = match deadline.call("events:DescribeSubscriber", Box::pin(call.send())).await {
        Ok(settings) => settings,
        Err(reason) => return Receiver { unread: Some(reason), ..receiver },
    };

    receiver.delivery = Some(delivery(&settings));
    if settings.point_in_time_configuration().is_some_and(|it| it.end_point.is_some()) {
        receiver.unread = Some("it gets only the events before its EndPoint".to_owned());
    }
    match settings.filter_configuration().map_or(Some(Vec::new()), filters) {
        Some(filters) => receiver.filters = filters,
        None => {
            receiver.unread =
                Some("its filter has a language or scope that we don't know".to_owned());
        }
    }
    receiver
}

/// `None` for an unknown language or scope.
fn filters(configuration: &FilterConfiguration) -> Option<Vec<ReceiverFilter>> {
    if configuration.language().is_some_and(|it| *it != FilterLanguage::EventBridgePattern) {
        return None;
    }
    let filters = configuration.filters().iter().map(|filter| {
        let place = match filter.scope {
            FilterScope::Data => Place::Event,
            FilterScope::Metadata => Place::Metadata,
            FilterScope::SystemMetadata => Place::SystemMetadata,
            _ => return None,
        };
        Some(ReceiverFilter::new(place, &filter.pattern))
    });
    filters.collect()
}

fn delivery(settings: &DescribeSubscriberOutput) -> Delivery {
    let count = |number: Option<i32>| u32::try_from(number?).ok();
    let (retry, invoke) = (settings.retry_policy(), settings.invoke_configuration());
    let max_age = retry.and_then(|it| count(it.max_event_age_in_seconds));
    let dead_letter_queue = settings.on_failure_configuration().and_then(|it| it.arn());
    let invocation = invoke.and_then(|it| it.lambda_parameters()?.invocation_type());
    Delivery {
        max_retries: retry.and_then(|it| count(it.max_retry_attempts)).unwrap_or(DEFAULT_RETRIES),
        max_age: Duration::from_secs(max_age.unwrap_or(DEFAULT_MAX_AGE_SECONDS).into()),
        has_dead_letter_queue: dead_letter_queue.is_some_and(|arn| !arn.is_empty()),
        is_lambda: invoke.is_some_and(|it| it.target_arn.split(':').nth(2) == Some("lambda")),
        is_synchronous: invocation == Some(&InvocationType::RequestResponse),
        max_batch_size: settings.batch_configuration().and_then(|it| count(it.max_batch_size)),
    }
}
