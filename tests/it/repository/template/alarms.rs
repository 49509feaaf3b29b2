//! The template's alarms.
//!
//! A *source* is one of many outboxes that a relay serves.

use outbox_runtime::METRICS;
use serde_json::{Value, json};

use super::{named, otherwise, resources, template};

/// The alarms that users already rely on, with their metrics. A new alarm needs no entry.
const RELEASED: [(&str, &str); 16] = [
    ("backlog-age", "outbox.unpaused.age"),
    ("breaker-open", "outbox.unpaused.breakers"),
    ("dead-messages", "outbox.dead.messages"),
    ("failure-queue", "NumberOfMessagesSent"),
    ("held-groups", "outbox.held.groups"),
    ("long-pause", "outbox.paused.age"),
    ("purge-failures", "Errors"),
    ("purge-not-running", "outbox.run.count"),
    ("relay-duration", "outbox.run.duration"),
    ("relay-failures", "Errors"),
    ("relay-not-running", "outbox.run.count"),
    ("relay-throttles", "Throttles"),
    ("sources-invalid", "outbox.sources.invalid"),
    ("sources-unvisited", "outbox.sources.unvisited"),
    ("wake-failures", "outbox.wake.failed"),
    ("wake-waiting", "ApproximateAgeOfOldestMessage"),
];

/// An alarm's name without the stack's prefix, such as `backlog-age`.
pub(super) fn name_of(alarm: &Value) -> &str {
    alarm["AlarmName"]["Fn::Sub"][0].as_str().unwrap().trim_start_matches("${Prefix}-")
}

/// The metric that an alarm reads, directly or through metric math.
pub(super) fn metric_of(alarm: &Value) -> &Value {
    alarm.get("Metrics").map_or(alarm, |metrics| &metrics[0]["MetricStat"]["Metric"])
}

#[test]
fn every_expected_alarm_exists_and_reads_a_real_metric() {
    let template = template();
    let alarms = resources(&template, "AWS::CloudWatch::Alarm");
    for (name, metric) in RELEASED {
        let found = alarms.values().find(|alarm| name_of(alarm) == name);
        let alarm = found.unwrap_or_else(|| panic!("there is no {name}"));
        assert_eq!(*otherwise(&metric_of(alarm)["MetricName"]), metric, "{name}");
    }
    for (id, alarm) in &alarms {
        let name = name_of(alarm);
        assert_eq!(alarm["AlarmName"], named(name));
        assert_eq!(id.to_lowercase(), format!("{}alarm", name.replace('-', "")));
        let alarm = metric_of(alarm);
        let metric = otherwise(&alarm["MetricName"]).as_str().unwrap();
        let is_ours = alarm["Namespace"] == json!({ "Ref": "MetricsNamespace" });
        assert_eq!(is_ours, METRICS.iter().any(|known| known.name == metric), "{name}");
        let function = if name.starts_with("purge") { "PurgeFunction" } else { "RelayFunction" };
        if is_ours {
            let service = json!([{ "Name": "service", "Value": { "Ref": function } }]);
            assert_eq!(alarm["Dimensions"], service, "{name}");
        }
        if alarm["Namespace"] == "AWS/Lambda" {
            let function = json!([{ "Name": "FunctionName", "Value": { "Ref": function } }]);
            assert_eq!(alarm["Dimensions"], function, "{name}");
        }
    }
}

/// `CloudWatch` waits several periods before it treats data as missing, and can't distinguish a
/// stopped relay from one that has never run. So the alarm counts an empty period as 0, but only
/// after a period with runs.
#[test]
fn a_stopped_relay_alarms_within_five_minutes_and_a_new_stack_has_insufficient_data() {
    let template = template();
    for (id, alarm) in resources(&template, "AWS::CloudWatch::Alarm") {
        let counts_runs = ["RelayNotRunningAlarm", "PurgeNotRunningAlarm"].contains(&&*id);
        let on_missing_data = match &*id {
            _ if counts_runs => "ignore",
            "BacklogAgeAlarm" => "missing",
            _ => "notBreaching",
        };
        assert_eq!(alarm["TreatMissingData"], on_missing_data, "{id}");
        if counts_runs {
            let [runs, counted] = &alarm["Metrics"].as_array().unwrap()[..] else { panic!("{id}") };
            assert_eq!((&runs["Id"], &runs["ReturnData"]), (&json!("runs"), &json!(false)));
            let expression = "IF(RUNNING_SUM(FILL(runs, 0)), FILL(runs, 0))";
            assert_eq!(counted["Expression"], expression, "{id}");
            assert_eq!(alarm.get("EvaluationWindow"), None, "{id} needs the earlier periods");
            let (compared, threshold) = (&alarm["ComparisonOperator"], &alarm["Threshold"]);
            assert_eq!((compared, threshold), (&json!("LessThanThreshold"), &json!(1)), "{id}");
        }
    }
    let relay = &resources(&template, "AWS::CloudWatch::Alarm")["RelayNotRunningAlarm"];
    let period = json!({ "Fn::If": ["AlarmsHourly", 3600, { "Ref": "AlarmPeriodSeconds" }] });
    assert_eq!(relay["Metrics"][0]["MetricStat"]["Period"], period);
    // Three default periods span a schedule of five minutes.
    assert_eq!(relay["EvaluationPeriods"], json!({ "Fn::If": ["RunsEveryMinute", 1, 3] }));
    let age = &resources(&template, "AWS::CloudWatch::Alarm")["BacklogAgeAlarm"];
    assert_eq!(age["InsufficientDataActions"][0]["Fn::If"][1], json!({ "Ref": "AlarmTopicArn" }));
    // The alarm's evaluation adds a minute, and turning the last log line into a metric adds
    // another.
    let seconds = template["Parameters"]["AlarmPeriodSeconds"]["Default"].as_u64().unwrap();
    assert!((120..=180).contains(&seconds), "{seconds}");
}

/// An invocation reports only the sources that it visited, so an average or a minimum would hide
/// the worst one.
#[test]
fn alarms_on_the_state_of_sources_watch_the_worst_invocation() {
    let alarms = resources(&template(), "AWS::CloudWatch::Alarm");
    for id in [
        "BacklogAgeAlarm",
        "DeadWaitingAlarm",
        "HeldGroupsAlarm",
        "BreakerOpenAlarm",
        "LongPauseAlarm",
        "SourcesInvalidAlarm",
        "SourcesUnvisitedAlarm",
    ] {
        assert_eq!(alarms[id]["Statistic"], "Maximum", "{id}");
    }
}

#[test]
fn every_alarm_links_to_the_runbook_and_notifies_on_alarm_and_recovery() {
    for alarm in resources(&template(), "AWS::CloudWatch::Alarm").values() {
        let name = name_of(alarm);
        let description = otherwise(&alarm["AlarmDescription"]).as_str().unwrap();
        assert!(description.ends_with(&format!(" (docs/operations.md#{name}).")), "{description}");
        let topic = json!([
            { "Fn::If": ["HasAlarmTopic", { "Ref": "AlarmTopicArn" }, { "Ref": "AWS::NoValue" }] }
        ]);
        assert_eq!((&alarm["AlarmActions"], &alarm["OKActions"]), (&topic, &topic), "{name}");
    }
}

/// Both watch a state that only some runs report, so a shorter period would clear them between runs.
#[test]
fn the_alarm_on_waiting_dead_messages_has_the_period_of_held_groups() {
    let alarms = resources(&template(), "AWS::CloudWatch::Alarm");
    assert_eq!(alarms["DeadWaitingAlarm"]["Period"], alarms["HeldGroupsAlarm"]["Period"]);
}
