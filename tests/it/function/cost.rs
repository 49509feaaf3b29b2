//! The cost model counts the metrics and requests that the functions really make.
//!
//! A *lingering* run keeps waiting for new messages instead of ending.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function, Queue};
use serde_json::{Value, json};
use tokio::process::Command;

use super::metrics::metric_lines;
use super::{MINUTE, relay, set_up};

/// Evaluates an expression about a `stack` of the model, which has these template parameters.
async fn model(parameters: &Value, expression: &str) -> Value {
    let script = format!(
        "from outbox_deploy.cost_model import StackModel; \
         stack = StackModel({parameters}); print({expression})"
    );
    let mut python = Command::new("python3");
    python.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../infra"));
    let output = python.args(["-B", "-c", &script]).output().await.unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

/// Runs the function once. `CloudWatch` bills each name with each set of dimensions.
async fn n_billed_metrics(command: Command) -> usize {
    let function = Function::start(command).await;
    function.invoke(&json!({}), MINUTE).await.unwrap();
    let mut billed = BTreeSet::new();
    for line in metric_lines(&function).await {
        let metrics = line["_aws"]["CloudWatchMetrics"][0]["Metrics"].as_array().unwrap();
        billed.extend(metrics.iter().map(|it| format!("{} {}", it["Name"], line["destination"])));
    }
    billed.len()
}

#[tokio::test]
async fn the_model_counts_the_metrics_of_an_idle_relay_a_busy_one_and_a_purge() {
    let (db, wakes) = tokio::join!(Database::fresh(), Queue::standard());
    let endpoint = Endpoint::start();
    let topics = ["orders", "invoices", "mails"].map(|name| (name, endpoint.topic_arn(name)));
    let destinations = json!(BTreeMap::from(topics)).to_string();
    for (metrics, has_wakes) in [("all", false), ("all", true), ("lean", false), ("lean", true)] {
        let function = |name| {
            let mut command = set_up(name, &db.url(), &endpoint);
            command
                .env("OUTBOX_METRICS", metrics)
                .env("OUTBOX_DESTINATIONS", &destinations)
                .env("OUTBOX_FUNCTION_TIMEOUT_SECONDS", "60")
                .env("AWS_ENDPOINT_URL_SQS", Queue::endpoint_url());
            if has_wakes && name == "relay" {
                command.env("OUTBOX_WAKE_QUEUE_URL", wakes.url());
            }
            command
        };
        let idle = n_billed_metrics(function("relay")).await;
        db.pending(3).await;
        let busy = n_billed_metrics(function("relay")).await;
        let purge = n_billed_metrics(function("purge")).await;

        let parameters = json!({
            "Metrics": metrics, "WakeUp": has_wakes.to_string(), "Destinations": destinations,
        });
        let counts = "[stack.relay_metrics(0), stack.relay_metrics(1), stack.purge_metrics()]";
        assert_eq!(model(&parameters, counts).await, json!([idle, busy, purge]), "{parameters}");
        assert_eq!(idle + purge == 3, metrics == "lean");
    }
}

/// The model's requests for a lingering relay are measured, so they vary a little.
async fn assert_requests(endpoint: &Endpoint, parameters: Value, rate: u32) {
    let (n_requests, n_messages) = (endpoint.calls(), endpoint.accepted().len());
    let ratio = format!("stack.requests({rate}) / {rate} / ({n_requests} / {n_messages})");
    let ratio = model(&parameters, &ratio).await.as_f64().unwrap();
    assert!((0.75..=1.1).contains(&ratio), "the model has {ratio} of the requests: {parameters}");
}

#[tokio::test]
async fn the_model_counts_the_requests_of_a_timer_run() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.pending(5 * 60).await;
    relay(&db.url(), &endpoint, &[]).await.invoke(&json!({}), MINUTE).await.unwrap();
    assert_requests(&endpoint, json!({}), 5).await;
}

#[tokio::test]
async fn the_model_counts_the_requests_of_a_lingering_run() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let relay = relay(&db.url(), &endpoint, &[("OUTBOX_LINGER_SECONDS", "55")]).await;
    let twenty_a_second = async {
        for n_sent in 1..=20 {
            db.pending(1).await;
            // Waiting for the request keeps a busy machine from merging two messages.
            let pause = tokio::time::sleep(Duration::from_millis(50));
            tokio::join!(pause, endpoint.calls_reached(n_sent));
        }
    };
    let event = json!({});
    tokio::select! {
        answer = relay.invoke(&event, MINUTE) => panic!("the run has ended: {answer:?}"),
        () = twenty_a_second => {}
    }
    // Here the function has a whole core.
    assert_requests(&endpoint, json!({ "Linger": "on", "MemorySize": "1769" }), 20).await;
}
