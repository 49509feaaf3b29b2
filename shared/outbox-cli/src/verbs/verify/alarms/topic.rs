//! Whether each alarm gets through its topic to a subscriber.

use std::collections::BTreeMap;

use aws_sdk_cloudwatch::types::MetricAlarm;
use outbox_ops::Finding;

use super::actions::AlarmHistory;
use super::obstacle::Obstacle;
use super::policy::ServiceCall;
use super::subscribers::Subscribers;
use super::{Stack, account_in, service_in};

const SUBJECT: &str = "alarm topic";
const CLOUDWATCH: &str = "cloudwatch.amazonaws.com";

/// `topic` is an action of all these alarms.
pub(super) async fn check(
    stack: &Stack,
    topic: &str,
    alarms: &[&MetricAlarm],
    history: &AlarmHistory,
) -> Vec<Finding> {
    let mut obstacles =
        find_obstacles(stack, topic, alarms, history).await.unwrap_or_else(|it| vec![it]);
    obstacles.extend(history.obstacle(topic));

    if obstacles.is_empty() {
        let passed =
            format!("{topic} admits CloudWatch, and has a confirmed subscriber for each alarm");
        return vec![Finding::ok(SUBJECT, passed)];
    }

    let findings = obstacles.into_iter().map(|obstacle| match obstacle {
        Obstacle::Certain(cause) => Finding::problem(SUBJECT, cause),
        Obstacle::Possible(doubt) => Finding::note(
            SUBJECT,
            format!(
                "not proven: {doubt}. To be sure, test an alarm (docs/deploying/verify.md#test-an-alarm)"
            ),
        ),
    });
    findings.collect()
}

/// Fails with an obstacle that ends the search.
async fn find_obstacles(
    stack: &Stack,
    topic: &str,
    alarms: &[&MetricAlarm],
    history: &AlarmHistory,
) -> Result<Vec<Obstacle>, Obstacle> {
    let unusable = |why: &str| {
        Obstacle::Certain(format!("{topic} {why}. Deploy with a standard topic in AlarmTopicArn"))
    };
    if service_in(topic) != Some("sns") {
        return Err(Obstacle::Possible(format!("the action {topic} is not a topic")));
    }
    if topic.strip_suffix(".fifo").is_some() {
        return Err(unusable("is a FIFO topic, which CloudWatch can't publish to"));
    }
    let is_own = alarms.iter().all(|it| it.alarm_arn().and_then(account_in) == account_in(topic));
    let unread = |cause: String| {
        if is_own {
            Obstacle::Certain(cause)
        } else {
            Obstacle::Possible(format!(
                "{topic} is in another account, and was not checked: {cause}"
            ))
        }
    };
    let access = stack.queues.topic_access(topic).await.map_err(unread)?;
    let access = access.ok_or_else(|| unusable("does not exist"))?;

    // Every topic has a policy, so a missing one is unknown.
    let policy = access.policy.unwrap_or_default();
    let mut obstacles = for_each_alarm(alarms, |alarm| {
        let source_arn = alarm.alarm_arn().unwrap_or_default();
        let call =
            ServiceCall { service: CLOUDWATCH, source_arn, action: "sns:Publish", resource: topic };
        Obstacle::in_policy(Some(&policy), &call)
    });
    obstacles.extend(access.key.map(|key| match Obstacle::in_key(&key, topic, CLOUDWATCH) {
        // A key's default policy doesn't admit CloudWatch, so this needs a proof.
        Obstacle::Possible(need) if history.is_untried(topic, alarms) => Obstacle::Certain(format!(
            "{need}. No notification has shown that yet: send one (docs/deploying/verify.md#test-an-alarm), and verify again"
        )),
        obstacle => obstacle,
    }));
    match Box::pin(Subscribers::read(stack, topic)).await {
        Ok(subscribers) => obstacles.extend(for_each_alarm(alarms, |it| subscribers.obstacle(it))),
        Err(cause) => obstacles.push(unread(cause)),
    }
    Ok(obstacles)
}

/// Returns each obstacle once. One that stops only some alarms names them.
fn for_each_alarm(
    alarms: &[&MetricAlarm],
    find: impl Fn(&MetricAlarm) -> Option<Obstacle>,
) -> Vec<Obstacle> {
    let mut stopped = BTreeMap::<_, Vec<_>>::new();
    for alarm in alarms {
        if let Some(obstacle) = find(alarm) {
            stopped.entry(obstacle).or_default().extend(alarm.alarm_name());
        }
    }
    let named = stopped.into_iter().map(|(mut obstacle, names)| {
        if names.len() < alarms.len() {
            let (Obstacle::Certain(text) | Obstacle::Possible(text)) = &mut obstacle;
            *text = format!("{text}. This affects {}", names.join(", "));
        }
        obstacle
    });
    named.collect()
}
