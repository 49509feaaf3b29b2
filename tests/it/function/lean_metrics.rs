//! The template's alarms, applied to what the functions write with lean metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox::NewMessage;
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, Function, Queue};
use serde_json::{Value, json};
use tokio::process::Command;

use super::metrics::metric_lines;
use super::{MINUTE, set_up};
use crate::repository::template::{resources, template};

/// Stands in for the template's timeout, so that a run that nearly uses it up takes seconds.
const SHORT_TIMEOUT: f64 = 5.0;

struct Alarm {
    function: String,
    metric: String,
    is_sum: bool,
    threshold: f64,
    fires_below: bool,
}

impl Alarm {
    /// Whether these metric lines, taken as one period, cross the threshold. A period without data
    /// counts as 0.
    fn is_crossed_by(&self, lines: &[Value]) -> bool {
        let own = lines.iter().filter(|it| it["service"] == self.function);
        let own = own.filter(|it| it["destination"].is_null());
        let values = own.filter_map(|it| it[&self.metric].as_f64());
        let value = if self.is_sum { values.sum() } else { values.fold(0.0, f64::max) };
        if self.fires_below { value < self.threshold } else { value > self.threshold }
    }
}

/// The alarms on our own metrics, with the default parameters.
fn alarms() -> BTreeMap<String, Alarm> {
    let template = template();
    let read = |(id, alarm): (String, Value)| {
        let query = &alarm["Metrics"][0]["MetricStat"];
        let metric = query.get("Metric").unwrap_or(&alarm);
        if metric["Namespace"] != json!({ "Ref": "MetricsNamespace" }) {
            return None;
        }
        let given = &alarm["Threshold"];
        let threshold = match (given["Ref"].as_str(), given["Fn::FindInMap"][2].as_str()) {
            (Some(parameter), _) => &template["Parameters"][parameter]["Default"],
            (_, Some(key)) => &template["Mappings"]["Run"]["off"][key],
            _ => given,
        };
        let function = metric["Dimensions"][0]["Value"]["Ref"].as_str().unwrap();
        let alarm = Alarm {
            function: function.trim_end_matches("Function").to_lowercase(),
            metric: metric["MetricName"].as_str().unwrap().to_owned(),
            is_sum: alarm["Statistic"] == "Sum" || query["Stat"] == "Sum",
            threshold: threshold.as_f64().unwrap(),
            fires_below: alarm["ComparisonOperator"] == "LessThanThreshold",
        };
        Some((id, alarm))
    };
    resources(&template, "AWS::CloudWatch::Alarm").into_iter().filter_map(read).collect()
}

fn timeout() -> f64 {
    template()["Mappings"]["Run"]["off"]["TimeoutSeconds"].as_f64().unwrap()
}

fn lean(function: &str, db: &Database, endpoint: &Endpoint) -> Command {
    let mut command = set_up(function, &db.url(), endpoint);
    command.env("OUTBOX_METRICS", "lean");
    command.env("OUTBOX_FUNCTION_TIMEOUT_SECONDS", timeout().to_string());
    command
}

async fn lines_of_a_run(command: Command, event: Value) -> Vec<Value> {
    let function = Function::start(command).await;
    function.invoke(&event, MINUTE).await.unwrap();
    metric_lines(&function).await
}

/// Causes the problem that this alarm is for, and returns the metric lines.
async fn lines_with_problem(id: &str, function: &str) -> Vec<Value> {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let mut command = lean(function, &db, &endpoint);
    let old_message = || db.fill(1, "destination, created_at", "'orders', now() - interval '2h'");
    match id {
        "RelayNotRunningAlarm" | "PurgeNotRunningAlarm" => {
            return metric_lines(&Function::start(command).await).await;
        }
        "BacklogAgeAlarm" | "BreakerOpenAlarm" => {
            old_message().await;
            db.run(
                "INSERT INTO outbox.destination (name, failed_requests, breaker_opened_at, probe_at)
                 VALUES ('orders', 9, now(), now() + interval '1 hour')",
            )
            .await;
        }
        "LongPauseAlarm" => {
            old_message().await;
            db.run(
                "INSERT INTO outbox.destination (name, paused_at, paused_by)
                 VALUES ('orders', now(), 'me')",
            )
            .await;
        }
        "DeadMessagesAlarm" | "DeadWaitingAlarm" | "HeldGroupsAlarm" => {
            let orders = json!({ "target": endpoint.queue_url("orders.fifo"), "on_dead": "hold" });
            command.env("OUTBOX_DESTINATIONS", json!({ "orders": orders }).to_string());
            let message = |payload| NewMessage::new("orders", "t", payload).in_group("g");
            db.insert_raw(["", "waits behind the empty one"].map(message)).await;
        }
        "RelayDurationAlarm" => {
            command.env("OUTBOX_FUNCTION_TIMEOUT_SECONDS", SHORT_TIMEOUT.to_string());
            endpoint.answer_next([Answer::Accept.after(Duration::from_secs_f64(SHORT_TIMEOUT))]);
            db.pending(1).await;
        }
        "SourcesUnvisitedAlarm" => {
            let query =
                "SELECT 'good' AS name, 'outbox' AS schema UNION ALL SELECT 'new', 'absent'";
            command.env("OUTBOX_SOURCES", query);
        }
        "SourcesInvalidAlarm" => {
            let query = "SELECT 'good' AS name, 'outbox' AS schema UNION ALL SELECT NULL, 'other'";
            command.env("OUTBOX_SOURCES", query);
        }
        "WakeFailuresAlarm" => {
            let sqs = Queue::endpoint_url();
            command.env("OUTBOX_WAKE_QUEUE_URL", format!("{sqs}/000000000000/deleted"));
            command.env("AWS_ENDPOINT_URL_SQS", sqs);
        }
        _ => panic!("add a case that triggers {id}"),
    }
    lines_of_a_run(command, json!({})).await
}

#[tokio::test]
async fn each_problem_crosses_the_threshold_of_its_alarm() {
    let mut alarms = alarms();
    alarms.get_mut("RelayDurationAlarm").unwrap().threshold *= SHORT_TIMEOUT / timeout();
    for (id, alarm) in alarms {
        let lines = lines_with_problem(&id, &alarm.function).await;
        assert!(alarm.is_crossed_by(&lines), "{id}: {lines:?}");
    }
}

#[tokio::test]
async fn healthy_runs_cross_no_threshold_and_report_the_backlog_age() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.pending(25).await;
    let mut lines = lines_of_a_run(lean("relay", &db, &endpoint), json!({})).await;
    lines.extend(lines_of_a_run(lean("purge", &db, &endpoint), json!({})).await);
    for (id, alarm) in alarms() {
        assert!(!alarm.is_crossed_by(&lines), "{id}: {lines:?}");
    }
    assert_eq!(
        lines[0]["outbox.unpaused.age"].as_f64(),
        Some(0.0),
        "a missing age would raise the alarm"
    );

    let status = json!({ "command": "status" });
    let of_admin = lines_of_a_run(lean("admin", &db, &endpoint), status).await;
    assert!(of_admin.is_empty(), "no alarm reads {of_admin:?}");
}
