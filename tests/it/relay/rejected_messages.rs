//! Messages that the target rejects at every attempt, while it accepts others.

use outbox::RunPolicy;
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, destinations, queue_at, relay};
use tokio_util::sync::CancellationToken;

/// The rejected messages are the oldest, and fill a whole claim. They become dead because the
/// accepted ones prove that the destination is up.
#[tokio::test]
async fn a_full_batch_of_rejected_messages_blocks_nothing_and_ends_up_dead() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    endpoint.answer_always(|request| {
        let is_poison = |entry: &&outbox_tests::endpoint::Received| entry.body.contains("bad");
        let poison = request.entries.iter().filter(is_poison).map(|entry| entry.id.as_str());
        Answer::fail(poison, "InternalError")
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
