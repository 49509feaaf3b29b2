//! A Custom Event Bus's subscribers. No emulator has them, so the answers are scripted.

use outbox_receivers::Delivery;

use super::*;

fn subscriber(account: &str) -> Value {
    let arn = format!("arn:aws:events:us-east-1:{account}:subscriber/s/{}", "a".repeat(25));
    json!({"Name": "s", "SubscriberArn": arn, "State": "RUNNING"})
}

/// An endpoint with one subscriber, and its bus's ARN.
pub(super) fn start() -> (Endpoint, String) {
    let endpoint = Endpoint::start();
    endpoint.answer_lookup("ListSubscribers", json!({"Subscribers": [subscriber("000000000000")]}));
    let arn = endpoint.custom_bus_arn("b");
    (endpoint, arn)
}

pub(super) fn set_filters(endpoint: &Endpoint, filters: &[(&str, &Value)]) {
    let filters =
        filters.iter().map(|(scope, it)| json!({"Scope": scope, "Pattern": it.to_string()}));
    let settings = json!({"FilterConfiguration": {"Filters": filters.collect::<Value>()}});
    endpoint.answer_lookup("DescribeSubscriber", settings);
}

#[tokio::test]
async fn an_event_must_match_every_filter_of_a_subscriber() {
    let (endpoint, arn) = start();
    for (scope, pattern, expected) in [
        ("SYSTEM_METADATA", json!({"EventGroupId": ["g"]}), "matches"),
        ("SYSTEM_METADATA", json!({"EventGroupId": ["h"]}), "EventGroupId has another value"),
        ("SYSTEM_METADATA", json!({"ContentType": ["x"]}), "can't tell"),
        ("METADATA", json!({"digits": ["5"]}), "metadata key digits is missing"),
        ("NEW_SCOPE", json!({"source": ["orders"]}), "can't tell"),
    ] {
        set_filters(&endpoint, &[("DATA", &json!({"source": ["orders"]})), (scope, &pattern)]);
        let lines = lines(&check_order(&endpoint.sdk_config(), &arn).await);
        assert!(lines[0].contains(expected), "{pattern}: {lines:?}");
    }
}

#[tokio::test]
async fn a_message_is_reported_as_reaching_nobody_only_if_every_subscriber_could_be_read() {
    let (endpoint, arn) = start();
    let reach = async || check_order(&endpoint.sdk_config(), &arn).await.reach();
    assert_eq!(reach().await, Audience::CantTell, "DescribeSubscriber is denied");

    endpoint.answer_lookup("DescribeSubscriber", json!({"Name": "s"}));
    assert_eq!(reach().await, Audience::Somebody);

    let with = |account, key: &str, value| {
        let mut subscriber = subscriber(account);
        subscriber[key] = value;
        [subscriber]
    };
    let stopped = |account| with(account, "State", json!("STOPPED"));
    for (list, expected) in [
        (json!({"Subscribers": stopped("000000000000")}), Audience::Nobody),
        (json!({"Subscribers": with("000000000000", "Revoked", json!(true))}), Audience::Nobody),
        (json!({"Subscribers": stopped("111111111111")}), Audience::CantTell),
        (
            json!({"Subscribers": stopped("000000000000"), "NextToken": "endless"}),
            Audience::CantTell,
        ),
    ] {
        endpoint.answer_lookup("ListSubscribers", list.clone());
        assert_eq!(reach().await, expected, "{list}");
    }
}

#[tokio::test]
async fn delivery_settings_are_read_with_the_defaults_of_aws() {
    let (endpoint, arn) = start();
    let delivery = async |settings| {
        endpoint.answer_lookup("DescribeSubscriber", settings);
        read(&endpoint.sdk_config(), &arn).await.list()[0].delivery.clone().unwrap()
    };
    let default = delivery(json!({"Name": "s"})).await;
    assert_eq!((default.max_retries, default.max_age.as_secs()), (5, 300));
    assert!(!default.has_dead_letter_queue && !default.is_synchronous);

    let settings = json!({
        "Type": "FIFO",
        "RetryPolicy": {"MaxRetryAttempts": 185, "MaxEventAgeInSeconds": 86400},
        "OnFailureConfiguration": {"Arn": format!("{QUEUES}:dead")},
        "BatchConfiguration": {"MaxBatchSize": 1},
        "Transformer": {"Type": "WITH_METADATA"},
        "InvokeConfiguration": {
            "RoleArn": "arn:aws:iam::000000000000:role/r",
            "TargetArn": "arn:aws:lambda:us-east-1:000000000000:function:f",
            "LambdaParameters": {"InvocationType": "REQUEST_RESPONSE"},
        },
    });
    let expected = Delivery {
        max_retries: 185,
        max_age: Duration::from_hours(24),
        has_dead_letter_queue: true,
        is_lambda: true,
        is_synchronous: true,
        max_batch_size: Some(1),
    };
    assert_eq!(delivery(settings).await, expected);
}
