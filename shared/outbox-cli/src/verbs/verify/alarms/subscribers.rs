//! Whether a topic has a subscriber that is confirmed, wants an alarm's notification, and admits
//! SNS.

use std::time::Duration;

use aws_sdk_cloudwatch::types::MetricAlarm;
use aws_sdk_lambda::operation::get_policy::GetPolicyError;
use outbox::{Destination, Target};
use outbox_publish::stack::{AccessRules, aws_failure};
use outbox_receivers::{Receiver, Receivers, Verdict};
use serde_json::json;

use super::obstacle::Obstacle;
use super::policy::ServiceCall;
use super::{Stack, account_in, service_in};
use crate::verbs::verify::stack::Described;

const SNS: &str = "sns.amazonaws.com";
const TIME_TO_LIST: Duration = Duration::from_secs(30);

pub(super) struct Subscribers<'a> {
    topic: &'a str,
    receivers: Receivers,
    /// For each receiver, what stops SNS from delivering to it.
    at_endpoints: Vec<Option<Obstacle>>,
}

impl<'a> Subscribers<'a> {
    pub(super) async fn read(stack: &Stack, topic: &'a str) -> Result<Self, String> {
        let target = Target::parse(topic).map_err(|error| error.to_string())?;
        let receivers =
            Receivers::read(&stack.aws, &Destination::new("alarms", target), TIME_TO_LIST).await;
        let receivers = receivers.ok_or_else(|| format!("{topic} is not a topic"))?;
        if let ([], Some(cause)) = (receivers.list(), receivers.gap()) {
            return Err(cause.to_owned());
        }
        let mut at_endpoints = Vec::new();
        for receiver in receivers.list() {
            at_endpoints.push(check_endpoint(stack, topic, receiver).await);
        }
        Ok(Self { topic, receivers, at_endpoints })
    }

    /// `None` if at least one subscriber gets that alarm.
    pub(super) fn obstacle(&self, alarm: &MetricAlarm) -> Option<Obstacle> {
        let topic = self.topic;
        let mut obstacles = Vec::new();
        for (receiver, at_endpoint) in self.receivers.list().iter().zip(&self.at_endpoints) {
            if receiver.inactive.is_none() {
                obstacles.push(worse(check_filter(receiver, alarm), at_endpoint.clone())?);
            }
        }
        obstacles.extend(self.receivers.gap().map(|gap| Obstacle::Possible(gap.to_owned())));
        let mildest = obstacles.into_iter().min_by_key(Obstacle::is_certain);
        Some(mildest.unwrap_or_else(|| {
            Obstacle::Certain(match self.receivers.list() {
                [] => format!(
                    "it has no subscriber. Run aws sns subscribe --topic-arn {topic} --protocol email --notification-endpoint ADDRESS"
                ),
                _ => format!("no subscription of {topic} is confirmed. Open the link in the mail that AWS sent"),
            })
        }))
    }
}

fn worse(first: Option<Obstacle>, second: Option<Obstacle>) -> Option<Obstacle> {
    first.into_iter().chain(second).max_by_key(Obstacle::is_certain)
}

fn check_filter(receiver: &Receiver, alarm: &MetricAlarm) -> Option<Obstacle> {
    let known_fields = json!({
        "AlarmName": alarm.alarm_name(),
        "AlarmArn": alarm.alarm_arn(),
        "AlarmDescription": alarm.alarm_description(),
        "AWSAccountId": alarm.alarm_arn().and_then(account_in),
        "NewStateValue": "ALARM",
    });
    let name = &receiver.name;
    match receiver.judge_notification(known_fields) {
        Verdict::Matches => None,
        Verdict::CantTell(doubt) => {
            Some(Obstacle::Possible(format!("a filter of {name} may drop alarms ({doubt})")))
        }
        miss => Some(Obstacle::Certain(format!(
            "the filter of {name} drops alarms ({miss}). Change its FilterPolicy, or add a subscriber without one"
        ))),
    }
}

/// A mailbox or URL has shown that it is reachable by confirming. Other endpoints are subscribed
/// without a test.
async fn check_endpoint(stack: &Stack, topic: &str, receiver: &Receiver) -> Option<Obstacle> {
    let name = &receiver.name;
    if name.starts_with("email") || name.starts_with("http") {
        return None;
    }

    let unchecked = format!("delivery to {name} was not checked");
    let resource = receiver.endpoint_arn.as_deref().unwrap_or_default();
    let (action, access) = match service_in(resource) {
        _ if resource.split(':').nth(3) != Some(&stack.region()) => {
            return Some(Obstacle::Possible(unchecked));
        }
        Some("sqs") => ("sqs:SendMessage", queue_access(stack, resource).await),
        Some("lambda") => ("lambda:InvokeFunction", function_access(stack, resource).await),
        _ => return Some(Obstacle::Possible(unchecked)),
    };

    match access {
        Ok(Some(AccessRules { policy, key })) => {
            let call = ServiceCall { service: SNS, source_arn: topic, action, resource };
            let in_key = key.map(|key| Obstacle::in_key(&key, resource, SNS));
            worse(in_key, Obstacle::in_policy(policy.as_deref(), &call))
        }
        Ok(None) => Some(Obstacle::Certain(format!(
            "the subscriber {resource} does not exist, or has no policy. Create it, and allow {action} for {SNS}"
        ))),
        Err(cause) => Some(Obstacle::Possible(format!("{unchecked}: {cause}"))),
    }
}

/// SQS may call a queue missing if it is only forbidden: in a look-up by name, and in another
/// account. So the URL is made from that of the stack's own queue.
async fn queue_access(stack: &Stack, arn: &str) -> Described<AccessRules> {
    let own_url = stack.probe_queue.clone()?.unwrap_or_default();
    let (account_url, _) = own_url.rsplit_once('/').unwrap_or_default();
    if account_url.rsplit('/').next() != account_in(arn) {
        return Err("it is in another account".to_owned());
    }
    let (_, name) = arn.rsplit_once(':').unwrap_or_default();
    stack.queues.queue_access(&format!("{account_url}/{name}")).await
}

/// Lambda gives the same error for a missing function and a missing policy.
async fn function_access(stack: &Stack, arn: &str) -> Described<AccessRules> {
    match Box::pin(stack.lambda.get_policy().function_name(arn).send()).await {
        Ok(found) => Ok(Some(AccessRules { policy: found.policy, key: None })),
        Err(error) => match error.as_service_error() {
            Some(GetPolicyError::ResourceNotFoundException(_)) => Ok(None),
            _ => Err(aws_failure("lambda:GetPolicy", &error)),
        },
    }
}
