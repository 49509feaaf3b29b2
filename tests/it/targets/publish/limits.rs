//! The limits of SQS and SNS, through the whole relay. A message over a limit is never sent, and
//! never silently lost.

use outbox::{Destination, NewMessage, RunPolicy, Target};
use outbox_engine::RunReport;
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, destinations, late_retries, queue_at, relay};
use serde_json::json;
use tokio_util::sync::CancellationToken;

/// One run that publishes to a destination.
async fn run_to(db: &Database, endpoint: &Endpoint, destination: Destination) -> RunReport {
    let to = destinations([destination]);
    let relay = relay(db, &endpoint.sdk_config(), to, late_retries());
    relay.run(None, &CancellationToken::new()).await.unwrap()
}

fn topic(endpoint: &Endpoint) -> Destination {
    Destination::new("events", Target::parse(&endpoint.topic_arn("events")).unwrap())
}

fn with_headers(destination: &str, n_headers: usize) -> NewMessage {
    let headers = (0..n_headers).map(|n| (format!("h{n}"), json!("x"))).collect();
    NewMessage { headers, ..NewMessage::new(destination, "order.placed.v1", "{}") }
}

/// The error code and text of the only dead message.
async fn why_dead(db: &Database) -> String {
    db.value("SELECT format('%s: %s', last_error_code, last_error) FROM outbox.dead_letter").await
}

/// SNS would report success, and then drop the message for a subscription with raw delivery.
#[tokio::test]
async fn a_message_of_more_than_eight_headers_to_a_topic_is_dead_and_never_dispatched() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let fine = with_headers("events", 8);
    let ids = db.insert_raw([fine.clone(), with_headers("events", 12), fine]).await;
    let report = run_to(&db, &endpoint, topic(&endpoint)).await;
    assert_eq!((report.dispatched, report.dead), (2, 1));
    assert_eq!(db.status(ids[1]).await, "dead");
    assert!(endpoint.received().iter().all(|entry| entry.attributes.len() == 10));
    let why = why_dead(&db).await;
    for fact in ["too_many_attributes:", "14 attributes", "limit of 10"] {
        assert!(why.contains(fact), "{why}");
    }
}

/// SQS would refuse it on every attempt.
#[tokio::test]
async fn a_message_of_more_than_eight_headers_to_a_queue_is_dead_at_once() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert_raw([with_headers("orders", 11), with_headers("orders", 0)]).await;
    let queue = queue_at("orders", &endpoint.queue_url("orders"));
    let report = run_to(&db, &endpoint, queue).await;
    assert_eq!((report.dispatched, report.dead), (1, 1));
    assert_eq!(endpoint.calls(), 1);
}

/// Without `subject_from`, the type is only sent as an attribute. So it may have text that SNS
/// would refuse as a subject.
#[tokio::test]
async fn by_default_a_topic_gets_no_subject_so_a_long_or_non_ascii_type_is_published() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let long = "t".repeat(150);
    let types = ["order\nplaced", &long, "bestellung.aufgegeben.für.später.v1", "注文"];
    db.enqueue(types.map(|message_type| NewMessage::new("events", message_type, "{}"))).await;
    // The type with a line feed would go as Binary.
    let all_strings = Destination { binary_headers: Some(Vec::new()), ..topic(&endpoint) };
    let report = run_to(&db, &endpoint, all_strings).await;
    assert_eq!((report.dispatched, report.dead), (4, 0));
    let received = endpoint.accepted();
    assert!(received.iter().all(|entry| entry.subject.is_none()));
    let sent: Vec<_> = received.iter().map(|entry| entry.attribute("message_type")).collect();
    assert_eq!(sent, types);
}

#[tokio::test]
async fn a_message_over_one_destinations_limit_is_dead_there_and_sent_to_the_other() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let large = "x".repeat(300_000);
    db.enqueue(["old", "new"].map(|to| NewMessage::new(to, "t", large.as_str()))).await;
    let mut old = queue_at("old", &endpoint.queue_url("old"));
    old.max_bytes = 262_144;
    let to = destinations([old, queue_at("new", &endpoint.queue_url("new"))]);
    let relay = relay(&db, &endpoint.sdk_config(), to, RunPolicy::default());
    let report = relay.run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!((report.dispatched, report.dead), (1, 1));
    let why = why_dead(&db).await;
    for fact in ["too_large:", "300105", "262144", "\"old\""] {
        assert!(why.contains(fact), "{why}");
    }
}

/// A number that SQS doesn't support makes its message dead. It is never sent as a string, even on
/// a retry.
#[tokio::test]
async fn a_header_keeps_its_type_on_every_attempt_or_is_not_sent() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    for number in ["1.10", "100", &"1".repeat(39), "1e-400"] {
        let headers = format!(r#"{{"amount": {number}}}"#);
        db.insert_with_headers(&NewMessage::new("orders", "t", number), &headers).await;
    }
    endpoint.answer_next([Answer::fail(["0", "1"], "InternalError")]);
    for (retried, dispatched, dead) in [(2, 0, 2), (0, 2, 0)] {
        let queue = queue_at("orders", &endpoint.queue_url("orders"));
        let report = run_to(&db, &endpoint, queue).await;
        assert_eq!((report.retried, report.dispatched, report.dead), (retried, dispatched, dead));
        db.everything_is_due().await;
    }
    let mut sent: Vec<_> =
        endpoint.received().iter().map(|e| e.attributes["amount"].clone()).collect();
    sent.sort_unstable();
    let number = |value: &str| ("Number".to_owned(), value.to_owned());
    assert_eq!(sent, [number("1.10"), number("1.10"), number("100"), number("100")]);
}

/// The queue, the KMS key or the permission is gone. Only that destination's messages wait.
#[tokio::test]
async fn a_failing_destination_makes_no_message_dead_and_blocks_no_other_destination() {
    for (status, code) in [
        (400, "QueueDoesNotExist"),
        (403, "AccessDeniedException"),
        (400, "KMS.AccessDeniedException"),
        (400, "KMS.DisabledException"),
        (403, "InvalidClientTokenId"),
    ] {
        let db = Database::fresh().await;
        let endpoint = Endpoint::start();
        db.insert(6, "CASE WHEN i <= 3 THEN 'broken' ELSE 'orders' END", "NULL").await;
        endpoint.answer_always(move |request| {
            let is_broken = request.target.ends_with("/broken");
            if is_broken { Answer::error(status, code, "repair me") } else { Answer::Accept }
        });
        let to = ["broken", "orders"].map(|name| queue_at(name, &endpoint.queue_url(name)));
        // With this limit, a single counted attempt would make a message dead.
        let policy = RunPolicy { max_attempts: 1, ..late_retries() };
        let relay = relay(&db, &endpoint.sdk_config(), destinations(to), policy);
        let report = relay.run(None, &CancellationToken::new()).await.unwrap();
        assert_eq!((report.dispatched, report.dead), (3, 0), "{code}");
        let uncounted =
            "SELECT count(*) FROM outbox.message WHERE destination = 'broken' AND attempts = 0";
        assert_eq!(db.value::<i64>(uncounted).await, 3, "{code}");
    }
}
