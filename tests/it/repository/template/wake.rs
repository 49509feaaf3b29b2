//! The wake queue and its event source. `infra/cdk/test` checks combinations of parameters.
//!
//! A *wake* is a small SQS message that starts a relay run.

use serde_json::json;

use super::{attribute, functions, resources, template};

#[test]
fn wakes_start_at_most_two_relays_for_one_outbox_without_waiting_for_a_batch() {
    let sources = resources(&template(), "AWS::Lambda::EventSourceMapping");
    let most = json!({ "Fn::If": ["HasSources", { "Ref": "SourceConcurrency" }, 2] });
    let expected = json!({
        "EventSourceArn": attribute("WakeQueue"),
        "FunctionName": { "Ref": "RelayFunction" },
        "BatchSize": 10,
        "MaximumBatchingWindowInSeconds": 0,
        "ScalingConfig": { "MaximumConcurrency": most },
    });
    assert_eq!(sources.into_values().collect::<Vec<_>>(), [expected]);
}

/// AWS refuses a shorter visibility timeout, but the emulators don't.
#[test]
fn a_failed_wake_is_redelivered_after_the_function_timeout() {
    let template = template();
    let queue = &resources(&template, "AWS::SQS::Queue")["WakeQueue"];
    assert_eq!(queue["VisibilityTimeout"], functions(&template)["RelayFunction"]["Timeout"]);
}

/// `NumberOfMessagesSent` doesn't count messages that a redrive policy moves.
#[test]
fn a_wake_that_keeps_failing_triggers_the_failure_queue_alarm() {
    let template = template();
    let queue = &resources(&template, "AWS::SQS::Queue")["WakeQueue"];
    assert_eq!(queue["RedrivePolicy"]["deadLetterTargetArn"], attribute("FailureQueue"));
    let alarm = &resources(&template, "AWS::CloudWatch::Alarm")["FailureQueueAlarm"];
    let choice = json!(["WakesUp", "ApproximateNumberOfMessagesVisible", "NumberOfMessagesSent"]);
    assert_eq!(alarm["MetricName"]["Fn::If"], choice);
}

/// The threshold itself must be above 15 minutes.
#[test]
fn wakes_stay_in_the_queue_for_over_an_hour_past_their_alarm_threshold() {
    let template = template();
    let queue = &resources(&template, "AWS::SQS::Queue")["WakeQueue"];
    let alarm = &resources(&template, "AWS::CloudWatch::Alarm")["WakeWaitingAlarm"];
    let limit = alarm["Threshold"].as_u64().unwrap();
    assert!(limit > 900);
    assert!(queue["MessageRetentionPeriod"].as_u64().unwrap() > 3_600 + limit);
}
