//! Concurrent producers change a row and enqueue, in any order, while two relays send. A group must
//! arrive in the order in which the row changed. `ORDER_SEED` tries other transactions.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::join_all;
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, Process, patiently};
use serde_json::json;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error};

use crate::database::roles::connect_as;
use crate::function::set_up;

const PRODUCERS: u64 = 6;
const TRANSACTIONS: u64 = 15;
const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

/// A committed message, and the change of the row that its transaction made.
struct Committed {
    body: String,
    group: String,
    row: i32,
    version: i32,
    /// Its place in its transaction.
    place: usize,
}

#[tokio::test]
async fn under_read_committed_a_group_arrives_in_the_order_of_its_commits() {
    assert!(race(&LEVELS[..1]).await > 0, "no transaction was overtaken");
}

#[tokio::test]
async fn under_repeatable_read_a_group_arrives_in_the_order_of_its_commits() {
    assert!(race(&LEVELS[1..2]).await > 0, "no transaction was overtaken");
}

#[tokio::test]
async fn under_serializable_a_group_arrives_in_the_order_of_its_commits() {
    assert_eq!(race(&LEVELS[2..]).await, 0);
}

#[tokio::test]
async fn with_mixed_isolation_levels_a_group_arrives_in_the_order_of_its_commits() {
    assert!(race(&LEVELS).await > 0, "no transaction was overtaken");
}

/// Checks the order, and returns how many messages got a new id.
async fn race(levels: &[&str]) -> i64 {
    let seed = std::env::var("ORDER_SEED").map_or(1, |seed| seed.parse().unwrap());
    let db = Database::fresh().await;
    db.run(
        "CREATE TABLE account AS SELECT id, 0 AS version FROM generate_series(0, 1) AS id;
         GRANT SELECT, UPDATE ON account TO outbox_producer",
    )
    .await;
    let endpoint = Endpoint::start();
    // A slow target keeps messages waiting, so that their ids decide the order.
    endpoint.answer_always(|_| Answer::Accept.after(Duration::from_millis(5)));
    let _relays = [(); 2].map(|()| {
        let mut command = set_up("outbox", &db.url(), &endpoint);
        command.arg("relay").env("OUTBOX_POLL_MS", "50");
        Process::start(command)
    });
    db.insert(1, "'orders'", "'first'").await;
    endpoint.calls_reached(1).await;

    let producers = (0..PRODUCERS).map(|number| produce(&db, levels, seed * PRODUCERS + number));
    let committed: Vec<_> = join_all(producers).await.into_iter().flatten().collect();
    let unsent = "SELECT count(*) FROM outbox.message WHERE dispatched_at IS NULL";
    patiently("all to be sent", async || (db.value::<i64>(unsent).await == 0).then_some(())).await;

    let mut known = HashSet::new();
    let arrivals = endpoint.accepted().into_iter().skip(1).map(|entry| entry.body);
    let arrivals: Vec<_> = arrivals.filter(|body| known.insert(body.clone())).collect();
    assert_eq!(known, committed.iter().map(|message| message.body.clone()).collect());

    let mut latest = HashMap::new();
    for body in arrivals {
        let message = committed.iter().find(|message| message.body == body).unwrap();
        let now = (message.version, message.place);
        let before = latest.insert((&message.group, message.row), now);
        assert!(before < Some(now), "seed {seed}: {body} has {now:?}, and came after {before:?}");
    }
    db.value("SELECT count(enqueued_as) FROM outbox.message").await
}

/// A transaction locks only one row, so any deadlock would be the outbox's.
async fn produce(db: &Database, levels: &[&str], seed: u64) -> Vec<Committed> {
    let client = connect_as(db, "outbox_producer").await;
    let mut rng = Rng::with_seed(seed);
    let mut committed = Vec::new();
    for number in 0..TRANSACTIONS {
        let level = levels[rng.usize(..levels.len())];
        client.batch_execute(&format!("BEGIN ISOLATION LEVEL {level}")).await.unwrap();
        match transact(&client, &format!("{seed}/{number}"), rng.fork()).await {
            Ok(messages) => committed.extend(messages),
            Err(error) => {
                assert_eq!(error.code(), Some(&SqlState::T_R_SERIALIZATION_FAILURE), "{error:?}");
                assert_ne!(level, "READ COMMITTED");
                client.batch_execute("ROLLBACK").await.unwrap();
            }
        }
    }
    committed
}

async fn transact(client: &Client, name: &str, mut rng: Rng) -> Result<Vec<Committed>, Error> {
    let (row, n_steps) = (rng.i32(0..2), rng.usize(2..6));
    let changes_at = rng.usize(..n_steps);
    let (mut version, mut kept) = (0, Vec::new());
    for place in 0..n_steps {
        tokio::time::sleep(Duration::from_millis(rng.u64(..4))).await;
        if place == changes_at {
            let change = "UPDATE account SET version = version + 1 WHERE id = $1 RETURNING version";
            version = client.query_one(change, &[&row]).await?.get(0);
            continue;
        }

        let (body, group) = (format!("{name}/{place}"), format!("g{}", rng.u8(..3)));
        let enqueue = format!("outbox.enqueue('orders', 't', '{body}', '{group}')");
        let many = json!([{"destination": "orders", "message_type": "t", "payload": body, "message_group": group}]);
        let (sql, is_kept) = match rng.u8(..7) {
            0 => (format!("SAVEPOINT s; SELECT {enqueue}; ROLLBACK TO s"), false),
            1 => (format!("SELECT outbox.cancel({enqueue})"), false),
            2 => (format!("SAVEPOINT s; SELECT {enqueue}; RELEASE s"), true),
            3 => (format!("SELECT outbox.reschedule({enqueue}, now())"), true),
            4 => (format!("SELECT outbox.enqueue_many('{many}')"), true),
            5 => (
                format!(
                    "INSERT INTO outbox.message (destination, message_type, payload, message_group)
                     VALUES ('orders', 't', '{body}', '{group}')"
                ),
                true,
            ),
            _ => (format!("SELECT {enqueue}"), true),
        };
        client.batch_execute(&sql).await?;
        kept.extend(is_kept.then_some((body, group, place)));
    }
    client.batch_execute("COMMIT").await?;
    let committed = |(body, group, place)| Committed { body, group, row, version, place };
    Ok(kept.into_iter().map(committed).collect())
}
