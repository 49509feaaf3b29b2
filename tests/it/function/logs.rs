//! The functions' log lines use Lambda's field names, and the log level doesn't suppress metrics.

use outbox_tests::Database;
use outbox_tests::endpoint::{Answer, Endpoint};
use serde_json::{Value, json};

use super::metrics::metric_lines;
use super::{MINUTE, relay};

/// Logged at startup if Lambda's log filter would drop the metrics.
const METRICS_DROPPED: &str = "Lambda's log level drops all metrics; set ApplicationLogLevel to INFO and use OUTBOX_LOG_LEVEL to reduce logs";

/// The lines of `stdout` that aren't metrics. Every line must be JSON.
fn log_lines(stdout: &str) -> Vec<Value> {
    let objects = stdout.lines().map(serde_json::from_str::<Value>);
    let objects = objects.map(|object| object.unwrap_or_else(|error| panic!("{error}: {stdout}")));
    objects.filter(|line| line.get("_aws").is_none()).collect()
}

#[tokio::test]
async fn each_log_line_has_the_request_id_and_the_cold_start_flag() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = relay(&db.url(), &endpoint, &[("OUTBOX_LOG_LEVEL", "debug")]).await;
    for _ in 0..2 {
        db.pending(2).await;
        endpoint.answer_next([Answer::fail(["0"], "InternalError")]);
        relay.invoke(&json!({}), MINUTE).await.unwrap();
    }
    relay.process.terminate();
    let lines = log_lines(&relay.process.ended().await.stdout);
    for line in &lines {
        for name in ["timestamp", "level", "message", "target"] {
            assert!(line[name].is_string(), "no {name} in {line}");
        }
    }
    let of_invocations: Vec<_> = lines
        .iter()
        .filter(|line| line["target"].as_str().unwrap().starts_with("outbox"))
        .collect();
    let mut ids: Vec<_> =
        of_invocations.iter().map(|line| line["requestId"].as_str().unwrap()).collect();
    assert!(ids.len() >= 4, "each run logs a retry and its report: {lines:?}");
    ids.dedup();
    assert_eq!(ids.len(), 2, "{ids:?}");
    for line in of_invocations {
        assert_eq!(line["faas.coldstart"], json!(line["requestId"] == ids[0]), "{line}");
    }
}

#[tokio::test]
async fn metrics_are_written_at_any_log_level_and_an_error_is_logged_if_lambda_drops_them() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    for (settings, is_logged) in [
        ([("OUTBOX_LOG_LEVEL", "error"), ("AWS_LAMBDA_LOG_LEVEL", "INFO")], false),
        ([("OUTBOX_LOG_LEVEL", "info"), ("AWS_LAMBDA_LOG_LEVEL", "DEBUG")], false),
        ([("OUTBOX_LOG_LEVEL", "error"), ("AWS_LAMBDA_LOG_LEVEL", "WARN")], true),
        ([("OUTBOX_METRICS_NAMESPACE", "off"), ("AWS_LAMBDA_LOG_LEVEL", "WARN")], false),
    ] {
        let relay = relay(&db.url(), &endpoint, &settings).await;
        relay.invoke(&json!({}), MINUTE).await.unwrap();
        let logged = relay.process.logged(METRICS_DROPPED);
        assert_eq!(logged.is_some(), is_logged, "{settings:?}");
        assert!(logged.is_none_or(|line| line["level"] == "ERROR"));
        let n_lines = metric_lines(&relay).await.len();
        assert_eq!(n_lines > 0, !settings.contains(&("OUTBOX_METRICS_NAMESPACE", "off")));
    }
}
