//! Predicting which subscriptions of a topic, or rules of a Classic bus, would receive a message.

use std::time::Duration;

use aws_sdk_eventbridge::types::{RuleState, Target};
use outbox::{Destination, Message};
use outbox_receivers::{Audience, Receivers, Reception, SdkConfig};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Bus, Queue, Topic, destinations};
use serde_json::{Value, json};
use uuid::Uuid;

mod custom_bus;
mod generated;

const QUEUES: &str = "arn:aws:sqs:us-east-1:000000000000";

fn destination(arn: &str) -> Destination {
    Destination::new("orders", outbox::Target::parse(arn).unwrap())
}

fn message(payload: &Value, headers: &Value) -> Message {
    Message {
        id: 1,
        message_id: Uuid::new_v4(),
        row_message_id: Uuid::new_v4(),
        destination: "orders".into(),
        message_type: "order.placed".into(),
        message_group: None,
        payload: payload.to_string(),
        content_type: "application/json".into(),
        headers: headers.to_string(),
        correlation_id: None,
        traceparent: None,
        tracestate: None,
        created_at: None,
        attempts: 1,
        lost_claims: 0,
        was_alone: false,
        has_failed: false,
    }
}

fn order() -> Message {
    let headers = json!({"count": 5, "digits": "5"});
    Message { message_group: Some("g".into()), ..message(&json!({"total": 1.5}), &headers) }
}

async fn read(aws: &SdkConfig, arn: &str) -> Receivers {
    Receivers::read(aws, &destination(arn), Duration::from_mins(2)).await.unwrap()
}

async fn check(receivers: &mut Receivers, arn: &str, message: Message) -> Reception {
    receivers.check(&destinations([destination(arn)]).wire(message, None).unwrap()).await
}

async fn check_order(aws: &SdkConfig, arn: &str) -> Reception {
    check(&mut read(aws, arn).await, arn, order()).await
}

fn lines(reception: &Reception) -> Vec<String> {
    let lines = reception.answers.iter().map(|it| format!("{}: {}", it.receiver, it.verdict));
    let mut lines: Vec<_> = lines.collect();
    lines.sort();
    lines
}

/// Sets up subscriptions and rules on the emulator.
struct Setup {
    sns: aws_sdk_sns::Client,
    events: aws_sdk_eventbridge::Client,
}

impl Setup {
    fn new() -> Self {
        let aws = Queue::sdk_config();
        Self { sns: aws_sdk_sns::Client::new(&aws), events: aws_sdk_eventbridge::Client::new(&aws) }
    }

    async fn subscribe(&self, topic: &Topic, queue: &str, scope: &str, policy: &Value) {
        let call = (self.sns.subscribe().topic_arn(topic.arn()))
            .protocol("sqs")
            .endpoint(format!("{QUEUES}:{queue}"))
            .attributes("FilterPolicyScope", scope)
            .attributes("FilterPolicy", policy.to_string());
        call.send().await.unwrap();
    }

    async fn add_rule(&self, bus: &Bus, name: &str, pattern: &Value, state: RuleState) {
        let call = self.events.put_rule().event_bus_name(last_part(&bus.arn())).name(name);
        call.event_pattern(pattern.to_string()).state(state).send().await.unwrap();
    }

    /// The target is the queue with the rule's name.
    async fn add_target(&self, bus: &Bus, rule: &str) {
        let target = Target::builder().id("queue").arn(format!("{QUEUES}:{rule}")).build().unwrap();
        let call = self.events.put_targets().event_bus_name(last_part(&bus.arn())).rule(rule);
        call.targets(target).send().await.unwrap();
    }
}

fn last_part(address: &str) -> &str {
    address.rsplit('/').next().unwrap()
}

#[tokio::test]
async fn each_subscription_that_does_not_match_is_listed_with_the_reason() {
    let (setup, topic) = (Setup::new(), Topic::standard().await);
    setup.subscribe(&topic, "a", "MessageAttributes", &json!({"eventType": ["x"]})).await;
    setup.subscribe(&topic, "b", "MessageBody", &json!({"total": [2]})).await;
    let by_number = json!({"count": [5], "digits": [{"numeric": ["=", 5]}]});
    setup.subscribe(&topic, "c", "MessageAttributes", &by_number).await;
    let by_mail = setup.sns.subscribe().topic_arn(topic.arn()).protocol("email");
    by_mail.endpoint("private@example.invalid").send().await.unwrap();

    let reception = check_order(&Queue::sdk_config(), topic.arn()).await;
    let mut lines = lines(&reception);
    let mail = lines.remove(0);
    assert!(mail.ends_with("is not confirmed") && !mail.contains("private"), "{mail}");
    let expected = [
        "sqs a: attribute eventType is missing",
        "sqs b: body field total has another value",
        "sqs c: attribute digits has another value",
    ];
    assert_eq!(lines, expected);
    assert_eq!(reception.reach(), Audience::Nobody);
}

#[tokio::test]
async fn subscriptions_on_the_second_page_are_read() {
    let (setup, topic) = (Setup::new(), Topic::standard().await);
    for n in 0..101 {
        setup
            .subscribe(&topic, &format!("q{n}"), "MessageAttributes", &json!({"count": [n]}))
            .await;
    }
    let reception = check_order(&Queue::sdk_config(), topic.arn()).await;
    assert_eq!(reception.reach(), Audience::Somebody);
    assert_eq!((reception.answers.len(), reception.gap), (101, None));
}

#[tokio::test]
async fn a_rule_that_is_disabled_has_no_target_or_does_not_match_is_listed_with_the_reason() {
    let (setup, bus) = (Setup::new(), Bus::missing().create().await);
    let ours = json!({"source": ["orders"], "detail-type": ["order.placed"]});
    setup.add_rule(&bus, "a", &ours, RuleState::Disabled).await;
    setup.add_target(&bus, "a").await;
    setup.add_rule(&bus, "b", &ours, RuleState::Enabled).await;
    setup.add_rule(&bus, "c", &json!({"detail": {"total": [1.5]}}), RuleState::Enabled).await;
    let reception = check_order(&Queue::sdk_config(), &bus.arn()).await;
    assert_eq!(
        lines(&reception),
        ["rule a: is disabled", "rule b: has no targets", "rule c: field detail.total is missing"]
    );
    assert_eq!(reception.reach(), Audience::Nobody);
}

#[tokio::test]
async fn a_rule_that_cannot_be_evaluated_locally_is_checked_with_the_test_event_pattern_api() {
    let (setup, bus) = (Setup::new(), Bus::missing().create().await);
    // The total is 1.5, which is closer to this limit than the precision that AWS documents.
    for (name, operator) in [("a", ">"), ("b", "<")] {
        let pattern = json!({"detail": {"data": {"total": [{"numeric": [operator, 1.499_999]}]}}});
        setup.add_rule(&bus, name, &pattern, RuleState::Enabled).await;
        setup.add_target(&bus, name).await;
    }
    let reception = check_order(&Queue::sdk_config(), &bus.arn()).await;
    assert_eq!(lines(&reception), ["rule a: matches", "rule b: doesn't match"]);
}

#[tokio::test]
async fn a_denied_list_call_names_the_permission_and_the_result_is_unknown() {
    let endpoint = Endpoint::start();
    for (arn, action) in [
        (endpoint.topic_arn("t"), "sns:ListSubscriptionsByTopic"),
        ("arn:aws:events:us-east-1:000000000000:event-bus/b".to_owned(), "events:ListRules"),
        (endpoint.custom_bus_arn("b"), "events:ListSubscribers"),
    ] {
        let reception = check_order(&endpoint.sdk_config(), &arn).await;
        assert_eq!(reception.reach(), Audience::CantTell);
        assert!(reception.gap.unwrap().starts_with(&format!("{action} failed")));
    }
}

#[tokio::test]
async fn reading_the_receivers_times_out_if_aws_never_responds() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let aws = Queue::sdk_config().into_builder().endpoint_url(url).build();
    let topic = destination("arn:aws:sns:us-east-1:000000000000:t");
    let receivers = Receivers::read(&aws, &topic, Duration::from_millis(300)).await.unwrap();
    assert!(receivers.gap().unwrap().contains("time"), "{:?}", receivers.gap());
}
