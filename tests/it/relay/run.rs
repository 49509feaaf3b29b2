//! Runs of the relay against an endpoint with scripted responses.

use std::time::Duration;

use outbox::{NewMessage, RunPolicy};
use outbox_engine::Relay;
use outbox_publish::AwsPublisher;
use outbox_tests::endpoint::{Answer, Endpoint, Gate, Received};
use outbox_tests::{Database, destinations, eventually, late_retries, queue_at, relay};
use tokio_util::sync::CancellationToken;

/// A relay for the destination `orders` on a standard queue of the endpoint.
fn relay_to(db: &Database, endpoint: &Endpoint) -> Relay<AwsPublisher> {
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    relay(db, &endpoint.sdk_config(), to, late_retries())
}

#[tokio::test]
async fn a_run_publishes_everything_that_is_due_and_reports_it() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(1_234).await;
    let report = relay_to(&db, &endpoint).run(None, &CancellationToken::new()).await.unwrap();

    assert_eq!((report.claimed, report.dispatched), (1_234, 1_234));
    assert!(report.drained);
    assert_eq!(report.oldest_due_seconds, Some(0.0));
    assert_eq!(db.count("dispatched").await, 1_234);
    assert_eq!(endpoint.accepted().len(), 1_234);
    let noted = "SELECT count(*) FROM outbox.message WHERE broker_message_id IS NOT NULL";
    assert_eq!(db.value::<i64>(noted).await, 1_234);
}

#[tokio::test]
async fn with_nothing_to_do_no_request_is_made() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(1).await;
    db.run("UPDATE outbox.message SET available_at = now() + interval '1 hour'").await;
    let report = relay_to(&db, &endpoint).run(None, &CancellationToken::new()).await.unwrap();
    assert!(report.drained);
    assert_eq!((report.claimed, report.oldest_due_seconds), (0, Some(0.0)));
    assert_eq!(endpoint.calls(), 0);
}

#[tokio::test]
async fn of_seven_successes_and_three_failures_only_the_three_are_retried() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let ids = db.pending(10).await;
    endpoint.answer_next([Answer::fail(["1", "4", "9"], "InternalError")]);
    let report = relay_to(&db, &endpoint).run(None, &CancellationToken::new()).await.unwrap();

    assert_eq!((report.dispatched, report.retried), (7, 3));
    for (place, id) in ids.iter().enumerate() {
        let expected = if [1, 4, 9].contains(&place) { "pending" } else { "dispatched" };
        assert_eq!(db.status(*id).await, expected, "entry {place}");
    }
    db.everything_is_due().await;
    let report = relay_to(&db, &endpoint).run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!(report.dispatched, 3);
    assert_eq!(endpoint.accepted().len(), 10);
}

#[tokio::test]
async fn an_empty_200_response_leaves_every_message_pending() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(5).await;
    endpoint.answer_next([Answer::raw(200, "{}")]);
    let report = relay_to(&db, &endpoint).run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!((report.dispatched, report.retried), (0, 5));
    assert_eq!(db.count("pending").await, 5);
}

/// The endpoint accepts the message but omits it from the response, so it is resent. Consumers
/// recognise the duplicate by its ids.
#[tokio::test]
async fn a_resent_message_keeps_its_message_id_and_deduplication_id() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(1).await;
    endpoint.answer_next([Answer::Omit(["0".to_owned()].into())]);
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders.fifo"))]);
    let relay = relay(&db, &endpoint.sdk_config(), to, late_retries());
    assert_eq!(relay.run(None, &CancellationToken::new()).await.unwrap().retried, 1);
    db.everything_is_due().await;
    assert_eq!(relay.run(None, &CancellationToken::new()).await.unwrap().dispatched, 1);

    let ids = |copy: &Received| (copy.message_id().to_owned(), copy.deduplication_id.clone());
    let copies: Vec<_> = endpoint.accepted().iter().map(ids).collect();
    assert_eq!(copies.len(), 2);
    assert_eq!(copies[0], copies[1], "the ids of the first attempt and of the second");
}

#[tokio::test]
async fn messages_for_an_unknown_destination_wait_untouched_for_a_relay_that_has_it() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert(10, "CASE WHEN i IN (2, 4, 7) THEN 'invoices' ELSE 'orders' END", "'g'").await;
    let untouched = "SELECT count(*) FROM outbox.message
                     WHERE destination = 'invoices' AND attempts = 0 AND claim_token IS NULL AND locked_until IS NULL";
    let old = relay_to(&db, &endpoint);
    for dispatched in [7, 0] {
        let report = old.run_for(Duration::ZERO, None, &CancellationToken::new()).await.unwrap();
        let counts = report.counts;
        assert_eq!((counts.claimed, counts.dispatched, counts.dead), (dispatched, dispatched, 0));
        assert_eq!(report.unknown_destinations, ["invoices"]);
        assert!(counts.oldest_due_seconds.unwrap() > 0.0, "their age counts");
        assert_eq!(db.value::<i64>(untouched).await, 3);
    }

    let to = ["orders", "invoices"].map(|name| queue_at(name, &endpoint.queue_url(name)));
    let new = relay(&db, &endpoint.sdk_config(), destinations(to), RunPolicy::default());
    let report = new.run_for(Duration::ZERO, None, &CancellationToken::new()).await.unwrap();
    assert_eq!((report.counts.dispatched, report.unknown_destinations), (3, vec![]));
    assert_eq!(endpoint.bodies()[7..], [2, 4, 7].map(|n| format!("{{\"n\": {n}}}")));
}

/// The error names an invalid character and its position.
#[tokio::test]
async fn an_invalid_message_is_dead_and_the_rest_of_its_batch_is_sent() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let bodies = ["fine", "", "bad \u{1} character", "also fine"];
    db.insert_raw(bodies.map(|body| NewMessage::new("orders", "t", body))).await;
    let report = relay_to(&db, &endpoint).run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!((report.dispatched, report.dead), (2, 2));
    assert_eq!(endpoint.bodies(), ["fine", "also fine"]);
    let why = "SELECT string_agg(last_error, '; ' ORDER BY id) FROM outbox.dead_letter";
    let why: String = db.value(why).await;
    assert!(why.contains("empty") && why.contains("U+0001 at byte 4"), "{why}");
}

#[tokio::test]
async fn a_message_that_commits_late_with_a_lower_id_is_still_published() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let relay = relay_to(&db, &endpoint);
    let mut late = db.connect().await;
    let transaction = late.transaction().await.unwrap();
    outbox_producer::enqueue(&transaction, &NewMessage::new("orders", "t", "late")).await.unwrap();
    db.pending(20).await;
    assert_eq!(relay.run(None, &CancellationToken::new()).await.unwrap().dispatched, 20);
    transaction.commit().await.unwrap();
    assert_eq!(relay.run(None, &CancellationToken::new()).await.unwrap().dispatched, 1);
    assert_eq!(endpoint.bodies().last().unwrap(), "late");
}

/// No row is locked either.
#[tokio::test]
async fn no_transaction_is_open_while_a_request_is_in_flight() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    db.pending(1).await;
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    let (relay, stop) = (relay_to(&db, &endpoint), CancellationToken::new());
    let check = async {
        endpoint.calls_reached(1).await;
        // The run keeps scanning while it waits, but those transactions are short.
        let open = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()
                    AND backend_type = 'client backend'
                    AND pid <> pg_backend_pid() AND xact_start IS NOT NULL";
        let none_is_open = async || (db.value::<i64>(open).await == 0).then_some(());
        eventually("a moment without a transaction", none_is_open).await;
        let locked = "SELECT count(*) FROM (SELECT FROM outbox.message FOR UPDATE NOWAIT) AS free";
        assert_eq!(db.value::<i64>(locked).await, 1);
        assert_eq!(endpoint.calls(), 1, "the first request is still in flight");
        gate.open();
    };
    let (report, ()) = tokio::join!(relay.run(None, &stop), check);
    assert_eq!(report.unwrap().dispatched, 1);
}

/// The connections die just before the mark. It uses a new one, and nothing is sent twice.
#[tokio::test]
async fn a_mark_survives_the_loss_of_its_connection() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    db.pending(3).await;
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    let (relay, stop) = (relay_to(&db, &endpoint), CancellationToken::new());
    let cut = async {
        endpoint.calls_reached(1).await;
        db.run(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
             WHERE datname = current_database() AND pid <> pg_backend_pid()",
        )
        .await;
        gate.open();
    };
    let (report, ()) = tokio::join!(relay.run(None, &stop), cut);
    assert_eq!(report.unwrap().dispatched, 3);
    assert_eq!(endpoint.calls(), 1);
}

/// Another session locks one row of the claim. That row is marked once the lock is released.
#[tokio::test]
async fn a_locked_row_delays_only_its_own_mark() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    let ids = db.pending(5).await;
    endpoint.answer_next([Answer::Accept.behind(&gate)]);
    let (relay, stop) = (relay_to(&db, &endpoint), CancellationToken::new());
    let mut other = db.connect().await;
    let lock = async {
        endpoint.calls_reached(1).await;
        let held = Database::hold(&mut other, ids[2]).await;
        gate.open();
        let marked = async || (db.count("dispatched").await == 4).then_some(());
        outbox_tests::eventually("the marks of the four others", marked).await;
        held.rollback().await.unwrap();
    };
    let (report, ()) = tokio::join!(relay.run(None, &stop), lock);
    assert_eq!(report.unwrap().dispatched, 5);
    assert_eq!(endpoint.calls(), 1);
}

#[tokio::test]
async fn a_stopped_run_marks_what_is_in_flight_and_releases_the_rest() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    db.pending(100).await;
    let held = gate.clone();
    endpoint.answer_always(move |_| Answer::Accept.behind(&held));
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    let policy = RunPolicy { concurrency: 2, ..RunPolicy::default() };
    let relay = relay(&db, &endpoint.sdk_config(), to, policy);
    let stop = CancellationToken::new();
    let interrupt = async {
        endpoint.calls_reached(2).await;
        stop.cancel();
        gate.open();
    };
    let (report, ()) = tokio::join!(relay.run(None, &stop), interrupt);
    let report = report.unwrap();
    assert_eq!((report.dispatched, report.released, report.drained), (20, 80, false));
    let untouched =
        "SELECT count(*) FROM outbox.message WHERE attempts = 0 AND locked_until IS NULL";
    assert_eq!(db.value::<i64>(untouched).await, 80);
}

#[tokio::test]
async fn an_outage_causes_few_requests_and_no_dead_messages() {
    let db = Database::fresh().await;
    let up = Endpoint::start();
    db.insert(2_000, "'dead'", "NULL").await;
    db.insert(10, "'orders'", "NULL").await;
    up.answer_always(|request| {
        if request.target.ends_with("/dead") {
            Answer::error(503, "ServiceUnavailable", "down")
        } else {
            Answer::Accept
        }
    });
    let to = destinations([
        queue_at("dead", &up.queue_url("dead")),
        queue_at("orders", &up.queue_url("orders")),
    ]);
    let report = relay(&db, &up.sdk_config(), to, RunPolicy::default())
        .run(None, &CancellationToken::new())
        .await
        .unwrap();
    assert_eq!((report.dispatched, report.dead), (10, 0));
    assert!(up.calls() < 100, "{} calls", up.calls());
    let attempts = "SELECT max(attempts) FROM outbox.message WHERE destination = 'dead'";
    assert_eq!(db.value::<i32>(attempts).await, 0, "the message is not at fault");
}

/// The first row looks like a poison message that crashed its relay at every attempt.
#[tokio::test]
async fn a_message_that_never_reaches_an_outcome_is_dead_after_max_attempts() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(2).await;
    db.run(
        "UPDATE outbox.message SET attempts = 10, lost_claims = 9, last_error_code = 'no_outcome' WHERE id = 1",
    )
    .await;
    let report = relay_to(&db, &endpoint).run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!((report.dispatched, report.dead), (1, 1));
    let dead = "SELECT format('%s|%s', dead_reason, last_error_code) FROM outbox.dead_letter";
    assert_eq!(db.value::<String>(dead).await, "attempts_exhausted|no_outcome");
}

/// Twenty messages are claimed together twelve times, and the lease expires each time. Any one of
/// them could be the cause.
#[tokio::test]
async fn messages_that_lost_their_claims_together_are_sent_alone_and_none_is_dead() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.insert(20, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' END").await;
    for _ in 0..12 {
        let quotas = [crate::relay::claim::quota("orders", 100)];
        let claim = crate::relay::claim::claim_of(&db.store(), &quotas).await;
        assert_eq!(claim.messages.len(), 20);
        db.expire_leases().await;
    }
    db.pending(3).await;
    let report = relay_to(&db, &endpoint).run(None, &CancellationToken::new()).await.unwrap();
    assert_eq!((report.dispatched, report.dead), (23, 0));
    let sizes: Vec<usize> =
        endpoint.requests().iter().map(|request| request.entries.len()).collect();
    assert_eq!(sizes[0], 3, "fresh messages are sent first");
    assert!(sizes[1..].iter().all(|&size| size == 1), "{sizes:?}");
}

/// The poison message is dead after its last attempt. The others are sent.
#[tokio::test]
async fn a_poison_message_is_isolated_from_the_rest_of_its_batch() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let ids = db.pending(5).await;
    let has_poison = |request: &outbox_tests::endpoint::Request| {
        request.entries.iter().any(|entry| entry.body == r#"{"n": 2}"#)
    };
    endpoint.answer_always(
        move |request| if has_poison(request) { Answer::Hang } else { Answer::Accept },
    );
    let policy = RunPolicy { max_attempts: 5, ..RunPolicy::default() };
    for _ in 0..12 {
        let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
        let relay = relay(&db, &endpoint.sdk_config(), to, policy.clone());
        let stop = CancellationToken::new();
        let calls = endpoint.requests().iter().filter(|request| has_poison(request)).count();
        // Simulate a crash: drop the run as soon as it sends the poison message.
        let killed = async {
            loop {
                if endpoint.requests().iter().filter(|request| has_poison(request)).count() > calls
                {
                    return;
                }
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            report = relay.run(None, &stop) => { report.unwrap(); break }
            () = killed => {}
        }
        drop(relay);
        // The server still completes a claim that was in flight.
        db.sessions_end().await;
        db.expire_leases().await;
    }
    assert_eq!(db.count("dispatched").await, 4);
    assert_eq!(db.status(ids[1]).await, "dead");
}
