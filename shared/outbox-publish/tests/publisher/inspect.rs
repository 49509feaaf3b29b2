//! Reading the properties of a queue or topic, and checking the permission to send to it.

use std::time::Duration;

use outbox::{Failure, FailureClass};
use outbox_publish::{AwsPublisher, Keeping, Properties};

use crate::stub::{Stub, StubReply};
use crate::{QUEUE, TOPIC, destination, sqs};

async fn inspect(stub: &Stub, target: &str) -> Result<Properties, Failure> {
    let publisher = AwsPublisher::new(&stub.sdk_config());
    publisher.examine(&destination(target).target).await
}

fn attributes(action: &str, attributes: &[(&str, &str)]) -> String {
    let entries = attributes
        .iter()
        .map(|(key, value)| format!("<entry><key>{key}</key><value>{value}</value></entry>"));
    let entries: String = entries.collect();
    format!(
        "<{action}Response><{action}Result><Attributes>{entries}</Attributes></{action}Result></{action}Response>"
    )
}

#[tokio::test]
async fn inspecting_a_queue_returns_its_size_limit_kind_encryption_and_retention() {
    let plain = sqs(
        200,
        r#"{"Attributes": {"MaximumMessageSize": "2048", "SqsManagedSseEnabled": "true"}}"#,
    );
    let found = inspect(&plain, QUEUE).await.unwrap();
    let expected = Properties {
        max_bytes: Some(2_048),
        has_sqs_key: true,
        keeping: Some(Keeping::default()),
        ..Properties::default()
    };
    assert_eq!(found, expected);

    let all = r#"{"Attributes": {"MaximumMessageSize": "262144", "FifoQueue": "true", "KmsMasterKeyId": "alias/k",
                  "ContentBasedDeduplication": "true", "MessageRetentionPeriod": "345600",
                  "DelaySeconds": "7", "VisibilityTimeout": "30",
                  "RedrivePolicy": "{\"deadLetterTargetArn\":\"arn:aws:sqs:us-east-1:0:dead\",\"maxReceiveCount\":5}"}}"#;
    let found = inspect(&sqs(200, all), QUEUE).await.unwrap();
    let expected = Properties {
        max_bytes: Some(262_144),
        is_fifo: true,
        content_based_deduplication: true,
        kms_key: Some("alias/k".into()),
        has_sqs_key: false,
        keeping: Some(Keeping {
            dead_letter_queue: Some("arn:aws:sqs:us-east-1:0:dead".into()),
            retention: Some(Duration::from_hours(96)),
            delay: Some(Duration::from_secs(7)),
            visibility_timeout: Some(Duration::from_secs(30)),
        }),
        subscriptions: None,
        unusable_state: None,
    };
    assert_eq!(found, expected);
}

#[tokio::test]
async fn inspecting_a_topic_returns_its_kind_and_its_number_of_subscriptions() {
    let values = [("SubscriptionsConfirmed", "7"), ("FifoTopic", "true")];
    let found =
        inspect(&sqs(200, &attributes("GetTopicAttributes", &values)), TOPIC).await.unwrap();
    assert_eq!(
        found,
        Properties { subscriptions: Some(7), is_fifo: true, ..Properties::default() }
    );
}

#[tokio::test]
async fn a_denied_or_missing_target_fails_the_inspection_with_the_services_code() {
    let xml =
        |code: &str| format!("<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>");
    for (target, status, body, code) in [
        (
            QUEUE,
            403,
            r#"{"__type": "com.amazon.coral.service#AccessDeniedException"}"#.to_owned(),
            "AccessDenied",
        ),
        (
            QUEUE,
            400,
            r#"{"__type": "com.amazonaws.sqs#QueueDoesNotExist"}"#.to_owned(),
            "QueueDoesNotExist",
        ),
        (TOPIC, 403, xml("AuthorizationError"), "AuthorizationError"),
        (TOPIC, 404, xml("NotFound"), "NotFound"),
    ] {
        let failure = inspect(&sqs(status, &body), target).await.unwrap_err();
        assert_eq!((failure.class, failure.code.as_str()), (FailureClass::DestinationFault, code));
    }
}

async fn check_send_permission(stub: &Stub, target: &str) -> Result<(), Failure> {
    AwsPublisher::new(&stub.sdk_config()).check_send_permission(&destination(target).target).await
}

#[tokio::test]
async fn the_permission_check_sends_an_empty_batch_and_fails_as_a_message_would() {
    let json = |code: &str| (400, format!(r#"{{"__type": "{code}"}}"#));
    let xml = |status, code: &str| {
        (status, format!("<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>"))
    };
    for (target, (status, body), refused_with) in [
        (QUEUE, json("com.amazonaws.sqs#EmptyBatchRequest"), None),
        (QUEUE, json("AWS.SimpleQueueService.EmptyBatchRequest"), None),
        (TOPIC, xml(400, "EmptyBatchRequest"), None),
        (TOPIC, xml(400, "EmptyBatchRequestException"), None),
        (QUEUE, json("com.amazonaws.sqs#AccessDeniedException"), Some("AccessDenied")),
        (QUEUE, json("com.amazonaws.sqs#QueueDoesNotExist"), Some("QueueDoesNotExist")),
        (TOPIC, xml(403, "AuthorizationError"), Some("AuthorizationError")),
        (TOPIC, xml(404, "NotFound"), Some("NotFound")),
    ] {
        let stub = Stub::new(move |sent| {
            assert!(!sent.contains("Id") && !sent.contains(".member."), "{sent}");
            StubReply::Http(status, body.clone())
        });
        let refused = check_send_permission(&stub, target).await.err().map(|failure| failure.code);
        assert_eq!(refused.as_deref(), refused_with);
        assert_eq!(stub.calls(), 1);
    }
}
