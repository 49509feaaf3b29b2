//! `outbox doctor` with event buses.

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Bus, Database, Queue};
use serde_json::json;

use super::{doctor, findings, problem, read, severities};

#[tokio::test]
async fn doctor_reports_a_missing_bus_and_a_bus_without_rules() {
    let (db, queue) = (Database::fresh().await, Queue::standard().await);
    let (fine, unused) = (Bus::missing().create().await, Bus::missing().create().await);
    fine.deliver_to(&queue, r#"{"source": ["fine"]}"#).await;
    let missing = Bus::missing().arn();
    let to = json!({
        "fine": fine.arn(), "unused": unused.arn(), "missing": {"target": missing, "source": "shop"},
    });
    let (found, code) = findings(&db.url(), &to).await;

    assert_eq!(severities(&found, "destination fine"), ["ok"], "{found:?}");
    assert_eq!(severities(&found, "destination unused"), ["ok", "note"], "{found:?}");
    let advice = problem(&found, "destination missing");
    assert!(advice.contains(&format!("event bus {missing} does not exist")), "{advice}");
    assert_eq!(code, Some(1));
}

#[tokio::test]
async fn doctor_sends_no_event_and_names_the_permission_to_look_up_a_bus() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let to = json!({"orders": "arn:aws:events:us-east-1:000000000000:event-bus/shop"});
    let args = ["--output", "ndjson", "--as", "relay"];
    let ended = doctor(&db.url(), endpoint.url(), &to, &args).await;

    assert_eq!(severities(&read(&ended), "destination orders"), ["note"], "{}", ended.output);
    assert!(ended.stdout.contains("events:DescribeEventBus"), "{}", ended.output);
    assert_eq!(endpoint.calls(), 0);
}

#[tokio::test]
async fn doctor_checks_a_custom_bus_its_subscribers_and_the_permission_to_send() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let to = json!({"orders": endpoint.custom_bus_arn("shop")});
    let expect = async |expected: &[&str], text: &str| {
        let args = ["--output", "ndjson", "--as", "relay"];
        let ended = doctor(&db.url(), endpoint.url(), &to, &args).await;
        assert_eq!(severities(&read(&ended), "destination orders"), expected, "{}", ended.output);
        assert!(ended.stdout.contains(text), "{}", ended.output);
    };
    let subscriber =
        |it| endpoint.answer_lookup("ListSubscribers", json!({ "Subscribers": Vec::from([it]) }));
    expect(&["ok", "note"], "allow events:DescribeEventBus").await;
    endpoint.answer_lookup("DescribeEventBus", json!({"State": "CREATE_FAILED"}));
    expect(&["problem"], "is CREATE_FAILED, so it takes no events").await;
    endpoint.answer_lookup("DescribeEventBus", json!({"State": "ACTIVE"}));
    expect(&["ok", "note"], "events:ListSubscribers failed").await;
    subscriber(json!({"Type": "FIFO", "State": "STOPPED"}));
    expect(&["ok", "note"], "no running subscriber").await;
    subscriber(json!({"Type": "UNORDERED", "State": "RUNNING"}));
    expect(&["ok", "note"], "no FIFO subscriber").await;
    subscriber(json!({"Type": "FIFO", "State": "RUNNING"}));
    expect(&["ok"], "destination orders").await;
    endpoint.deny();
    expect(&["problem"], "allow events:PutEvents").await;
    assert_eq!(endpoint.received(), []);
}
