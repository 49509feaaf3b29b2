//! Many producers at once, with random waits and rollbacks. Each test compares the order of the
//! returned ids with the order of commits.

use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::future;
use outbox_producer::{NewMessage, enqueue, lock_groups};
use outbox_tests::Database;
use tokio_postgres::NoTls;

use super::{n_locks, ordered};
use crate::database::pooler::PgBouncer;

/// The lock is held until the commit, so `position` is the order of commits.
const RECORD_COMMIT: &str = "
    SELECT pg_advisory_xact_lock(1);
    INSERT INTO committed (tag) VALUES ('{tag}')";

/// Messages that committed before the previous message of their group.
const OUT_OF_ORDER: &str = "
    SELECT count(*) FILTER (WHERE position < previous), count(*)
    FROM (
        SELECT position, lag(position) OVER (PARTITION BY destination, message_group ORDER BY coalesce(enqueued_as, id)) AS previous
        FROM outbox.message JOIN committed ON tag = payload
    ) AS messages";

/// What a producer does.
#[derive(Clone)]
struct Work {
    n_transactions: u32,
    /// Each message goes to one of these, at random.
    destinations: &'static [&'static str],
    groups: RangeInclusive<u32>,
    /// Messages in a transaction.
    size: RangeInclusive<usize>,
    locks_first: bool,
}

const ONE_OF_8_GROUPS: Work = Work {
    n_transactions: 20,
    destinations: &["orders"],
    groups: 1..=8,
    size: 1..=1,
    locks_first: false,
};

/// Runs the producers. Any error fails the test, including a deadlock. Returns how many messages
/// are out of order.
async fn n_out_of_order(db: &Database, url: &str, producers: Vec<Work>) -> i64 {
    db.run(
        "CREATE TABLE committed (position bigint GENERATED ALWAYS AS IDENTITY, tag text);
         GRANT INSERT ON committed TO outbox_producer",
    )
    .await;
    let producers = (0..).zip(producers).map(|(seed, work)| produce(url, work, seed));
    let n_committed: usize = future::join_all(producers).await.into_iter().sum();
    let row = db.client.query_one(OUT_OF_ORDER, &[]).await.unwrap();
    assert_eq!(row.get::<_, i64>(1), i64::try_from(n_committed).unwrap());
    assert_eq!(n_locks(db).await, 0);
    row.get(0)
}

/// Returns how many messages it has committed.
async fn produce(url: &str, work: Work, seed: u64) -> usize {
    let (mut client, connection) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(connection);
    let mut random = fastrand::Rng::with_seed(seed);
    let mut n_committed = 0;
    for number in 0..work.n_transactions {
        let tag = format!("{seed}-{number}");
        let messages: Vec<_> = (0..random.usize(work.size.clone()))
            .map(|_| {
                let destination = *random.choice(work.destinations).unwrap();
                let group = random.u32(work.groups.clone()).to_string();
                NewMessage::new(destination, "t", &tag).in_group(group)
            })
            .collect();

        let transaction = client.transaction().await.unwrap();
        if work.locks_first {
            lock_groups(&transaction, &messages).await.unwrap();
        }
        for message in &messages {
            enqueue(&transaction, message).await.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(random.u64(0..=5))).await;
        if random.u8(..5) == 0 {
            transaction.rollback().await.unwrap();
        } else {
            transaction.batch_execute(&RECORD_COMMIT.replace("{tag}", &tag)).await.unwrap();
            transaction.commit().await.unwrap();
            n_committed += messages.len();
        }
    }
    n_committed
}

#[tokio::test]
async fn sixteen_producers_on_eight_groups_commit_in_id_order_only_with_commit_order() {
    for (db, is_on) in [(ordered().await, true), (Database::fresh().await, false)] {
        let url = db.url_as("outbox_producer").await;
        let n_wrong = n_out_of_order(&db, &url, vec![ONE_OF_8_GROUPS; 16]).await;
        assert_eq!(n_wrong == 0, is_on, "{n_wrong} messages are out of order");
    }
}

#[tokio::test]
async fn commit_order_works_through_a_transaction_pooler() {
    let db = ordered().await;
    let url = db.url_as("outbox_producer").await;
    let pgbouncer = PgBouncer::start(&[&url]).await;
    let mut producers = vec![Work { groups: 1..=2, ..ONE_OF_8_GROUPS }; 4];
    producers.push(Work { n_transactions: 5, groups: 1..=99, size: 60..=60, ..ONE_OF_8_GROUPS });
    assert_eq!(n_out_of_order(&db, &pgbouncer.url(&url), producers).await, 0);
}

#[tokio::test]
async fn transactions_that_lock_their_groups_first_never_deadlock() {
    let db = ordered().await;
    let single = Work { destinations: &["orders", "ledger"], ..ONE_OF_8_GROUPS };
    let few = Work { size: 2..=6, locks_first: true, ..single.clone() };
    let many = Work { n_transactions: 4, groups: 1..=40, size: 30..=80, ..few.clone() };
    let producers = [vec![single; 3], vec![few; 3], vec![many; 3]].concat();
    assert_eq!(n_out_of_order(&db, &db.url_as("outbox_producer").await, producers).await, 0);
}

#[tokio::test]
async fn large_transactions_with_disjoint_groups_never_deadlock() {
    let db = ordered().await;
    let producers = (0..4).flat_map(|number| {
        let groups = number * 100..=number * 100 + 59;
        let single = Work { groups, ..ONE_OF_8_GROUPS };
        [Work { n_transactions: 4, size: 80..=80, ..single.clone() }, single]
    });
    let url = db.url_as("outbox_producer").await;
    assert_eq!(n_out_of_order(&db, &url, producers.collect()).await, 0);
}
