//! The metric of the dead messages that wait for an operator.

use outbox::NewMessage;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function, Queue};
use serde_json::{Value, json};

use super::metrics::metric_lines;
use super::sources::{enqueue, for_sources, tenants};
use super::{MINUTE, relay, set_up};
use crate::operations::redrive::{dead, expired};

/// The metric of each run. Stops the function.
async fn of_each_run(relay: &Function) -> Vec<Option<u64>> {
    let lines = metric_lines(relay).await;
    let runs = lines.iter().filter(|line| line.get("outbox.run.count").is_some());
    runs.map(|line| line["outbox.dead.waiting"].as_u64()).collect()
}

#[tokio::test]
async fn every_idle_run_reports_them_until_they_are_gone_but_not_expired_or_erased_ones() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let relay = relay(&db.url_as("outbox_relay").await, &endpoint, &[]).await;
    let run = async || relay.invoke(&json!({}), MINUTE).await.unwrap();
    expired(&db, 3, "codes").await;
    let erased = dead(&db, 2, "orders", "too_large").await;
    db.run(&format!("SELECT outbox.erase(ARRAY{erased:?}, 'ada', '{{}}', 'asked')")).await;
    run().await;
    dead(&db, 2, "orders", "too_large").await;
    dead(&db, 1, "not configured", "no_route").await;
    run().await;
    run().await;
    db.run("DELETE FROM outbox.message WHERE last_error_code IN ('too_large', 'no_route')").await;
    run().await;
    assert_eq!(of_each_run(&relay).await, [None, Some(3), Some(3), None]);
}

#[tokio::test]
async fn a_woken_run_counts_them_only_if_one_dies() {
    let (db, wakes) = tokio::join!(Database::fresh(), Queue::standard());
    let endpoint = Endpoint::start();
    let mut command = set_up("relay", &db.url(), &endpoint);
    command
        .env("OUTBOX_WAKE_QUEUE_URL", wakes.url())
        .env("AWS_ENDPOINT_URL_SQS", Queue::endpoint_url());
    let relay = Function::start(command).await;
    let wake: Value = json!({ "Records": [{ "eventSource": "aws:sqs", "body": "{}" }] });
    dead(&db, 1, "orders", "too_large").await;
    for payload in ["is sent", ""] {
        db.insert_raw([NewMessage::new("orders", "t", payload)]).await;
        relay.invoke(&wake, MINUTE).await.unwrap();
    }
    assert_eq!(of_each_run(&relay).await, [None, Some(2)]);
}

#[tokio::test]
async fn a_sweep_adds_up_those_of_idle_sources() {
    let (db, endpoint) = (tenants(&["acme", "globex"]).await, Endpoint::start());
    for (tenant, n_dead) in [("acme", 2), ("globex", 3)] {
        enqueue(&db, tenant, n_dead).await;
        db.run(&format!("UPDATE {tenant}.message SET dead_at = now(), dead_reason = 'refused'"))
            .await;
    }
    let url = db.url_as("outbox_relay").await;
    let relay = Function::start(for_sources("relay", &url, &endpoint, None)).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(of_each_run(&relay).await, [Some(5)]);
}

/// Of an idle source's queries, only the count needs the column `dead_reason`.
#[tokio::test]
async fn a_count_that_keeps_failing_reports_one_for_its_source() {
    let (db, endpoint) = (tenants(&["acme", "globex"]).await, Endpoint::start());
    let url = db.url_as("outbox_relay").await;
    let relay = Function::start(for_sources("relay", &url, &endpoint, None)).await;
    let breaks = |tenant| format!("ALTER TABLE {tenant}.message RENAME dead_reason TO hidden;");
    let mends = |tenant| format!("ALTER TABLE {tenant}.message RENAME hidden TO dead_reason;");
    for change in [breaks("acme"), breaks("globex"), mends("acme") + &mends("globex")] {
        db.run(&change).await;
        relay.invoke(&json!({}), MINUTE).await.unwrap();
    }
    assert_eq!(of_each_run(&relay).await, [Some(1), Some(2), None]);
}
