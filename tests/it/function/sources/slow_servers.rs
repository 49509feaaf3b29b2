//! Sources whose database, target or bucket is slow or short of connections.
//!
//! A *wake* is a small SQS message that starts a relay run. A *source* is one of many outboxes that
//! a relay serves. A *sweep* serves all outboxes in turn. A *visit* serves one source.

use std::time::Duration;

use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::proxy::{Proxy, Side};
use outbox_tests::{Database, Function, Queue, ScriptedS3, eventually};
use serde_json::json;
use url::Url;

use super::{
    enqueue, for_sources, n_sessions_reach_zero, n_unsent, next_wakes, relay, tenants, wake,
};
use crate::function::MINUTE;

async fn proxy_of(db: &Database) -> Proxy {
    Proxy::to(format!("127.0.0.1:{}", Url::parse(&db.url()).unwrap().port().unwrap())).await
}

#[tokio::test]
async fn a_sweep_visits_every_source_even_if_the_server_refuses_an_extra_connection() {
    let (db, endpoint) = (tenants(&["a", "b", "c", "d", "e", "f"]).await, Endpoint::start());
    let proxy = proxy_of(&db).await;
    db.run(&format!("UPDATE public.tenant SET port = {}", proxy.port)).await;
    let refused = proxy.trap("connect", 2, Side::Request);
    let mut command = for_sources("relay", &db.url(), &endpoint, None);
    command.env("OUTBOX_SOURCE_CONNECTIONS", "4");
    let relay = Function::start(command).await;
    let refuse_one = async {
        refused.sprung().await;
        refused.cut();
    };
    let timer = json!({});
    let report = tokio::join!(relay.invoke(&timer, MINUTE), refuse_one).0.unwrap();
    assert_eq!([&report["sources_visited"], &report["sources_unvisited"]], [6, 0]);
    n_sessions_reach_zero(&db).await;
}

#[tokio::test]
async fn a_wake_waits_longer_for_a_database_server_that_was_slow_to_connect_before() {
    let (db, endpoint) = (tenants(&["busy", "other"]).await, Endpoint::start());
    let proxy = proxy_of(&db).await;
    db.run(&format!("UPDATE public.tenant SET port = {} WHERE name = 'busy'", proxy.port)).await;
    let mut command = for_sources("relay", &db.url(), &endpoint, None);
    command.env("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "10"); // A wake waits two seconds.
    let relay = Function::start(command).await;
    let n_left_by = async |event| {
        enqueue(&db, "busy", 1).await;
        let connection = proxy.trap("connect", 1, Side::Request);
        let answer_late = async {
            tokio::time::timeout(MINUTE, connection.sprung()).await.unwrap();
            tokio::time::sleep(Duration::from_secs(3)).await;
            connection.go_on();
        };
        tokio::join!(relay.invoke(event, MINUTE), answer_late).0.unwrap();
        n_unsent(&db, "busy").await
    };
    let timer = json!({});
    let woken = json!({"Records": [{"eventSource": "aws:sqs", "body": r#"{"source": "busy"}"#}]});
    assert_eq!(n_left_by(&woken).await, 1, "the server has never answered");
    assert_eq!(n_left_by(&timer).await, 0);
    assert_eq!(n_left_by(&woken).await, 0);
}

/// A *turn* is the limited time in which a visit sends messages.
#[tokio::test]
async fn an_upload_that_takes_longer_than_a_turn_is_finished_and_its_message_is_sent() {
    let (db, endpoint, s3) = (tenants(&["acme"]).await, Endpoint::start(), ScriptedS3::start());
    s3.answer_next([Answer::Accept.after(Duration::from_millis(1_500))]);
    let orders = json!({
        "target": endpoint.topic_arn("orders"),
        "claim_check": s3.archive().location().to_string(),
        "claim_check_above": 2048,
    });
    let mut command = for_sources("relay", &db.url(), &endpoint, None);
    command
        .env("OUTBOX_DESTINATIONS", json!({ "orders": orders }).to_string())
        .env("AWS_ENDPOINT_URL_S3", s3.url());
    db.run("SELECT acme.enqueue('orders', 't', repeat('1', 5000))").await;
    enqueue(&db, "acme", 1).await;
    let report = wake(&Function::start(command).await, &[json!({"source": "acme"})]).await;
    assert_eq!(report["dispatched"], 2);
}

#[tokio::test]
async fn after_a_slow_visit_the_sources_wakes_are_postponed_and_others_are_served() {
    let (db, queue, endpoint) =
        (tenants(&["slow", "quick"]).await, Queue::standard().await, Endpoint::start());
    let relay = relay(&db, &endpoint, Some(&queue)).await;
    endpoint.answer_next([Answer::Accept.after(Duration::from_secs(4))]);
    enqueue(&db, "slow", 1).await;
    wake(&relay, &[json!({"source": "slow"})]).await;

    enqueue(&db, "slow", 1).await;
    enqueue(&db, "quick", 1).await;
    wake(&relay, &[json!({"source": "slow"}), json!({"source": "quick"})]).await;
    assert_eq!((n_unsent(&db, "slow").await, n_unsent(&db, "quick").await), (1, 0));
    assert_eq!(next_wakes(&queue).await[0]["source"], "slow");
    assert_eq!(relay.invoke(&json!({}), MINUTE).await.unwrap()["dispatched"], 1);
}

#[tokio::test]
async fn a_wake_is_postponed_at_most_twice_while_another_instance_has_a_slow_claim_on_its_source() {
    let (db, queue, endpoint) =
        (tenants(&["slow"]).await, Queue::standard().await, Endpoint::start());
    let relay = relay(&db, &endpoint, Some(&queue)).await;
    enqueue(&db, "slow", 1).await;
    let n_sent_by = async |body, claim_age: &str| {
        enqueue(&db, "slow", 1).await;
        let lease_end = format!("now() + interval '2 minutes' - interval '{claim_age}'");
        db.run(&format!("UPDATE slow.message SET locked_until = {lease_end} WHERE id = 1")).await;
        wake(&relay, &[body]).await["dispatched"].clone()
    };
    assert_eq!(n_sent_by(json!({"source": "slow"}), "1 s").await, 0);
    assert_eq!(next_wakes(&queue).await, [json!({"source": "slow", "n_failures": 1})]);
    assert_eq!(n_sent_by(json!({"source": "slow", "n_failures": 2}), "1 s").await, 2);
    assert_eq!(n_sent_by(json!({"source": "slow"}), "11 s").await, 1, "that relay may have died");
}

#[tokio::test]
async fn a_backlog_is_drained_while_the_connection_to_another_server_hangs() {
    let (db, endpoint) = (tenants(&["busy", "far"]).await, Endpoint::start());
    let proxy = proxy_of(&db).await;
    db.run(&format!("UPDATE public.tenant SET port = {} WHERE name = 'far'", proxy.port)).await;
    let hanging = proxy.trap("connect", 1, Side::Request);
    endpoint.answer_always(|_| Answer::Accept.after(Duration::from_millis(100)));
    enqueue(&db, "busy", 150).await;
    let mut command = for_sources("relay", &db.url(), &endpoint, None);
    command.env("OUTBOX_CONCURRENCY", "1");
    let relay = Function::start(command).await;
    let drained_first = async {
        eventually("the backlog", || async { (n_unsent(&db, "busy").await == 0).then_some(()) })
            .await;
        hanging.go_on();
    };
    let timer = json!({});
    let report = tokio::join!(relay.invoke(&timer, MINUTE), drained_first).0.unwrap();
    assert_eq!(report["sources_unvisited"], 0);
}

#[tokio::test]
async fn a_long_deadline_margin_leaves_a_visit_time_to_send() {
    let (db, endpoint) = (tenants(&["acme"]).await, Endpoint::start());
    enqueue(&db, "acme", 1).await;
    let mut command = for_sources("relay", &db.url(), &endpoint, None);
    command.env("OUTBOX_DEADLINE_MARGIN_MS", "41000");
    let report = wake(&Function::start(command).await, &[json!({"source": "acme"})]).await;
    assert_eq!(report["dispatched"], 1);
}
