//! Whether the alarms exist, have data, are off, and would reach anybody.

mod actions;
mod obstacle;
mod policy;
mod subscribers;
mod topic;

use std::collections::BTreeSet;
use std::time::SystemTime;

use aws_sdk_cloudwatch::Client;
use aws_sdk_cloudwatch::types::{MetricAlarm, StateValue};
use outbox_ops::Finding;
use outbox_publish::stack::aws_failure;

use super::stack::{Stack, missing};

const SUBJECT: &str = "alarms";

/// The ends of their names. Another stack's name may begin with this one's, so the prefix alone
/// doesn't identify them.
const IN_EVERY_STACK: [&str; 12] = [
    "backlog-age",
    "breaker-open",
    "dead-messages",
    "dead-waiting",
    "failure-queue",
    "held-groups",
    "long-pause",
    "purge-failures",
    "purge-not-running",
    "relay-failures",
    "relay-not-running",
    "relay-throttles",
];
const IN_SOME_STACKS: [&str; 5] =
    ["relay-duration", "sources-invalid", "sources-unvisited", "wake-failures", "wake-waiting"];

/// The parts of a stack that bring alarms of their own.
#[derive(Clone, Copy, Default)]
pub(super) struct StackParts {
    pub(super) has_sources: bool,
    pub(super) has_wakes: bool,
}

/// How long a metric can take to reach `CloudWatch` and be evaluated, beyond the alarm's own
/// periods.
const DELAY_SECONDS: f64 = 600.0;

/// `working_seconds` is how long ago the relay first ran.
pub(super) async fn check(
    stack: &Stack,
    parts: StackParts,
    working_seconds: Option<f64>,
) -> Vec<Finding> {
    let client = Client::new(&stack.aws);
    let alarms = match find(&client, stack).await {
        Ok(alarms) => alarms,
        Err(cause) => return vec![Finding::problem(SUBJECT, cause)],
    };
    let mut findings = judge(&stack.name, parts, &alarms, working_seconds.unwrap_or_default());
    findings.extend(Box::pin(actions::check_muting(&client, &alarms)).await);
    let history = actions::AlarmHistory::read(&client, &alarms).await;
    let topics: BTreeSet<_> = alarms.iter().flat_map(MetricAlarm::alarm_actions).collect();
    for arn in topics {
        let its_alarms: Vec<_> =
            alarms.iter().filter(|it| it.alarm_actions().contains(arn)).collect();
        findings.extend(topic::check(stack, arn, &its_alarms, &history).await);
    }
    findings
}

fn service_in(arn: &str) -> Option<&str> {
    arn.split(':').nth(2)
}

fn account_in(arn: &str) -> Option<&str> {
    arn.split(':').nth(4)
}

async fn find(client: &Client, stack: &Stack) -> Result<Vec<MetricAlarm>, String> {
    let names =
        IN_EVERY_STACK.iter().chain(&IN_SOME_STACKS).map(|end| format!("{}-{end}", stack.name));
    let describe = client.describe_alarms();
    let described = Box::pin(describe.set_alarm_names(Some(names.collect())).send()).await;
    let described = described.map_err(|error| aws_failure("cloudwatch:DescribeAlarms", &error))?;
    Ok(described.metric_alarms.unwrap_or_default())
}

fn required(parts: StackParts) -> impl Iterator<Item = &'static str> {
    let of_parts = IN_SOME_STACKS.into_iter().filter(move |end| match *end {
        "sources-invalid" | "sources-unvisited" => parts.has_sources,
        "wake-failures" | "wake-waiting" => parts.has_wakes,
        // With wake-ups, it depends on the schedule that the stack was deployed with.
        "relay-duration" => !parts.has_wakes,
        _ => false,
    });
    IN_EVERY_STACK.into_iter().chain(of_parts)
}

fn judge(
    stack: &str,
    parts: StackParts,
    alarms: &[MetricAlarm],
    working_seconds: f64,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    for name in required(parts).map(|end| format!("{stack}-{end}")) {
        if alarms.iter().all(|alarm| alarm.alarm_name() != Some(&name)) {
            findings.push(Finding::problem(SUBJECT, missing(&name)));
        }
    }
    for alarm in alarms.iter().filter(|alarm| alarm.state_value == Some(StateValue::Alarm)) {
        let (name, cure) =
            (alarm.alarm_name().unwrap_or_default(), alarm.alarm_description().unwrap_or_default());
        let advice = format!("{name} is on. {cure}");
        // Dead messages may wait for days, and for the very deploy that mends their cause.
        findings.push(if name.ends_with("-dead-waiting") {
            Finding::note(SUBJECT, advice)
        } else {
            Finding::problem(SUBJECT, advice)
        });
    }

    let names = |is_one: &dyn Fn(&MetricAlarm) -> bool| {
        let names: Vec<_> =
            alarms.iter().filter(|it| is_one(it)).filter_map(MetricAlarm::alarm_name).collect();
        let ends: Vec<_> = names.iter().map(|name| &name[stack.len() + 1..]).collect();
        (!ends.is_empty()).then(|| ends.join(", "))
    };
    let lacks_data = |it: &MetricAlarm| it.state_value == Some(StateValue::InsufficientData);
    let is_overdue =
        |it: &MetricAlarm| working_seconds.min(age_seconds(it)) > seconds_until_data(it);
    if let Some(names) = names(&|it| lacks_data(it) && is_overdue(it)) {
        let cure = "Metrics come from the functions' logs, so check that their log level in Lambda is INFO, and that their roles may write logs";
        findings.push(Finding::problem(
            SUBJECT,
            format!("these have no data, so they can't ring: {names}. {cure}"),
        ));
    }
    if let Some(names) = names(&|it| lacks_data(it) && !is_overdue(it)) {
        let which = if alarms.iter().all(|it| lacks_data(it) && !is_overdue(it)) {
            format!("all {} exist, but have no data yet", alarms.len())
        } else {
            format!("these have no data yet: {names}")
        };
        let advice = format!("{which}. That is normal for a new stack. Verify again later");
        findings.push(Finding::note(SUBJECT, advice));
    }
    if !alarms.is_empty() && alarms.iter().all(|it| it.alarm_actions().is_empty()) {
        // A deploy requires a topic, so somebody has chosen this.
        let advice =
            "they notify nobody, as with AlarmTopicArn=none. Deploy with an SNS topic there";
        findings.push(Finding::note(SUBJECT, advice));
    } else if let Some(names) = names(&|it| it.alarm_actions().is_empty()) {
        findings.push(Finding::problem(
            SUBJECT,
            format!("these notify nobody: {names}. Deploy with an SNS topic in AlarmTopicArn"),
        ));
    }
    if let Some(names) = names(&|it| it.actions_enabled == Some(false)) {
        findings.push(Finding::problem(SUBJECT, format!("these have their actions disabled: {names}. Run aws cloudwatch enable-alarm-actions")));
    }
    if findings.is_empty() {
        findings
            .push(Finding::ok(SUBJECT, format!("all {} have data, and none is on", alarms.len())));
    }
    findings
}

/// A new stack may serve an old outbox, so the age of the runs alone doesn't make an alarm overdue.
fn age_seconds(alarm: &MetricAlarm) -> f64 {
    let changed =
        alarm.alarm_configuration_updated_timestamp.and_then(|at| SystemTime::try_from(at).ok());
    changed.map_or(f64::INFINITY, |at| at.elapsed().unwrap_or_default().as_secs_f64())
}

/// By then its function has run, and `CloudWatch` has evaluated that.
fn seconds_until_data(alarm: &MetricAlarm) -> f64 {
    let of_query = || alarm.metrics().iter().find_map(|query| query.metric_stat()?.period);
    let period = alarm.period.or_else(of_query).unwrap_or_default();
    f64::from(period) * f64::from(alarm.evaluation_periods.unwrap_or(1) + 1) + DELAY_SECONDS
}

#[cfg(test)]
mod tests {
    use outbox_ops::Severity;

    use super::*;

    fn alarms(state_of_first: &StateValue) -> Vec<MetricAlarm> {
        let alarm = |(number, end)| {
            (MetricAlarm::builder()
                .alarm_name(format!("shop-{end}"))
                .alarm_actions("topic")
                .period(180)
                .evaluation_periods(1))
            .state_value(if number == 0 { state_of_first.clone() } else { StateValue::Ok })
            .build()
        };
        IN_EVERY_STACK.into_iter().chain(["relay-duration"]).enumerate().map(alarm).collect()
    }

    #[test]
    fn an_alarm_without_data_is_a_problem_only_once_the_relay_has_run_for_a_while() {
        let severities = |state, working_seconds| -> Vec<_> {
            judge("shop", StackParts::default(), &alarms(&state), working_seconds)
                .iter()
                .map(|it| it.severity)
                .collect()
        };
        assert_eq!(severities(StateValue::Ok, 5.0), [Severity::Ok]);
        assert_eq!(severities(StateValue::InsufficientData, 300.0), [Severity::Note]);
        assert_eq!(severities(StateValue::InsufficientData, 3_000.0), [Severity::Problem]);
        assert_eq!(severities(StateValue::Alarm, 5.0), [Severity::Problem]);
    }

    #[test]
    fn dead_messages_that_wait_are_only_a_note() {
        let mut alarms = alarms(&StateValue::Alarm);
        let waiting = alarms.iter_mut().find(|it| it.alarm_name() == Some("shop-dead-waiting"));
        waiting.unwrap().state_value = Some(StateValue::Alarm);
        let findings = judge("shop", StackParts::default(), &alarms, 5.0);
        let found: Vec<_> = findings.iter().map(|it| (it.severity, it.advice.trim())).collect();
        let expected = [
            (Severity::Problem, "shop-backlog-age is on."),
            (Severity::Note, "shop-dead-waiting is on."),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn the_required_alarms_depend_on_the_stacks_features() {
        for (has_sources, has_wakes, absent) in [
            (true, false, "long-pause sources-invalid sources-unvisited"),
            (false, true, "long-pause wake-failures wake-waiting"),
        ] {
            let mut alarms = alarms(&StateValue::Ok);
            alarms.retain(|it| it.alarm_name() != Some("shop-long-pause"));
            let findings = judge("shop", StackParts { has_sources, has_wakes }, &alarms, 5.0);
            let expected = absent.split(' ').map(|end| missing(&format!("shop-{end}")));
            assert!(findings.into_iter().map(|it| it.advice).eq(expected), "{absent}");
        }
    }

    #[test]
    fn one_alarm_that_is_missing_or_notifies_nobody_is_a_problem() {
        let mut alarms = alarms(&StateValue::Ok);
        alarms.pop();
        alarms[0].alarm_actions = None;
        alarms[1].actions_enabled = Some(false);
        let findings = judge("shop", StackParts::default(), &alarms, 5.0);
        for cause in ["relay-duration does not", "nobody: backlog-age.", "disabled: breaker-open."]
        {
            let named = findings.iter().find(|it| it.advice.contains(cause));
            assert_eq!(named.map(|it| it.severity), Some(Severity::Problem), "{findings:?}");
        }
    }

    #[test]
    fn a_new_alarm_without_data_is_only_a_note_even_on_an_old_outbox() {
        let mut alarms = alarms(&StateValue::InsufficientData);
        alarms[0].alarm_configuration_updated_timestamp = Some(SystemTime::now().into());
        assert_eq!(
            judge("shop", StackParts::default(), &alarms, 90_000.0)[0].severity,
            Severity::Note
        );
    }
}
