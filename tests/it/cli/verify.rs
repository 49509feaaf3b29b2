//! `outbox verify` checks that alarms can reach their subscribers. `tests/e2e` runs it on whole
//! stacks.
//!
//! A *probe* is the test message of `outbox verify`.

use outbox_tests::endpoint::ScriptedCloudWatch;
use outbox_tests::{LambdaAnswer, Queue, ScriptedLambda, Topic, program};
use serde_json::{Value, json};

use super::sources::json_of;

const TOPIC: &str = "alarm topic";

/// A stack that has only its probe queue and two alarms.
struct Stack {
    name: String,
    topic: Topic,
    cloudwatch: Value,
    lambda: ScriptedLambda,
    _probe: Queue,
}

impl Stack {
    async fn notifying(topic: Topic) -> Self {
        let probe = Queue::ending_in("-probe").await;
        let name = probe.url().rsplit('/').next().unwrap().replace("-probe", "");
        let account = topic.arn().split(':').nth(4).unwrap();
        let alarms = ["dead-messages", "held-groups"].map(|end| {
            json!({
                "AlarmName": format!("{name}-{end}"),
                "AlarmArn": format!("arn:aws:cloudwatch:us-east-1:{account}:alarm:{name}-{end}"),
                "AlarmActions": [topic.arn()],
            })
        });
        let cloudwatch = json!({
            "DescribeAlarms": {"MetricAlarms": alarms},
            "DescribeAlarmHistory": {},
            "ListAlarmMuteRules": {},
        });
        let lambda = ScriptedLambda::start(LambdaAnswer::Refuse(404, "ResourceNotFoundException"));
        Self { name, topic, cloudwatch, lambda, _probe: probe }
    }

    /// A stack whose alarm topic delivers to the returned queue.
    async fn with_pager() -> (Self, Queue) {
        let (stack, pager) = (Self::notifying(Topic::standard().await).await, pager().await);
        stack.topic.deliver_to(&pager).await;
        (stack, pager)
    }

    async fn set_topic(&self, name: &str, value: &str) {
        let set = sns().set_topic_attributes().topic_arn(self.topic.arn());
        set.attribute_name(name).attribute_value(value).send().await.unwrap();
    }

    async fn subscribe(&self, protocol: &str, endpoint: &str) {
        let subscribe = sns().subscribe().topic_arn(self.topic.arn());
        subscribe.protocol(protocol).endpoint(endpoint).send().await.unwrap();
    }

    /// All findings about the subject must have that severity, and one of them that text.
    async fn assert_finds(&self, subject: &str, severity: &str, text: &str) {
        let cloudwatch = ScriptedCloudWatch::start(self.cloudwatch.clone());
        let mut verify = program("outbox");
        verify.args(["verify", &self.name]).envs([
            ("AWS_ENDPOINT_URL", self.lambda.url()),
            ("AWS_ENDPOINT_URL_CLOUDWATCH", cloudwatch.url()),
            ("AWS_ENDPOINT_URL_SNS", &Queue::endpoint_url()),
            ("AWS_ENDPOINT_URL_SQS", &Queue::endpoint_url()),
        ]);
        let report = json_of(verify, 1).await;
        let all = report["findings"].as_array().unwrap().iter();
        let found: Vec<_> = all.filter(|it| it["subject"] == subject).collect();
        let has_text = found.iter().any(|it| it["advice"].as_str().unwrap().contains(text));
        assert!(
            has_text && found.iter().all(|it| it["severity"] == severity),
            "{text}: {found:#?}"
        );
    }
}

fn sns() -> aws_sdk_sns::Client {
    aws_sdk_sns::Client::new(&Queue::sdk_config())
}

fn policy(effect: &str, service: &str, condition: &Value) -> String {
    let statement = json!({
        "Effect": effect,
        "Principal": {"Service": format!("{service}.amazonaws.com")},
        "Action": "*",
        "Resource": "*",
        "Condition": condition,
    });
    json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
}

async fn set_queue(queue: &Queue, name: &str, value: &str) {
    let set = aws_sdk_sqs::Client::new(&Queue::sdk_config()).set_queue_attributes();
    set.queue_url(queue.url()).attributes(name.into(), value).send().await.unwrap();
}

/// A queue whose policy allows SNS to send.
async fn pager() -> Queue {
    let queue = Queue::standard().await;
    set_queue(&queue, "Policy", &policy("Allow", "sns", &json!({}))).await;
    queue
}

#[tokio::test]
async fn the_topics_policy_must_allow_every_alarm_to_publish() {
    let (stack, _pager) = Stack::with_pager().await;
    stack.assert_finds(TOPIC, "ok", "admits CloudWatch").await;
    for (effect, condition, severity, text) in [
        ("Deny", json!({"Bool": {"aws:SecureTransport": "false"}}), "problem", "doesn't allow"),
        ("Deny", json!({}), "problem", "denies sns:Publish"),
        ("Allow", json!({"StringLike": {"aws:SourceArn": "*-dead-*"}}), "problem", "held-groups"),
        ("Allow", json!({"StringEquals": {"aws:SourceOrgID": "o-1"}}), "note", "aws:SourceOrgID"),
    ] {
        stack.set_topic("Policy", &policy(effect, "cloudwatch", &condition)).await;
        stack.assert_finds(TOPIC, severity, text).await;
    }
}

#[tokio::test]
async fn an_aws_managed_kms_key_on_the_topic_or_queue_is_a_problem_and_a_customer_key_is_a_note() {
    let (stack, pager) = Stack::with_pager().await;
    stack.set_topic("KmsMasterKeyId", "alias/ours").await;
    stack.assert_finds(TOPIC, "note", "alias/ours").await;
    stack.set_topic("KmsMasterKeyId", "alias/aws/sns").await;
    stack.assert_finds(TOPIC, "problem", "alias/aws/sns").await;
    set_queue(&pager, "KmsMasterKeyId", "alias/aws/sqs").await;
    stack.assert_finds(TOPIC, "problem", "alias/aws/sqs").await;
}

#[tokio::test]
async fn at_least_one_subscriber_must_be_confirmed_and_allow_sns() {
    let stack = Stack::notifying(Topic::standard().await).await;
    stack.assert_finds(TOPIC, "problem", "no subscriber").await;
    stack.subscribe("email", "ops@example.com").await;
    stack.assert_finds(TOPIC, "problem", "Open the link").await;
    let closed = Queue::standard().await;
    stack.topic.deliver_to(&closed).await;
    stack.assert_finds(TOPIC, "problem", "doesn't allow sqs:SendMessage").await;
    drop(closed);
    stack.assert_finds(TOPIC, "problem", "does not exist").await;
    stack.subscribe("sqs", "arn:aws:sqs:us-east-1:444455556666:pager").await;
    stack.assert_finds(TOPIC, "note", "another account").await;
    let pager = pager().await;
    stack.topic.deliver_to(&pager).await;
    stack.assert_finds(TOPIC, "ok", "confirmed subscriber").await;
}

#[tokio::test]
async fn a_subscribed_function_must_allow_sns_to_invoke_it() {
    let mut stack = Stack::notifying(Topic::standard().await).await;
    stack.subscribe("lambda", "arn:aws:lambda:us-east-1:000000000000:function:pager").await;
    stack.assert_finds(TOPIC, "problem", "allow lambda:InvokeFunction").await;
    let reply = json!({"Policy": policy("Allow", "sns", &json!({}))}).to_string();
    stack.lambda = ScriptedLambda::start(LambdaAnswer::Return(reply.leak()));
    stack.assert_finds(TOPIC, "ok", "confirmed subscriber").await;
}

#[tokio::test]
async fn each_alarm_must_pass_the_filter_of_some_subscriber() {
    let pagers = [pager().await, pager().await, pager().await, pager().await];
    let topic = super::receivers::filtered_topic(&pagers[0], json!({"team": ["shop"]})).await;
    let stack = Stack::notifying(topic).await;
    stack.assert_finds(TOPIC, "problem", "attribute team is missing").await;
    let filters = [
        (json!({"AlarmName": [{"suffix": "dead-messages"}]}), "problem", "held-groups"),
        (json!({"OldStateValue": [{"exists": false}]}), "note", "OldStateValue"),
        (json!({"NewStateValue": ["ALARM"]}), "ok", "confirmed subscriber"),
    ];
    for (pager, (filter, severity, text)) in pagers[1..].iter().zip(filters) {
        stack.topic.deliver_by_body_to(pager, &filter).await;
        stack.assert_finds(TOPIC, severity, text).await;
    }
}

#[tokio::test]
async fn an_alarm_action_other_than_an_existing_standard_topic_is_a_note_or_a_problem() {
    let mut stack = Stack::notifying(Topic::standard().await).await;
    for (action, severity, text) in [
        (format!("{}-gone", stack.topic.arn()), "problem", "does not exist"),
        (format!("{}.fifo", stack.topic.arn()), "problem", "FIFO"),
        ("arn:aws:ssm:us-east-1:000000000000:opsitem:1".to_owned(), "note", "not a topic"),
    ] {
        for alarm in stack.cloudwatch["DescribeAlarms"]["MetricAlarms"].as_array_mut().unwrap() {
            alarm["AlarmActions"] = json!([action]);
        }
        stack.assert_finds(TOPIC, severity, text).await;
    }
}

#[tokio::test]
async fn a_failed_notification_and_a_mute_rule_are_problems() {
    let (mut stack, _pager) = Stack::with_pager().await;
    stack.cloudwatch.as_object_mut().unwrap().remove("DescribeAlarmHistory");
    stack.assert_finds(TOPIC, "note", "lack cloudwatch:DescribeAlarmHistory").await;
    let failed = json!({"actionState": "Failed", "notificationResource": stack.topic.arn(), "error": "no key"});
    stack.cloudwatch["DescribeAlarmHistory"] =
        json!({"AlarmHistoryItems": [{"HistoryData": failed.to_string()}]});
    stack.assert_finds(TOPIC, "problem", "failed (no key)").await;
    stack.cloudwatch["ListAlarmMuteRules"] =
        json!({"AlarmMuteRuleSummaries": [{"Status": "ACTIVE"}]});
    stack.assert_finds("alarms", "problem", "a mute rule silences").await;
}

#[tokio::test]
async fn no_probe_is_enqueued_if_the_relay_cannot_connect_to_sqs() {
    let mut stack = Stack::notifying(Topic::standard().await).await;
    let diagnosis = r#"{"healthy": true, "findings": [{"severity": "note", "subject": "probe queue", "advice": ""}]}"#;
    stack.lambda = ScriptedLambda::start(LambdaAnswer::Return(diagnosis));
    stack.assert_finds("probe", "note", "can't connect to SQS").await;
    assert!(stack.lambda.invoked().iter().all(|it| it.event["command"] != "probe"));
}
