//! Order within a group when claims interleave with other claims, row locks and redrives.

use std::time::{Duration, Instant};

use outbox::{DeadReason, Mark, RunPolicy};
use outbox_engine::Error;
use outbox_store::{Claim, Marks, Store};
use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::{
    Database, Limit, destinations, late_retries, queue_at, relay, with_enough_time,
};
use tokio_util::sync::CancellationToken;

use crate::operations::redrive::{self, apply, with_ids};
use crate::relay::claim::{claim, claim_of, ids, quota};

fn dead(holds_group: bool) -> Mark {
    let (code, detail) = ("Code".to_owned(), String::new());
    Mark::Dead { reason: DeadReason::Refused, code, detail, holds_group }
}

async fn mark(store: &Store, claim: &Claim, marks: impl IntoIterator<Item = (i64, Mark)>) {
    let mut all = Marks::default();
    all.extend(marks);
    store.mark(claim.token, &all).await.unwrap();
}

async fn redrive(store: &Store, id: i64) {
    assert_eq!(apply(store, &redrive::redrive(with_ids(&[id]))).await.unwrap().n_messages, 1);
}

#[tokio::test]
async fn a_dead_message_holds_only_its_own_group_until_it_is_redriven() {
    let db = Database::fresh().await;
    let store = db.store();
    let group = db.insert(3, "'orders'", "'g'").await;
    let first = claim_of(&store, &[quota("orders", 1)]).await;
    mark(&store, &first, [(group[0], dead(true))]).await;
    let others = db.insert(2, "'orders'", "'g' || i").await;
    let namesake = db.insert(1, "'events'", "'g'").await;

    let claimed = ids(&claim(&store, &[quota("orders", 9), quota("events", 9)]).await);
    assert_eq!(claimed, [others, namesake].concat());
    redrive(&store, group[0]).await;
    assert_eq!(ids(&claim(&store, &[quota("orders", 9)]).await), group);
}

/// The group has continued without its dead message, so later messages are already in flight.
#[tokio::test]
async fn a_redriven_message_is_claimed_before_the_unclaimed_rest_of_its_group() {
    let db = Database::fresh().await;
    let store = db.store();
    let group = db.insert(5, "'orders'", "'g'").await;
    let first = claim_of(&store, &[quota("orders", 1)]).await;
    mark(&store, &first, [(group[0], dead(false))]).await;
    let followers = claim_of(&store, &[quota("orders", 2)]).await;
    assert_eq!(ids(&followers.messages), group[1..3]);

    redrive(&store, group[0]).await;
    let redriven = claim_of(&store, &[quota("orders", 9)]).await;
    assert_eq!(ids(&redriven.messages), group[..1]);
    let dispatched = Mark::Dispatched { broker_message_id: "b".to_owned() };
    mark(&store, &followers, group[1..3].iter().map(|id| (*id, dispatched.clone()))).await;
    assert!(claim(&store, &[quota("orders", 9)]).await.is_empty(), "the head is leased");
    mark(&store, &redriven, [(group[0], dispatched)]).await;
    assert_eq!(ids(&claim(&store, &[quota("orders", 9)]).await), group[3..]);
}

/// Leases of different claims can expire at different times.
#[tokio::test]
async fn an_expired_lease_is_not_reclaimed_while_an_earlier_message_of_the_group_is_leased() {
    let db = Database::fresh().await;
    let store = db.store();
    let group = db.insert(4, "'orders'", "'g'").await;
    assert_eq!(claim(&store, &[quota("orders", 3)]).await.len(), 3);
    let expire = async |id: i64| {
        let lease = "locked_until = now() - interval '1 second'";
        db.run(&format!("UPDATE outbox.message SET {lease} WHERE id = {id}")).await;
    };
    expire(group[1]).await;
    assert!(claim(&store, &[quota("orders", 9)]).await.is_empty());
    expire(group[0]).await;
    assert_eq!(ids(&claim(&store, &[quota("orders", 9)]).await), group[..2]);
}

/// The lock could belong to another relay's claim, a mark or an operator.
#[tokio::test]
async fn a_claim_of_a_group_stops_at_a_locked_row() {
    let db = Database::fresh().await;
    let store = db.store();
    let group = db.insert(4, "'orders'", "'g'").await;
    let mut other = db.connect().await;
    let held = other.transaction().await.unwrap();
    held.query("SELECT FROM outbox.message WHERE id = $1 FOR UPDATE", &[&group[2]]).await.unwrap();

    assert_eq!(ids(&claim(&store, &[quota("orders", 9)]).await), group[..2]);
    held.rollback().await.unwrap();
    assert!(claim(&store, &[quota("orders", 9)]).await.is_empty());
}

/// At the deadline, the fourth message is accepted but has no response. The later ones are
/// released, and must not overtake it.
#[tokio::test]
async fn messages_released_at_the_deadline_do_not_overtake_one_in_flight() {
    with_enough_time(Duration::from_secs(2), async |margin| {
        let db = Database::fresh().await;
        let endpoint = Endpoint::start();
        db.insert(12, "'orders'", "'g'").await;
        let unanswered = Answer::Accept.behind(&Gate::closed());
        endpoint.answer_next([Answer::Accept, Answer::Accept, Answer::Accept, unanswered]);
        let policy = RunPolicy { deadline_margin: margin, ..late_retries() };
        let to = || destinations([queue_at("orders", &endpoint.queue_url("orders.fifo"))]);
        let [first, other] =
            [(); 2].map(|()| relay(&db, &endpoint.sdk_config(), to(), policy.clone()));
        let stop = CancellationToken::new();
        let deadline = Instant::now() + 2 * margin;
        let meanwhile = async {
            tokio::time::timeout(margin, endpoint.calls_reached(4)).await.ok()?;
            Some(other.run(None, &stop).await.unwrap())
        };
        let (ended, beside) = tokio::join!(first.run(Some(deadline), &stop), meanwhile);
        let Some(beside) = beside else { return Limit::TooShort };
        let ended = match ended {
            Err(Error::Mark { source: outbox_store::Error::Timeout(_), .. }) => {
                return Limit::TooShort;
            }
            ended => ended.unwrap(),
        };
        assert_eq!((ended.dispatched, ended.retried, ended.released), (3, 1, 8));
        assert_eq!(beside.claimed, 0);

        let report = other.run(None, &stop).await.unwrap();
        assert_eq!(
            report.claimed, 0,
            "the fourth waits for its retry, and all others for the fourth"
        );
        db.everything_is_due().await;
        assert_eq!(other.run(None, &stop).await.unwrap().dispatched, 9);
        let mut bodies = endpoint.bodies();
        assert_eq!(bodies.remove(4), r#"{"n": 4}"#, "the only duplicate");
        assert_eq!(bodies, (1..=12).map(|n| format!("{{\"n\": {n}}}")).collect::<Vec<_>>());
        Limit::LongEnough
    })
    .await;
}
