//! Many destinations in one run: requests are full, and no backlog starves other messages.

use std::time::Duration;

use outbox::RunPolicy;
use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::{Database, destinations, eventually, queue_at, relay};
use tokio_util::sync::CancellationToken;

/// Drains the destinations `d0`, `d1` and so on.
async fn drain(db: &Database, endpoint: &Endpoint, n_destinations: u32, policy: RunPolicy) {
    let names = (0..n_destinations).map(|i| format!("d{i}"));
    let to = destinations(names.map(|name| queue_at(&name, &endpoint.queue_url(&name))));
    let relay = relay(db, &endpoint.sdk_config(), to, policy);
    assert!(relay.run(None, &CancellationToken::new()).await.unwrap().drained);
}

#[tokio::test]
async fn four_hundred_destinations_with_ten_messages_each_take_four_hundred_requests() {
    for group in ["NULL", "'g' || i"] {
        let (db, endpoint) = (Database::fresh().await, Endpoint::start());
        db.insert(4_000, "'d' || i % 400", group).await;
        drain(&db, &endpoint, 400, RunPolicy::default()).await;
        assert_eq!((endpoint.calls(), db.count("dispatched").await), (400, 4_000), "{group}");
    }
}

#[tokio::test]
async fn an_older_backlog_starves_neither_other_destinations_nor_its_own_groups() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.insert(1_000, "'d0'", "NULL").await;
    db.run("UPDATE outbox.message SET payload = 'backlog'").await;
    db.insert(90, "'d' || 1 + i % 9", "NULL").await;
    db.insert(5, "'d0'", "'g' || i").await;
    let policy = RunPolicy { batch_size: 30, concurrency: 1, ..RunPolicy::default() };
    drain(&db, &endpoint, 10, policy).await;
    let last = endpoint.bodies().iter().rposition(|body| body != "backlog").unwrap();
    assert!(last < 150, "the last of the 95 others was at position {last}");
}

#[tokio::test]
async fn a_hanging_destination_takes_at_most_three_quarters_of_the_parallel_requests() {
    let (db, endpoint, gate) = (Database::fresh().await, Endpoint::start(), Gate::closed());
    db.insert(2_000, "'d0'", "NULL").await;
    db.insert(1, "'d1'", "NULL").await;
    let held = gate.clone();
    endpoint.answer_always(move |request| {
        let hangs = request.target.ends_with("/d0") && request.entries[0].body != r#"{"n": 1}"#;
        if hangs { Answer::Accept.behind(&held) } else { Answer::Accept }
    });
    let meanwhile = async {
        endpoint.calls_reached(2 + 12).await;
        db.insert(30, "'d1'", "'g' || i % 10").await;
        let sent = async || (db.count("dispatched").await == 10 + 1 + 30).then_some(());
        eventually("the other destination's messages", sent).await;
        gate.open();
    };
    tokio::join!(drain(&db, &endpoint, 2, RunPolicy::default()), meanwhile);
}

#[tokio::test]
async fn a_new_group_is_sent_while_busy_groups_wait_for_responses() {
    let (db, endpoint, gate) = (Database::fresh().await, Endpoint::start(), Gate::closed());
    let held = gate.clone();
    // Only a group's first request is answered.
    endpoint.answer_always(move |request| {
        let is_first = request.entries[0].body == r#"{"n": 1}"#;
        if is_first { Answer::Accept } else { Answer::Accept.behind(&held) }
    });
    db.insert(100, "'d0'", "'busy-0'").await;
    let meanwhile = async {
        for (group, n_messages) in [("'busy-1'", 100), ("'busy-2'", 100), ("'quiet'", 1)] {
            let first = db.insert(n_messages, "'d0'", group).await[0];
            let is_sent = async || (db.status(first).await == "dispatched").then_some(());
            eventually("a new group's first message", is_sent).await;
        }
        let n_sent = db.count("dispatched").await;
        assert!(n_sent < 100, "the busy groups must still be waiting, but {n_sent} are sent");
        gate.open();
    };
    tokio::join!(drain(&db, &endpoint, 1, RunPolicy::default()), meanwhile);
}

#[tokio::test]
async fn suspected_poison_messages_of_many_destinations_share_one_claim() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.insert(40, "'d' || i % 40", "NULL").await;
    db.run("UPDATE outbox.message SET lost_claims = 2, attempts = 2").await;
    drain(&db, &endpoint, 40, RunPolicy::default()).await;
    let claims = "SELECT count(DISTINCT claim_token) FROM outbox.message";
    assert_eq!((db.count("dispatched").await, db.value::<i64>(claims).await), (40, 1));
}

/// The first poll is due after six seconds, and the check for suspected poison messages runs every
/// five.
#[tokio::test]
async fn checks_for_poison_messages_do_not_postpone_a_slow_poll() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    db.insert(1, "'d0'", "NULL").await;
    crate::relay::claim::claim(&db.store(), &[crate::relay::claim::quota("d0", 1)]).await;
    db.insert(1, "'d0'", "NULL").await;
    db.run(
        "UPDATE outbox.message SET lost_claims = 1 WHERE id = 1;
         UPDATE outbox.message SET available_at = now() + interval '3 seconds' WHERE id = 2",
    )
    .await;
    let (poll, linger) = (Duration::from_secs(48), Duration::from_secs(10));
    drain(&db, &endpoint, 1, RunPolicy { poll, linger, ..RunPolicy::default() }).await;
    assert_eq!(db.count("dispatched").await, 1);
}
