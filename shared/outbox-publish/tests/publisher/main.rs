//! How the publisher turns responses and timeouts into outcomes. The clock is paused wherever the
//! SDK would wait.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod inspect;
mod stub;

use std::time::Duration;

use aws_config::SdkConfig;
use aws_credential_types::credential_fn::provide_credentials_fn;
use aws_credential_types::provider::error::CredentialsError;
use aws_sdk_sqs::config::SharedCredentialsProvider;
use outbox::{Destination, Entry, Failure, FailureClass, Message, Outcome, Scope, Target};
use outbox_publish::{AwsPublisher, Publish};
use tokio::time::Instant;
use uuid::Uuid;

use stub::{Stub, StubReply};

const QUEUE: &str = "https://sqs.us-east-1.amazonaws.com/000000000000/q";
const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:t";

fn destination(target: &str) -> Destination {
    Destination::new("orders", Target::parse(target).unwrap())
}

fn entry(payload: &str, destination: &Destination) -> Entry {
    let message = Message {
        id: 1,
        message_id: Uuid::new_v4(),
        row_message_id: Uuid::new_v4(),
        destination: "orders".into(),
        message_type: "order.placed.v1".into(),
        message_group: None,
        payload: payload.into(),
        content_type: "application/json".into(),
        headers: "{}".into(),
        correlation_id: None,
        traceparent: None,
        tracestate: None,
        created_at: None,
        attempts: 1,
        lost_claims: 0,
        was_alone: false,
        has_failed: false,
    };
    Entry::prepare(message, destination, None).unwrap()
}

/// Sends entries with the bodies `body-0`, `body-1` and so on.
async fn publish(stub: &Stub, target: &str, count: usize) -> Vec<Outcome> {
    let destination = destination(target);
    let request: Vec<_> =
        (0..count).map(|index| entry(&format!("body-{index}"), &destination)).collect();
    AwsPublisher::new(&stub.sdk_config()).publish(&destination, &request).await
}

fn sqs(status: u16, body: &str) -> Stub {
    let body = body.to_owned();
    Stub::new(move |_| StubReply::Http(status, body.clone()))
}

fn sns(successful: &str, failed: &str) -> Stub {
    let body = format!(
        "<PublishBatchResponse><PublishBatchResult><Successful>{successful}</Successful>\
         <Failed>{failed}</Failed></PublishBatchResult></PublishBatchResponse>"
    );
    sqs(200, &body)
}

/// The broker's message id or the error code of each outcome.
fn summary(outcomes: &[Outcome]) -> Vec<&str> {
    let summary = outcomes.iter().map(|outcome| match outcome {
        Outcome::Accepted { broker_message_id } => broker_message_id.as_str(),
        Outcome::Failed(failure) => failure.code.as_str(),
    });
    summary.collect()
}

fn failure(outcome: &Outcome) -> &Failure {
    match outcome {
        Outcome::Failed(failure) => failure,
        Outcome::Accepted { .. } => panic!("{outcome:?}"),
    }
}

/// Class and scope of the failure that all entries share.
fn common_failure(outcomes: &[Outcome]) -> (FailureClass, Scope) {
    assert!(outcomes.iter().all(|outcome| outcome == &outcomes[0]), "{outcomes:?}");
    let failure = failure(&outcomes[0]);
    (failure.class, failure.scope)
}

#[tokio::test]
async fn sqs_outcomes_are_in_the_order_of_the_entries_not_of_the_response() {
    let stub = sqs(
        200,
        r#"{"Failed": [{"Id": "1", "Code": "InternalError", "SenderFault": false}],
            "Successful": [{"Id": "2", "MessageId": "c"}, {"Id": "0", "MessageId": "a"}]}"#,
    );
    assert_eq!(summary(&publish(&stub, QUEUE, 3).await), ["a", "InternalError", "c"]);
    assert_eq!(stub.calls(), 1);
}

#[tokio::test]
async fn sns_outcomes_are_in_the_order_of_the_entries_not_of_the_response() {
    let stub = sns(
        "<member><Id>2</Id><MessageId>c</MessageId></member>\
         <member><Id>0</Id><MessageId>a</MessageId></member>",
        "<member><Id>1</Id><Code>InternalError</Code><SenderFault>false</SenderFault></member>",
    );
    assert_eq!(summary(&publish(&stub, TOPIC, 3).await), ["a", "InternalError", "c"]);
    assert_eq!(stub.calls(), 1);
}

#[tokio::test]
async fn an_entry_whose_id_is_missing_from_the_response_is_not_accepted() {
    for body in [
        "{}",
        r#"{"Successful": null, "Failed": null}"#,
        r#"{"Successful": [{"Id": "00", "MessageId": "x"}, {"Id": "7", "MessageId": "x"}, {}]}"#,
    ] {
        let outcomes = publish(&sqs(200, body), QUEUE, 2).await;
        assert_eq!(summary(&outcomes), ["not_listed"; 2]);
        assert_eq!(common_failure(&outcomes), (FailureClass::Unknown, Scope::Entry));
    }
    let outcomes = publish(&sns("<member><MessageId>x</MessageId></member>", ""), TOPIC, 1).await;
    assert_eq!(summary(&outcomes), ["not_listed"]);
}

#[tokio::test]
async fn an_entry_that_is_listed_twice_is_not_accepted() {
    let both = r#"{"Successful": [{"Id": "0", "MessageId": "a"}, {"Id": "1", "MessageId": "b"}],
                   "Failed": [{"Id": "0", "Code": "InternalError", "SenderFault": false}]}"#;
    let twice = r#"{"Successful": [{"Id": "0", "MessageId": "x"}, {"Id": "1", "MessageId": "b"},
                                   {"Id": "0", "MessageId": "y"}]}"#;
    for body in [both, twice] {
        let outcomes = publish(&sqs(200, body), QUEUE, 2).await;
        assert_eq!(summary(&outcomes), ["listed_twice", "b"]);
        assert_eq!(failure(&outcomes[0]).class, FailureClass::Unknown);
    }
}

/// AWS sets `SenderFault` for throttling too.
#[tokio::test]
async fn a_failed_entry_is_classified_by_its_code_and_not_by_sender_fault() {
    for (code, class) in [
        ("InvalidMessageContents", FailureClass::Permanent),
        ("InternalError", FailureClass::Transient),
        ("SomethingNew", FailureClass::Transient),
        ("RequestThrottled", FailureClass::Throttled),
        ("KMS.ThrottlingException", FailureClass::Throttled),
        ("KMS.AccessDeniedException", FailureClass::DestinationFault),
    ] {
        for fault in [true, false] {
            let failed = format!(r#"[{{"Id": "0", "Code": "{code}", "SenderFault": {fault}}}]"#);
            let outcomes =
                publish(&sqs(200, &format!(r#"{{"Failed": {failed}}}"#)), QUEUE, 1).await;
            assert_eq!(common_failure(&outcomes), (class, Scope::Entry), "{code}");
        }
    }
}

/// The SDK makes the three attempts.
#[tokio::test(start_paused = true)]
async fn a_throttled_request_is_tried_three_times_and_blames_no_message() {
    let stub = sqs(403, r#"{"__type": "com.amazonaws.sqs#RequestThrottled"}"#);
    let outcomes = publish(&stub, QUEUE, 10).await;
    assert_eq!(common_failure(&outcomes), (FailureClass::Throttled, Scope::Request));
    assert_eq!(stub.calls(), 3);
}

#[tokio::test(start_paused = true)]
async fn only_the_call_that_the_sdk_retried_counts_as_retried() {
    let throttling = sqs(403, r#"{"__type": "com.amazonaws.sqs#RequestThrottled"}"#);
    let missing = sqs(400, r#"{"__type": "com.amazonaws.sqs#QueueDoesNotExist"}"#);
    let was_retried =
        async |stub| outbox_publish::watch_retries(Box::pin(publish(stub, QUEUE, 1))).await.1;
    assert_eq!(tokio::join!(was_retried(&throttling), was_retried(&missing)), (true, false));
}

/// The body is a proxy's HTML page, or empty.
#[tokio::test(start_paused = true)]
async fn a_response_without_an_error_code_is_classified_by_its_http_status() {
    for (status, class) in [
        (301, FailureClass::DestinationFault),
        (403, FailureClass::DestinationFault),
        (404, FailureClass::DestinationFault),
        (429, FailureClass::Throttled),
        (500, FailureClass::DestinationFault),
        (502, FailureClass::DestinationFault),
        (503, FailureClass::DestinationFault),
        (504, FailureClass::DestinationFault),
    ] {
        for (target, body) in [
            (QUEUE, "<html>secret</html>"),
            (TOPIC, "<html>secret</html>"),
            (QUEUE, ""),
            (TOPIC, ""),
        ] {
            let outcomes = publish(&sqs(status, body), target, 3).await;
            assert_eq!(common_failure(&outcomes), (class, Scope::Request), "{status}");
            assert_eq!(failure(&outcomes[0]).code, format!("http_{status}"));
            assert!(!failure(&outcomes[0]).detail.contains("secret"));
        }
    }
}

/// A proxy may reject one body, or have a lower size limit than the queue. The other messages must
/// still be sent.
#[tokio::test]
async fn a_bad_request_response_without_a_code_causes_each_entry_to_be_resent_alone() {
    let refusal = |status| StubReply::Http(status, "<html>".to_owned());
    let accepted =
        || StubReply::Http(200, r#"{"Successful":[{"Id":"0","MessageId":"b"}]}"#.to_owned());
    for (status, class) in [(400, FailureClass::Transient), (413, FailureClass::Permanent)] {
        let stub = Stub::new(
            move |body| if body.contains("body-1") { refusal(status) } else { accepted() },
        );
        let outcomes = publish(&stub, QUEUE, 3).await;
        assert_eq!(summary(&outcomes), ["b", &format!("http_{status}"), "b"]);
        let own = failure(&outcomes[1]);
        assert_eq!((own.class, own.scope), (class, Scope::Entry));
    }
    let outcomes = publish(&Stub::new(move |_| refusal(400)), QUEUE, 3).await;
    assert_eq!(common_failure(&outcomes), (FailureClass::Transient, Scope::Request));
}

#[tokio::test(start_paused = true)]
async fn a_server_error_of_a_whole_request_is_the_destinations_fault() {
    for code in ["InternalFailure", "ServiceUnavailable", "SomethingNew"] {
        let stub = sqs(503, &format!(r#"{{"__type": "{code}"}}"#));
        let outcomes = publish(&stub, QUEUE, 10).await;
        assert_eq!(common_failure(&outcomes), (FailureClass::DestinationFault, Scope::Request));
        assert_eq!(stub.calls(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_without_a_response_times_out_with_an_unknown_outcome() {
    let stub = Stub::new(|_| StubReply::Silence);
    let started = Instant::now();
    for target in [QUEUE, TOPIC] {
        let outcomes = publish(&stub, target, 10).await;
        assert_eq!(common_failure(&outcomes), (FailureClass::Unknown, Scope::Request));
        assert_eq!(failure(&outcomes[0]).code, "timeout");
    }
    assert!(started.elapsed() <= Duration::from_secs(2 * 25), "{:?}", started.elapsed());
    assert_eq!(stub.calls(), 2 * 3);
}

/// Here each message is too large even when it is sent alone.
#[tokio::test]
async fn each_entry_of_a_refused_request_is_resent_alone_and_at_most_once() {
    for (status, body) in [(413, "<html>"), (400, r#"{"__type": "BatchRequestTooLong"}"#)] {
        let stub = sqs(status, body);
        let outcomes = publish(&stub, QUEUE, 10).await;
        assert_eq!(common_failure(&outcomes), (FailureClass::Permanent, Scope::Entry));
        assert_eq!(stub.calls(), 1 + 10);
    }
}

/// If the entries were resent concurrently, all would reach the stub before the hanging one timed
/// out.
#[tokio::test(start_paused = true)]
async fn a_refused_group_is_resent_in_order_and_stops_where_the_destination_fails() {
    let stub = Stub::new(|body| {
        assert!(
            body.contains("body-0") || !body.contains("body-4"),
            "sent past the one that hangs"
        );
        if body.contains("body-1") {
            StubReply::Http(400, r#"{"__type": "InvalidMessageContents"}"#.to_owned())
        } else if body.contains("body-3") {
            StubReply::Silence
        } else {
            StubReply::Http(200, r#"{"Successful":[{"Id":"0","MessageId":"b"}]}"#.to_owned())
        }
    });
    let destination = destination(QUEUE);
    let in_group = |(index, group): (usize, &str)| {
        let mut entry = entry(&format!("body-{index}"), &destination);
        entry.message.message_group = Some(group.to_owned());
        entry
    };
    let groups = ["g", "g", "g", "g", "g", "h"];
    let request: Vec<_> = groups.into_iter().enumerate().map(in_group).collect();
    let outcomes = AwsPublisher::new(&stub.sdk_config()).publish(&destination, &request).await;
    assert_eq!(summary(&outcomes), ["b", "InvalidMessageContents", "b", "timeout", "timeout", "b"]);
    assert!(failure(&outcomes[4]).gives_attempt_back());
}

#[tokio::test]
async fn a_refused_request_with_one_entry_is_not_resent() {
    let stub = sqs(400, r#"{"__type": "InvalidMessageContents", "message": "a character"}"#);
    let outcomes = publish(&stub, QUEUE, 1).await;
    assert_eq!(common_failure(&outcomes), (FailureClass::Permanent, Scope::Entry));
    assert_eq!(failure(&outcomes[0]).detail, "a character");
    assert_eq!(stub.calls(), 1);
}

/// If no message is accepted, the error may be the destination's fault.
#[tokio::test]
async fn an_unknown_error_is_blamed_on_a_message_only_if_others_are_accepted() {
    let refusal = || StubReply::Http(400, r#"{"__type": "SomethingNew"}"#.to_owned());
    let accepted =
        || StubReply::Http(200, r#"{"Successful":[{"Id":"0","MessageId":"b"}]}"#.to_owned());

    let one_is_bad =
        Stub::new(move |body| if body.contains("body-1") { refusal() } else { accepted() });
    let outcomes = publish(&one_is_bad, QUEUE, 3).await;
    assert_eq!(summary(&outcomes), ["b", "SomethingNew", "b"]);
    let own = failure(&outcomes[1]);
    assert_eq!((own.class, own.scope), (FailureClass::Transient, Scope::Entry));

    let outcomes = publish(&Stub::new(move |_| refusal()), QUEUE, 3).await;
    assert_eq!(common_failure(&outcomes), (FailureClass::Transient, Scope::Request));
}

#[tokio::test]
async fn a_malformed_batch_is_not_blamed_on_its_messages() {
    for code in ["TooManyEntriesInBatchRequest", "EmptyBatchRequest", "BatchEntryIdsNotDistinct"] {
        let stub = sqs(400, &format!(r#"{{"__type": "AWS.SimpleQueueService.{code}"}}"#));
        let outcomes = publish(&stub, QUEUE, 10).await;
        assert_eq!(common_failure(&outcomes), (FailureClass::Transient, Scope::Request));
        assert_eq!(stub.calls(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_region_or_credentials_provider_nothing_is_sent_and_the_relay_is_blamed() {
    let stub = sqs(200, "{}");
    let without_region = stub.sdk_config().into_builder().region(None).build();
    for (config, target, code) in [
        (without_region, "http://localhost:4566/000000000000/q", "no_region"),
        (stub.bare_config(), QUEUE, "no_credentials"),
        (stub.bare_config(), TOPIC, "no_credentials"),
    ] {
        let outcomes = publish_with(&config, target).await;
        assert_eq!(common_failure(&outcomes), (FailureClass::DestinationFault, Scope::Request));
        assert_eq!(failure(&outcomes[0]).code, code);
        assert!(failure(&outcomes[0]).is_relay_fault());
    }
    assert_eq!(stub.calls(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_address_is_blamed_on_the_relay_or_target_and_the_request_is_not_quoted() {
    let stub = sqs(200, "{}");
    let config = || stub.sdk_config().into_builder();
    let region = aws_config::Region::new("us-east-1 # prod");
    for (config, target, is_relay_fault) in [
        (config().endpoint_url("\"http://u:s3cret@localhost\""), QUEUE, true),
        (config().endpoint_url("http://localhost\r"), TOPIC, true),
        (config().endpoint_url("http://localhost").use_fips(true), QUEUE, true),
        (config().region(region), "http://localhost/1/q", true),
        (config(), "arn:aws:sns:eu_west_1:1:t", false),
        (config(), "https://vpce-<id>.localhost/1/q", false),
    ] {
        let outcomes = publish_with(&config.build(), target).await;
        assert_eq!(common_failure(&outcomes), (FailureClass::DestinationFault, Scope::Request));
        assert_eq!(failure(&outcomes[0]).is_relay_fault(), is_relay_fault, "{outcomes:?}");
        let detail = &failure(&outcomes[0]).detail;
        assert!(!detail.contains('{') && !detail.contains("s3cret"), "{detail}");
    }
    assert_eq!(stub.calls(), 0);
}

/// Missing credentials are the relay's fault, so no message becomes dead.
#[tokio::test(start_paused = true)]
async fn without_credentials_nothing_is_sent_and_the_code_says_why() {
    let stub = sqs(200, "{}");
    for (error, code) in [
        (CredentialsError::not_loaded as fn(&'static str) -> _, "no_credentials"),
        (CredentialsError::provider_error, "credentials_failed"),
        (CredentialsError::unhandled, "credentials_failed"),
        (CredentialsError::invalid_configuration, "credentials_misconfigured"),
        (|_| CredentialsError::provider_timed_out(Duration::from_secs(5)), "credentials_timeout"),
    ] {
        for target in [QUEUE, TOPIC] {
            let fail = move || std::future::ready(Err(error("STS refuses")));
            let provider = SharedCredentialsProvider::new(provide_credentials_fn(fail));
            let config = stub.sdk_config().into_builder().credentials_provider(provider).build();
            let outcomes = publish_with(&config, target).await;
            let class = (FailureClass::DestinationFault, Scope::Request);
            assert_eq!(common_failure(&outcomes), class, "{outcomes:?}");
            assert!(failure(&outcomes[0]).is_relay_fault());
            assert_eq!(failure(&outcomes[0]).code, code, "{outcomes:?}");
        }
    }
    assert_eq!(stub.calls(), 0);
}

/// Sends one entry with that configuration.
async fn publish_with(config: &SdkConfig, target: &str) -> Vec<Outcome> {
    let destination = destination(target);
    let request = [entry("body", &destination)];
    AwsPublisher::new(config).publish(&destination, &request).await
}
