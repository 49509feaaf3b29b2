//! Messages that the target rejects at every attempt, while it accepts others.

use outbox::RunPolicy;
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, destinations, queue_at, relay};
use tokio_util::sync::CancellationToken;

/// The rejected messages are the oldest, and fill a whole claim. Their code is unknown, so they use
/// up their attempts once the accepted ones prove that the destination is up.
#[tokio::test]
async fn a_full_batch_of_rejected_messages_blocks_nothing_and_ends_up_dead() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(|request| {
        let is_poison = |entry: &&outbox_tests::endpoint::Received| entry.body.contains("bad");
        let poison = request.entries.iter().filter(is_poison).map(|entry| entry.id.as_str());
        Answer::fail(poison, "SomethingNew")
    });
    let policy = RunPolicy { batch_size: 50, ..RunPolicy::default() };
    db.insert(50, "'orders'", "NULL").await;
    db.run("UPDATE outbox.message SET payload = 'bad'").await;
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    let relay = relay(&db, &endpoint.sdk_config(), to, policy);
    let mut n_runs = 0;
    while db.count("dead").await < 50 {
        n_runs += 1;
        db.insert(20, "'orders'", "NULL").await;
        relay.run(None, &CancellationToken::new()).await.unwrap();
        assert_eq!(db.count("dispatched").await, 20 * n_runs, "after run {n_runs}");
        db.time_passes(300).await;
        let dead = db.count("dead").await;
        assert!(n_runs < 60, "{dead} of 50 are dead after {n_runs} runs");
    }
    assert_eq!(
        db.statuses().await.into_iter().collect::<Vec<_>>(),
        [("dead".to_owned(), 50), ("dispatched".to_owned(), 20 * n_runs)]
    );
}

/// Each run is a new relay, and the bad messages have the lowest ids.
#[tokio::test]
async fn one_trial_gets_past_ten_messages_that_aws_always_fails() {
    for group in ["NULL", "'g' || i"] {
        let (db, endpoint) = (Database::fresh().await, Endpoint::start());
        endpoint.answer_always(|request| {
            let bad = request.entries.iter().filter(|entry| entry.body == "bad");
            Answer::fail(bad.map(|entry| entry.id.as_str()), "InternalError")
        });
        db.insert(11, "'orders'", group).await;
        db.set_payloads("'bad'", "id <= 10").await;
        db.run(
            "INSERT INTO outbox.destination (name, failed_requests, breaker_opened_at, probe_at)
             VALUES ('orders', 3, now(), now())",
        )
        .await;
        let run = async || {
            let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
            let policy = RunPolicy { max_attempts: 1, ..RunPolicy::default() };
            let relay = relay(&db, &endpoint.sdk_config(), to, policy);
            relay.run(None, &CancellationToken::new()).await.unwrap()
        };
        assert_eq!(run().await.dispatched, 1, "the good message waits behind the breaker: {group}");

        // After an hour, each waits for about a minute.
        db.time_passes(3_600).await;
        let before: String = db.value("SELECT now()::text").await;
        assert_eq!((run().await.retried, db.count("dead").await), (10, 0), "{group}");
        let slow = format!(
            "SELECT count(*) FROM outbox.message
             WHERE available_at BETWEEN timestamptz '{before}' + interval '40 s' AND now() + interval '1 min'"
        );
        assert_eq!(db.value::<i64>(&slow).await, 10, "{group}");
        let open = "SELECT count(breaker_opened_at) FROM outbox.destination";
        assert_eq!(db.value::<i64>(open).await, 0, "{group}");
    }
}
