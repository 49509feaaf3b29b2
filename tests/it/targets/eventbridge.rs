//! Classic buses: from a producer through a rule on the local stack, and with faults on the
//! scripted endpoint.

use aws_config::SdkConfig;
use outbox::{Destinations, NewMessage};
use outbox_consumer::Message;
use outbox_tests::endpoint::{Answer, BUS_CALLER_ACCOUNT, Endpoint};
use outbox_tests::{Bus, Database, Queue, eventually, late_retries, relay};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

mod custom;

const BUS: &str = "arn:aws:events:eu-west-1:000000000000:event-bus/shop";

/// Runs a relay once, with these settings for the destination `orders`.
async fn run_to(db: &Database, config: &SdkConfig, orders: Value) {
    let to = Destinations::from_json(&json!({ "orders": orders }).to_string()).unwrap();
    db.everything_is_due().await;
    let relay = relay(db, config, to, late_retries());
    relay.run(None, &CancellationToken::new()).await.unwrap();
}

async fn run(db: &Database, endpoint: &Endpoint) {
    run_to(db, &endpoint.sdk_config(), BUS.into()).await;
}

/// Each message's status and error code, in order.
async fn states(db: &Database) -> Vec<String> {
    let mut states = Vec::new();
    for id in db.value::<Vec<i64>>("SELECT array_agg(id ORDER BY id) FROM outbox.message").await {
        let sql =
            format!("SELECT concat(' ' || last_error_code) FROM outbox.message WHERE id = {id}");
        states.push(format!("{}{}", db.status(id).await, db.value::<String>(&sql).await));
    }
    states
}

fn order(payload: &str) -> NewMessage {
    NewMessage::new("orders", "order.placed.v1", payload)
}

#[tokio::test]
async fn the_example_rule_delivers_only_the_expensive_order_with_its_message_id() {
    let (db, queue) = (Database::fresh().await, Queue::standard().await);
    let template = include_str!("../../../examples/eventbridge/template.yaml");
    let (_, rule) = template.split_once("EventPattern:").unwrap();
    let bus = Bus::missing().create().await;
    bus.deliver_to(&queue, rule.split_once("Targets:").unwrap().0.trim()).await;
    db.run(include_str!("../../../examples/eventbridge/place_orders.sql")).await;
    run_to(&db, &Queue::sdk_config(), bus.arn().into()).await;

    assert_eq!(states(&db).await, ["dispatched"; 2]);
    eventually("the event", || async { (!queue.is_drained().await).then_some(()) }).await;
    let [body] = <[String; 1]>::try_from(queue.bodies().await).unwrap();
    let record = serde_json::from_value(json!({"messageId": "1", "body": body})).unwrap();
    let message = Message::read(&record).unwrap();
    let id: Uuid = db.value("SELECT message_id FROM outbox.message ORDER BY id DESC LIMIT 1").await;
    assert_eq!((message.message_id, message.attribute("tenant")), (id, Some("acme")));
    assert_eq!(message.body.parse::<Value>().unwrap(), json!({"order": 2, "total": 5000}));
}

#[tokio::test]
async fn messages_to_a_missing_bus_wait_until_it_exists() {
    let (db, bus) = (Database::fresh().await, Bus::missing());
    db.pending(2).await;
    run_to(&db, &Queue::sdk_config(), bus.arn().into()).await;
    assert_eq!(states(&db).await, ["pending ResourceNotFound"; 2]);
    assert_eq!(db.value::<i64>("SELECT sum(attempts) FROM outbox.message").await, 0);

    let bus = bus.create().await;
    run_to(&db, &Queue::sdk_config(), bus.arn().into()).await;
    assert_eq!(db.count("dispatched").await, 2);
}

#[tokio::test]
async fn a_denied_lookup_stops_sending_unless_the_bus_is_in_another_account() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.pending(1).await;
    let own = BUS.replace("000000000000", BUS_CALLER_ACCOUNT);
    run_to(&db, &endpoint.sdk_config(), own.into()).await;
    assert_eq!(states(&db).await, ["pending AccessDenied"]);
    let error: String = db.value("SELECT last_error FROM outbox.message WHERE attempts = 0").await;
    assert!(error.contains("allow events:DescribeEventBus"), "{error}");
    assert_eq!(endpoint.calls(), 0);

    db.run("UPDATE outbox.destination SET kept_target = NULL").await; // The bus moves.
    run(&db, &endpoint).await;
    assert_eq!(db.count("dispatched").await, 1);
}

#[tokio::test]
async fn an_event_has_the_time_when_its_message_was_enqueued() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.pending(1).await;
    db.run("UPDATE outbox.message SET created_at = to_timestamp(1700000000.25)").await;
    run(&db, &endpoint).await;
    assert_eq!(endpoint.accepted()[0].time.as_deref(), Some("1700000000.25"));
}

#[tokio::test]
async fn an_event_has_the_configured_source_and_detail_type_and_the_producers_trace() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    db.enqueue([NewMessage { traceparent: Some(traceparent.into()), ..order("{}") }]).await;
    let orders = json!({"target": BUS, "source": "shop", "detail_type": "Order Changed"});
    run_to(&db, &endpoint.sdk_config(), orders).await;

    let request = &endpoint.requests()[0];
    let event = &request.entries[0];
    assert_eq!([&request.target, &request.region], [BUS, "eu-west-1"]);
    assert_eq!([&event.source, &event.detail_type], ["shop", "Order Changed"]);
    assert_eq!(event.body.parse::<Value>().unwrap()["metadata"]["traceparent"], traceparent);
    assert!(event.trace_header.as_ref().unwrap().starts_with("Root=1-4bf92f35-"));
    let stored: String = db.value("SELECT broker_message_id FROM outbox.message").await;
    assert_eq!(stored, event.broker_message_id);
}

#[tokio::test]
async fn only_the_failed_events_of_a_request_are_retried() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let ids = db.pending(10).await;
    let codes = [
        (1, "InternalFailure"),
        (4, "ThrottlingException"),
        (6, "MalformedDetail"),
        (9, "NotAuthorizedForDetailTypeException"),
    ];
    endpoint
        .answer_next([Answer::Fail(codes.map(|(at, code)| (at.to_string(), code.into())).into())]);
    run(&db, &endpoint).await;
    run(&db, &endpoint).await;

    let sent: Vec<_> = endpoint.received().into_iter().map(|event| event.body).collect();
    let copies = sent[..10].iter().map(|body| sent.iter().filter(|it| *it == body).count());
    assert_eq!(copies.collect::<Vec<_>>(), [1, 2, 1, 1, 2, 1, 1, 1, 1, 2]);
    assert_eq!(db.count("dispatched").await, 9);
    assert_eq!(db.status(ids[6]).await, "dead");
}

#[tokio::test]
async fn a_request_has_at_most_ten_events_and_stays_under_one_mebibyte() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let padded = |n| order(&json!({"a": "x".repeat(n)}).to_string());
    db.enqueue(vec![padded(0); 20]).await;
    run(&db, &endpoint).await;
    // Two of these make exactly 1 MiB.
    let half = 524_288 - endpoint.received()[0].bytes();
    for n in [half, half - 1] {
        db.enqueue([padded(n), padded(n)]).await;
        run(&db, &endpoint).await;
    }
    let sizes: Vec<_> = endpoint.requests().iter().map(|it| it.entries.len()).collect();
    assert_eq!(sizes, [10, 10, 1, 1, 2]);
    assert_eq!(db.count("dispatched").await, 24);
}

/// Some regions take only 256 KiB.
#[tokio::test]
async fn with_a_lower_size_limit_only_individually_oversized_events_become_dead() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    endpoint.limit_bytes(262_144);
    let padded = |n| order(&json!({"a": "x".repeat(n)}).to_string());
    db.enqueue([200_000, 300_000, 200_000].map(padded)).await;
    run(&db, &endpoint).await;
    assert_eq!(states(&db).await, ["dispatched", "dead Validation", "dispatched"]);
}

#[tokio::test]
async fn a_malformed_response_dispatches_only_the_events_that_it_clearly_accepts() {
    const UNKNOWN: &str = "pending not_listed";
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let ok = json!({"EventId": "e"});
    let both = json!({"EventId": "e", "ErrorCode": "InternalException"});
    for (entries, expected) in [
        (json!(null), [UNKNOWN; 2]),
        (json!([ok, {}]), ["dispatched", UNKNOWN]),
        (json!([ok]), [UNKNOWN; 2]),
        (json!([{"EventId": ""}, ok]), [UNKNOWN, "dispatched"]),
        (json!([ok, ok, ok]), [UNKNOWN; 2]),
        (json!([both, ok]), ["pending Internal", "dispatched"]),
        (json!("none"), ["pending unreadable_answer"; 2]),
    ] {
        db.run("DELETE FROM outbox.message").await;
        db.pending(2).await;
        let body = json!({"FailedEntryCount": 0, "Entries": entries}).to_string();
        endpoint.answer_always(move |_| Answer::raw(200, &body));
        run(&db, &endpoint).await;
        assert_eq!(states(&db).await, expected, "{entries}");
    }
}

#[tokio::test]
async fn a_message_that_is_not_a_valid_event_becomes_dead_and_the_rest_are_sent() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.enqueue([order("[1]"), NewMessage::new("orders", "t".repeat(129), "{}"), order("{}")]).await;
    run(&db, &endpoint).await;
    assert_eq!(states(&db).await, ["dead payload_not_json", "dead Validation", "dispatched"]);
    assert!(endpoint.received().iter().all(|event| !event.body.contains("[1]")));
}

#[tokio::test]
async fn an_error_that_quotes_the_event_is_stored_without_payload_and_headers() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.insert_with_headers(&order(r#"{"card": "s3cret-1"}"#), r#"{"token": "s3cret-2"}"#).await;
    endpoint.answer_always(|request| {
        let text = format!("cannot read {}", request.entries[0].body);
        let entry = json!({"ErrorCode": "MalformedDetail", "ErrorMessage": text});
        Answer::raw(200, &json!({"Entries": [entry]}).to_string())
    });
    run(&db, &endpoint).await;
    let error: String = db.value("SELECT last_error FROM outbox.message").await;
    assert!(error.contains("cannot read") && !error.contains("s3cret"), "{error}");
}
