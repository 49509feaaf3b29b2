//! Custom Event Buses, on the scripted endpoint. The local stack has none.

use outbox::NewMessage;
use outbox_consumer::Message;
use outbox_tests::Database;
use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{order, run_to, states};

/// Outside the relay's own region.
const BUS: &str =
    "arn:aws:events:eu-west-1:000000000000:event-busv2/shop/0123456789abcdefghijklmno";

async fn run(db: &Database, endpoint: &Endpoint) {
    run_to(db, &endpoint.sdk_config(), BUS.into()).await;
}

/// Numbered messages of one group.
fn of_group(group: &str, n: usize) -> impl Iterator<Item = NewMessage> {
    (0..n).map(move |n| NewMessage {
        message_group: Some(group.to_owned()),
        ..order(&json!({ "n": n }).to_string())
    })
}

/// The numbers of the accepted messages of that group, in order.
fn numbers(endpoint: &Endpoint, group: &str) -> Vec<u64> {
    let events = endpoint.accepted().into_iter().filter(|it| it.group_id.as_deref() == Some(group));
    events.map(|it| it.body.parse::<Value>().unwrap()["data"]["n"].as_u64().unwrap()).collect()
}

fn sizes(endpoint: &Endpoint) -> Vec<usize> {
    endpoint.requests().iter().map(|it| it.entries.len()).collect()
}

#[tokio::test]
async fn an_event_has_its_group_and_deduplication_id_and_time_and_a_consumer_can_read_it() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.enqueue(of_group("customer-1", 1)).await;
    db.run("UPDATE outbox.message SET created_at = to_timestamp(1700000000.25)").await;
    run_to(&db, &endpoint.sdk_config(), json!({"target": BUS, "source": "shop"})).await;

    let request = &endpoint.requests()[0];
    let event = &request.entries[0];
    let id: Uuid = db.value("SELECT message_id FROM outbox.message").await;
    assert_eq!([&request.target, &request.region], [BUS, "eu-west-1"]);
    assert_eq!([&event.source, &event.detail_type], ["shop", "order.placed.v1"]);
    assert_eq!(event.group_id.as_deref(), Some("customer-1"));
    assert_eq!(event.deduplication_id, Some(id.to_string()));
    assert_eq!(event.time.as_deref(), Some("1700000000.25"));
    let stored: String = db.value("SELECT broker_message_id FROM outbox.message").await;
    assert_eq!(stored, event.broker_message_id);

    let record = json!({"messageId": "1", "body": event.as_delivered()});
    let message = Message::read(&serde_json::from_value(record).unwrap()).unwrap();
    assert_eq!((message.message_id, message.body.as_str()), (id, r#"{"n":0}"#));
}

#[tokio::test]
async fn a_request_carries_a_hundred_events() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.pending(250).await;
    run(&db, &endpoint).await;
    let mut sizes = sizes(&endpoint);
    sizes.sort_unstable();
    assert_eq!(sizes, [50, 100, 100]);
    assert_eq!(db.count("dispatched").await, 250);
}

#[tokio::test]
async fn a_request_stays_within_one_mebibyte_with_the_envelopes_that_the_bus_adds() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let padded = |n| order(&json!({"a": "x".repeat(n)}).to_string());
    // A hundred of these would fit without their envelopes.
    db.enqueue(vec![padded(10_250); 100]).await;
    run(&db, &endpoint).await;
    assert!(endpoint.received()[0].bytes() * 100 < 1 << 20);
    assert_eq!(sizes(&endpoint).len(), 2);
    assert!(sizes(&endpoint).iter().any(|&n| n > 95), "{:?}", sizes(&endpoint));

    db.enqueue([padded(1_048_000), padded(1_048_400)]).await;
    run(&db, &endpoint).await;
    assert_eq!(db.count("dispatched").await, 101);
    assert_eq!(states(&db).await[101], "dead too_large");
}

#[tokio::test]
async fn a_group_waits_for_its_failed_message_while_other_groups_continue() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.enqueue(of_group("a", 3).chain(of_group("b", 3))).await;
    endpoint.answer_always(|request| {
        let of_a = request.entries.iter().filter(|it| it.group_id.as_deref() == Some("a"));
        let second = of_a.filter(|it| it.body.contains(r#"{"n":1}"#));
        Answer::fail(second.map(|it| it.id.as_str()), "ThrottlingException")
    });
    run(&db, &endpoint).await;
    assert_eq!((numbers(&endpoint, "a"), numbers(&endpoint, "b")), (vec![0], vec![0, 1, 2]));

    endpoint.answer_always(|_| Answer::Accept);
    run(&db, &endpoint).await;
    assert_eq!(numbers(&endpoint, "a"), [0, 1, 2]);
}

#[tokio::test]
async fn with_batch_groups_a_request_carries_a_hundred_events_of_a_group() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.enqueue(of_group("a", 120)).await;
    run_to(&db, &endpoint.sdk_config(), json!({"target": BUS, "batch_groups": true})).await;
    assert_eq!(sizes(&endpoint), [100, 20]);
    assert_eq!(numbers(&endpoint, "a"), (0..120).collect::<Vec<_>>());
}

#[tokio::test]
async fn an_event_whose_response_was_lost_is_deduplicated_and_dispatched() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.pending(1).await;
    endpoint.answer_next([Answer::Garble { status: 200, body: "{}".into() }]);
    run(&db, &endpoint).await;
    run(&db, &endpoint).await;
    let copies: Vec<_> = endpoint.accepted().iter().map(|it| it.is_deduplicated).collect();
    assert_eq!(copies, [false, true]);
    assert_eq!(db.count("dispatched").await, 1);
}

#[tokio::test]
async fn each_event_has_its_own_outcome_and_only_a_clear_success_is_dispatched() {
    const UNKNOWN: &str = "pending not_listed";
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let ok = json!({"EventId": "e", "SuccessCode": "PUBLISHED"});
    let failed = |code: &str| json!({"ErrorCode": code});
    for (entries, expected) in [
        (json!([{"SuccessCode": "DEDUPLICATED"}, ok]), ["dispatched"; 2]),
        (json!([ok, failed("InvalidInputException")]), ["dispatched", "dead InvalidInput"]),
        (json!([failed("InternalError"), ok]), ["pending InternalError", "dispatched"]),
        (json!([failed("SomethingNew"), ok]), ["pending SomethingNew", "dispatched"]),
        (json!([{"EventId": "e"}, {"SuccessCode": ""}]), [UNKNOWN; 2]),
        (json!([ok]), [UNKNOWN; 2]),
        (json!([ok, ok, ok]), [UNKNOWN; 2]),
        (json!("none"), ["pending unreadable_answer"; 2]),
    ] {
        db.run("DELETE FROM outbox.message; DELETE FROM outbox.destination").await;
        db.pending(2).await;
        let body = json!({"FailedEntryCount": 0, "Entries": entries}).to_string();
        endpoint.answer_always(move |_| Answer::raw(200, &body));
        run(&db, &endpoint).await;
        assert_eq!(states(&db).await, expected, "{entries}");
    }
}

#[tokio::test]
async fn a_fault_of_the_bus_does_not_count_as_an_attempt() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    for (status, code, text) in [
        (404, "ResourceNotFound", ""),
        (409, "InvalidState", "the bus is being created"),
        (403, "AccessDenied", ""),
        (400, "InvalidInput", "Value at 'eventBusArn' failed to satisfy constraint"),
    ] {
        db.run("DELETE FROM outbox.message; DELETE FROM outbox.destination").await;
        db.pending(2).await;
        endpoint.answer_always(move |_| Answer::error(status, &format!("{code}Exception"), text));
        run(&db, &endpoint).await;
        assert_eq!(states(&db).await, vec![format!("pending {code}"); 2]);
        assert_eq!(db.value::<i64>("SELECT sum(attempts) FROM outbox.message").await, 0);
    }
}

#[tokio::test]
async fn an_invalid_event_becomes_dead_and_the_rest_are_resent_with_ten_concurrent_requests() {
    let (db, endpoint, gate) = (Database::fresh().await, Endpoint::start(), Gate::closed());
    db.pending(99).await;
    db.enqueue([NewMessage::new("orders", "t".repeat(129), "{}")]).await;
    let held = gate.clone();
    endpoint.answer_always(move |_| Answer::Accept.behind(&held));
    let count = async {
        endpoint.calls_reached(11).await;
        // A round trip to the database gives further requests the time to arrive.
        assert_eq!(db.count("dispatched").await, 0);
        assert_eq!(endpoint.calls(), 11);
        gate.open();
    };
    tokio::join!(run(&db, &endpoint), count);
    assert_eq!(db.count("dispatched").await, 99);
    assert_eq!(states(&db).await[99], "dead InvalidInput");
}

#[tokio::test]
async fn an_error_that_quotes_the_event_is_stored_without_its_payload() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.enqueue([order(r#"{"card": "s3cret-1"}"#)]).await;
    endpoint.answer_always(|request| {
        let text = format!("cannot read {}", request.entries[0].body);
        Answer::error(400, "InvalidInputException", &text)
    });
    run(&db, &endpoint).await;
    let error: String = db.value("SELECT last_error FROM outbox.message").await;
    assert!(error.contains("cannot read") && !error.contains("s3cret"), "{error}");
}
