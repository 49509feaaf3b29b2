//! The service's alert rules and dashboard match the template's alarms. `make check-examples ONLY=service` runs
//! them in Prometheus.

use std::collections::{BTreeMap, BTreeSet};

use outbox_runtime::METRICS;
use serde_json::Value;

use super::alarms::name_of;
use super::{cloudformation, resources, template};
use crate::repository::markdown::page;

/// Alarms about parts that a service doesn't have.
pub(super) const ONLY_ON_LAMBDA: &[&str] =
    &["failure-queue", "relay-duration", "relay-throttles", "wake-failures", "wake-waiting"];

fn rules() -> Vec<Value> {
    let file = cloudformation::read(&page("examples/service/alerts.yaml"));
    file["groups"][0]["rules"].as_array().unwrap().clone()
}

fn panels() -> Vec<Value> {
    let dashboard: Value = serde_json::from_str(&page("examples/service/dashboard.json")).unwrap();
    dashboard["panels"].as_array().unwrap().clone()
}

/// The service's metrics, from the page that `make docs` writes from their table.
fn service_metrics() -> BTreeSet<String> {
    let page = page("docs/reference/metrics.md");
    let names = page.lines().filter_map(|line| line.strip_prefix("|`")?.split('`').next());
    names.filter(|name| !name.contains('.')).map(str::to_owned).collect()
}

/// The metrics that these rules or queries read.
fn named_by(queries: impl IntoIterator<Item = Value>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for query in queries {
        let words =
            query["expr"].as_str().unwrap().split(|c: char| !c.is_alphanumeric() && c != '_');
        let ours = words.filter(|word| word.starts_with("outbox_") || word.starts_with("process_"));
        names.extend(ours.map(|name| name.trim_end_matches("_bucket").to_owned()));
    }
    names
}

/// Resolves a number in the template, assuming default parameters.
fn by_default(template: &Value, value: &Value) -> u64 {
    if let Some(choice) = value.get("Fn::If") {
        let holds = choice[0] == "RunsEveryMinute";
        return by_default(template, &choice[if holds { 1 } else { 2 }]);
    }
    let parameter = value["Ref"].as_str().map(|name| &template["Parameters"][name]["Default"]);
    parameter.unwrap_or(value).as_u64().unwrap_or_else(|| panic!("{value}"))
}

#[test]
fn every_alarm_that_applies_to_the_service_has_a_rule_with_the_same_threshold_and_period() {
    let template = template();
    let rules = rules();
    let mut by_alarm: BTreeMap<&str, &Value> =
        rules.iter().filter_map(|rule| Some((rule["labels"]["alarm"].as_str()?, rule))).collect();
    for (id, alarm) in resources(&template, "AWS::CloudWatch::Alarm") {
        let name = name_of(&alarm);
        if ONLY_ON_LAMBDA.contains(&name) {
            continue;
        }
        let rule = by_alarm.remove(name).unwrap_or_else(|| panic!("{name} has no rule"));
        assert_eq!(rule["alert"], format!("Outbox{}", id.trim_end_matches("Alarm")));
        let number = |value: &Value| by_default(&template, value);
        let period = alarm.get("Period").unwrap_or(&alarm["Metrics"][0]["MetricStat"]["Period"]);
        let seconds = number(period) * number(&alarm["EvaluationPeriods"]);
        let limit = number(alarm.get("DatapointsToAlarm").unwrap_or(&alarm["Threshold"]));
        let comparison = match alarm["ComparisonOperator"].as_str().unwrap() {
            "GreaterThanThreshold" => format!(") > {limit}"),
            "GreaterThanOrEqualToThreshold" => format!(") >= {limit}"),
            // This alarm fires if there was no run for that many seconds.
            _ => format!(") > {seconds}"),
        };
        let expression = rule["expr"].as_str().unwrap();
        assert!(expression.lines().any(|line| line.ends_with(&comparison)), "{name}: {comparison}");

        let span = if seconds % 3_600 == 0 {
            format!("{}h", seconds / 3_600)
        } else {
            format!("{}m", seconds / 60)
        };
        if alarm["Statistic"] == "Sum" {
            assert!(expression.contains(&format!("[{span}")), "{name}: {span}");
        } else if name == "backlog-age" {
            // A function reports the age after its run, but a scrape can come in the middle of one.
            assert_eq!(rule["for"], "1m");
        } else if alarm["Statistic"] == "Maximum" {
            let must_last = number(&alarm["EvaluationPeriods"]) > 1;
            assert_eq!(rule["for"].as_str(), must_last.then_some(&*span), "{name}");
        }
    }
    assert!(by_alarm.is_empty(), "rules for alarms that don't exist: {by_alarm:?}");
}

#[test]
fn every_rule_reads_metrics_that_exist_and_has_a_test_and_a_row_in_the_manual() {
    let unknown = &named_by(rules()) - &service_metrics();
    assert!(unknown.is_empty(), "{unknown:?}");
    for rule in rules() {
        let alert = rule["alert"].as_str().unwrap();
        assert!(page("tests/examples/service/alerts.yaml").contains(alert), "{alert}");
        assert!(page("docs/deploying/service.md").contains(&format!("|`{alert}`|")), "{alert}");
    }
}

/// The dashboard's only threshold is the template's default for `OldestDueLimitSeconds`.
#[test]
fn the_dashboard_shows_exactly_the_metrics_that_the_service_exports() {
    let queries = panels().into_iter().flat_map(|it| it["targets"].as_array().unwrap().clone());
    assert_eq!(named_by(queries), service_metrics());
    let limits: Vec<Value> = panels()
        .iter()
        .filter_map(|it| it.pointer("/fieldConfig/defaults/thresholds/steps/1/value").cloned())
        .collect();
    assert_eq!(limits, [template()["Parameters"]["OldestDueLimitSeconds"]["Default"].clone()]);
}

#[test]
fn every_metric_of_the_functions_has_a_counterpart_in_the_service() {
    let of_service = service_metrics();
    for metric in METRICS {
        let name = match metric.name {
            // A service sends no wakes, and its runs last a minute by design.
            "outbox.wake.failed" | "outbox.run.duration" => continue,
            "outbox.run.count" => "outbox_runs".to_owned(),
            "outbox.run.failed" => "outbox_failed_runs".to_owned(),
            name => name.replace('.', "_"),
        };
        let mut spellings = ["", "_total", "_seconds"].into_iter();
        assert!(spellings.any(|end| of_service.contains(&format!("{name}{end}"))), "{name}");
    }
}
