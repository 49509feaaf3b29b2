//! The programs with a doorbell. They poll once a minute, so only a notification gets a message out
//! while a test waits.
//!
//! The *doorbell* tells a running relay of a commit, with `LISTEN`/`NOTIFY`. A *lingering* run
//! keeps waiting for new messages instead of ending.

use std::time::Duration;

use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::proxy::Proxy;
use outbox_tests::{Database, Function, Limit, Process, eventually, with_enough_time};
use serde_json::json;
use tokio::process::Command;
use url::Url;

use super::{open_producer, sleepers_reach};
use crate::function::set_up;

fn seldom_polling(name: &str, url: &str, endpoint: &Endpoint) -> Command {
    let mut command = set_up(name, url, endpoint);
    command.env("OUTBOX_POLL_MS", "60000");
    command
}

fn service(url: &str, endpoint: &Endpoint) -> Command {
    let mut command = seldom_polling("outbox", url, endpoint);
    command.arg("relay");
    command
}

/// Returns a proxy that records the database queries, and its URL.
async fn recording_proxy(db: &Database) -> (Proxy, String) {
    let mut url = Url::parse(&db.url()).unwrap();
    let proxy = Proxy::to(format!("{}:{}", url.host_str().unwrap(), url.port().unwrap())).await;
    url.set_port(Some(proxy.port)).unwrap();
    proxy.record();
    (proxy, url.into())
}

async fn all_are_sent(db: &Database) {
    let waiting = "SELECT count(*) FROM outbox.message WHERE dispatched_at IS NULL";
    let are_sent = async || (db.value::<i64>(waiting).await == 0).then_some(());
    eventually("all messages to be sent", are_sent).await;
}

#[tokio::test]
async fn a_plain_insert_wakes_the_service_which_claims_without_a_scan() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let (proxy, url) = recording_proxy(&db).await;
    let _relay = Process::start(service(&url, &endpoint));
    sleepers_reach(&db, 1).await;
    for (group, expected) in [
        ("NULL", &["claim", "mark_dispatched"][..]),
        ("'g'", &["groups", "claim_groups", "mark_dispatched"]),
    ] {
        // The relay also scans after it has seen an open producer, so this may take a few messages.
        let costs_only_that = async || {
            proxy.record();
            db.insert(1, "'orders'", group).await;
            all_are_sent(&db).await;
            let mut steps = proxy.steps();
            steps.retain(|it| expected.contains(&&**it) || ["due", "unfinished"].contains(&&**it));
            steps.dedup();
            (steps == expected).then_some(())
        };
        eventually("a message that needs no scan", costs_only_that).await;
    }
}

#[tokio::test]
async fn a_message_enqueued_while_its_group_is_in_flight_is_sent_afterwards() {
    let (db, endpoint, gate) = (Database::fresh().await, Endpoint::start(), Gate::closed());
    let (proxy, url) = recording_proxy(&db).await;
    let _relay = Process::start(service(&url, &endpoint));
    sleepers_reach(&db, 1).await;
    db.pending(1).await;
    all_are_sent(&db).await;
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    db.insert(1, "'orders'", "'g'").await;
    endpoint.calls_reached(2).await;
    proxy.record();
    db.insert(1, "'orders'", "'g'").await;
    eventually("a search", async || proxy.steps().contains(&"groups".to_owned()).then_some(()))
        .await;
    gate.open();
    all_are_sent(&db).await;
}

#[tokio::test]
async fn a_message_is_sent_after_its_commit_even_if_its_producer_skipped_the_notify() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let _relay = Process::start(service(&db.url(), &endpoint));
    sleepers_reach(&db, 1).await;
    let (ringing, silent) = (open_producer(&db).await, open_producer(&db).await);
    for producer in [ringing, silent] {
        producer.batch_execute("COMMIT").await.unwrap();
        all_are_sent(&db).await;
    }
}

#[tokio::test]
async fn a_frozen_relay_listens_for_notifications_again_after_it_resumes() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let relay = Process::start(service(&db.url(), &endpoint));
    sleepers_reach(&db, 1).await;
    relay.freeze();
    sleepers_reach(&db, 0).await;
    db.pending(1).await;
    relay.thaw();
    sleepers_reach(&db, 1).await;
    all_are_sent(&db).await;
}

#[tokio::test]
async fn a_lingering_function_listens_for_notifications_unless_the_doorbell_is_off() {
    with_enough_time(Duration::from_secs(1), async |linger| {
        if !Box::pin(uses_the_doorbell(linger, true)).await {
            return Limit::TooShort;
        }
        assert!(!Box::pin(uses_the_doorbell(linger, false)).await);
        Limit::LongEnough
    })
    .await;
}

/// Whether a function uses the doorbell during a run. Asserts that it releases it afterwards.
async fn uses_the_doorbell(linger: Duration, is_on: bool) -> bool {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let (proxy, url) = recording_proxy(&db).await;
    let mut command = seldom_polling("relay", &url, &endpoint);
    command.env("OUTBOX_LINGER_SECONDS", linger.as_secs().to_string());
    command.env("OUTBOX_DOORBELL", is_on.to_string());
    let function = Function::start(command).await;
    function.invoke(&json!({}), Duration::from_mins(1)).await.unwrap();
    sleepers_reach(&db, 0).await;
    proxy.steps().iter().any(|it| it.starts_with("doorbell"))
}
