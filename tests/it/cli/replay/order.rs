//! Producers race for their groups while two relays send. A replay must repeat the order of the
//! first delivery. `ORDER_SEED` tries other transactions.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::join_all;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Bucket, Database, Process, patiently};
use tokio::time::sleep;

use super::archive::purge;
use super::replay;
use crate::function::set_up;

const PRODUCERS: u64 = 6;
const TRANSACTIONS: u64 = 15;

/// The bodies of each group, in order.
type Groups = BTreeMap<String, Vec<String>>;

struct Committed {
    /// When it got the lock on its group's row, compared with the others.
    turn: i64,
    group: String,
    bodies: Vec<String>,
    /// Whether a relay sent a higher id of its group while it was open.
    was_passed: bool,
}

#[tokio::test]
async fn a_replay_from_the_table_or_the_archive_gives_each_group_the_order_of_its_first_delivery() {
    let seed = std::env::var("ORDER_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    db.run(
        "CREATE TABLE account AS SELECT 'g' || generate_series(0, 2) AS name; CREATE SEQUENCE turn",
    )
    .await;
    let endpoint = Endpoint::start();
    let _relays = [(); 2].map(|()| {
        let mut command = set_up("outbox", &db.url(), &endpoint);
        command.arg("relay").env("OUTBOX_POLL_MS", "50");
        Process::start(command)
    });
    db.insert(1, "'orders'", "'first'").await;
    let mut n_seen = 0;
    delivered(&db, &endpoint, &mut n_seen).await;

    let producers = (0..PRODUCERS).map(|number| produce(&db, seed * PRODUCERS + number));
    let mut committed: Vec<_> = join_all(producers).await.into_iter().flatten().collect();
    assert!(committed.iter().any(|it| it.was_passed), "seed {seed}: no overtaker was sent in time");
    committed.sort_by_key(|it| it.turn);
    let mut by_commit = Groups::new();
    for Committed { group, bodies, .. } in committed {
        by_commit.entry(group).or_default().extend(bodies);
    }
    let first = delivered(&db, &endpoint, &mut n_seen).await;
    assert_eq!(first, by_commit, "seed {seed}: the first delivery");

    replay(&db, "--type t --ids new").await;
    assert_eq!(delivered(&db, &endpoint, &mut n_seen).await, first, "seed {seed}: the table");

    purge(&db, &bucket).await;
    replay(&db, &format!("--type t --ids new --archive {}", bucket.archive_url())).await;
    assert_eq!(delivered(&db, &endpoint, &mut n_seen).await, first, "seed {seed}: the archive");
}

/// Waits until everything is sent, and returns what has arrived since the last call.
async fn delivered(db: &Database, endpoint: &Endpoint, n_seen: &mut usize) -> Groups {
    let unsent = "SELECT count(*) FROM outbox.message WHERE dispatched_at IS NULL";
    patiently("all to be sent", async || (db.value::<i64>(unsent).await == 0).then_some(())).await;
    let (mut groups, mut known) = (Groups::new(), HashSet::new());
    for entry in endpoint.accepted().into_iter().skip(*n_seen) {
        *n_seen += 1;
        if known.insert(entry.body.clone()) {
            groups.entry(entry.group_id.unwrap()).or_default().push(entry.body);
        }
    }
    groups
}

/// Each transaction enqueues first, and locks its group's row last. It doesn't change that row, so
/// it never fails under REPEATABLE READ.
async fn produce(db: &Database, seed: u64) -> Vec<Committed> {
    let (client, mut rng) = (db.connect().await, Rng::with_seed(seed));
    let mut committed = Vec::new();
    for number in 0..TRANSACTIONS {
        let level = if rng.bool() { "READ COMMITTED" } else { "REPEATABLE READ" };
        client.batch_execute(&format!("BEGIN ISOLATION LEVEL {level}")).await.unwrap();
        let group = format!("g{}", rng.u8(..3));
        let bodies: Vec<_> = (0..rng.u8(1..4)).map(|n| format!("{seed}/{number}/{n}")).collect();
        let mut was_passed = false;
        for body in &bodies {
            let enqueue = format!("SELECT outbox.enqueue('orders', 't', '{body}', '{group}')");
            let id = client.query_one(&enqueue, &[]).await.unwrap().get(0);
            match rng.u8(..8) {
                0 => was_passed |= is_passed_soon(db, &group, id).await,
                // The check takes another way if many ids follow.
                1 => {
                    db.run("SELECT nextval('outbox.message_id_seq') FROM generate_series(1, 40)")
                        .await;
                }
                _ => sleep(Duration::from_millis(rng.u64(..20))).await,
            }
        }
        let lock = format!("SELECT FROM account WHERE name = '{group}' FOR UPDATE");
        client.batch_execute(&lock).await.unwrap();
        let turn = client.query_one("SELECT nextval('turn')", &[]).await.unwrap().get(0);
        client.batch_execute("COMMIT").await.unwrap();
        committed.push(Committed { turn, group, bodies, was_passed });
    }
    committed
}

/// Waits up to a second for a higher id of that group to be sent.
async fn is_passed_soon(db: &Database, group: &str, id: i64) -> bool {
    let is_passed = format!(
        "SELECT EXISTS (SELECT FROM outbox.message WHERE message_group = '{group}' AND id > {id} AND dispatched_at IS NOT NULL)"
    );
    for _ in 0..20 {
        if db.value::<bool>(&is_passed).await {
            return true;
        }
        sleep(Duration::from_millis(50)).await;
    }
    false
}
