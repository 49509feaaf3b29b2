//! Commit order: transactions of one group take turns, so that id order is commit order.

use outbox_store::{Schema, install_sql};
use outbox_tests::Database;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::database::roles::{connect_as, refused};

mod many_groups;
mod many_producers;

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', 'p', 'g')";
const INSERT: &str =
    "INSERT INTO outbox.message (destination, message_type, payload, message_group)
                      VALUES ('orders', 't', 'p', 'g') RETURNING id";

/// An outbox whose destinations `orders` and `ledger` have commit order.
pub(crate) async fn ordered() -> Database {
    let db = Database::fresh().await;
    db.run("INSERT INTO outbox.destination (name, commit_order) VALUES ('orders', true), ('ledger', true)")
        .await;
    db
}

/// A producer's session with an open transaction, which has run that SQL.
pub(crate) async fn begun(db: &Database, sql: &str) -> Client {
    let producer = connect_as(db, "outbox_producer").await;
    producer.batch_execute(&format!("BEGIN; {sql}")).await.unwrap();
    producer
}

/// Counts the database's granted advisory locks with one key. That leaves out the doorbell's, which
/// have two.
pub(crate) async fn n_locks(db: &Database) -> i64 {
    db.value(
        "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 1 AND granted
         AND database = (SELECT oid FROM pg_database WHERE datname = current_database())",
    )
    .await
}

/// Runs a statement that must not wait for a lock.
async fn at_once(db: &Database, sql: &str) {
    db.run(&format!("BEGIN; SET LOCAL lock_timeout = '5s'; {sql}; COMMIT")).await;
}

async fn id_of(client: &Client, sql: &str) -> i64 {
    client.query_one(sql, &[]).await.unwrap().get(0)
}

/// The first transaction enqueues again while the second waits, so the second's id from before its
/// wait would be too low.
#[tokio::test]
async fn a_transaction_waits_for_its_group_and_then_gets_the_highest_id() {
    let db = ordered().await;
    for isolation in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        for sql in [ENQUEUE, INSERT] {
            let level = format!("SET TRANSACTION ISOLATION LEVEL {isolation}");
            let first = begun(&db, &format!("{level}; {sql}")).await;
            let second = begun(&db, &level).await;
            let (later, earlier) = tokio::join!(id_of(&second, sql), async {
                db.lock_waits(1).await;
                let id = id_of(&first, sql).await;
                first.batch_execute("COMMIT").await.unwrap();
                id
            });
            second.batch_execute("COMMIT").await.unwrap();
            assert!(later > earlier, "{isolation}: {sql}");
            assert_eq!(db.value::<i64>("SELECT max(id) FROM outbox.message").await, later);
        }
    }
    assert_eq!(n_locks(&db).await, 0);
}

#[tokio::test]
async fn other_groups_destinations_and_outboxes_do_not_wait() {
    let db = ordered().await;
    db.run(&install_sql(&Schema::new("Other-Outbox").unwrap())).await;
    db.run(
        r#"INSERT INTO "Other-Outbox".destination (name, commit_order) VALUES ('orders', true)"#,
    )
    .await;
    let _open = begun(&db, ENQUEUE).await;
    at_once(&db, "SELECT outbox.enqueue('orders', 't', 'p', 'another')").await;
    at_once(&db, "SELECT outbox.enqueue('orders', 't', 'p')").await;
    at_once(&db, "SELECT outbox.enqueue('ledger', 't', 'p', 'g')").await;
    at_once(&db, r#"SELECT "Other-Outbox".enqueue('orders', 't', 'p', 'g')"#).await;
    at_once(&db, "SELECT pg_advisory_xact_lock(hashtext('g')), pg_advisory_xact_lock(hashtextextended('g', 0))")
        .await;

    db.run(r#"BEGIN; SELECT "Other-Outbox".enqueue('orders', 't', 'p', 'g')"#).await;
    assert_eq!(n_locks(&db).await, 4, "each outbox has locked its destination and its group");
}

#[tokio::test]
async fn without_commit_order_or_without_a_group_nothing_is_locked() {
    let db = ordered().await;
    db.run("INSERT INTO outbox.destination (name) VALUES ('events')").await;
    let _open = begun(
        &db,
        "SELECT outbox.enqueue('events', 't', 'p', 'g'), outbox.enqueue('unknown', 't', 'p', 'g'),
                outbox.enqueue('orders', 't', 'p'), outbox.lock_destination('events'),
                outbox.lock_groups('{events, orders}', '{g, NULL}', is_partial => true),
                outbox.lock_groups('{orders}', '{}'), outbox.lock_groups('{orders}', NULL)",
    )
    .await;
    assert_eq!(n_locks(&db).await, 0);
}

#[tokio::test]
async fn a_rollback_to_a_savepoint_frees_the_group_and_the_next_message_locks_it_again() {
    let db = ordered().await;
    let producer = begun(&db, &format!("SAVEPOINT s; {ENQUEUE}; ROLLBACK TO s")).await;
    assert_eq!(n_locks(&db).await, 0);
    producer.batch_execute(ENQUEUE).await.unwrap();
    assert_eq!(n_locks(&db).await, 2);
    producer.batch_execute(&format!("COMMIT; BEGIN; {ENQUEUE}")).await.unwrap();
    assert_eq!(n_locks(&db).await, 2);
}

#[tokio::test]
async fn a_repeated_message_id_that_waited_for_its_group_returns_the_first_id() {
    let db = ordered().await;
    let enqueue = "SELECT outbox.enqueue('orders', 't', 'p', 'g', md5('once')::uuid)";
    let (first, second) = (begun(&db, enqueue).await, begun(&db, "").await);
    let (id, ()) = tokio::join!(id_of(&second, enqueue), async {
        db.lock_waits(1).await;
        first.batch_execute(&format!("{ENQUEUE}; COMMIT")).await.unwrap();
    });
    assert_eq!(id, 1);
}

#[tokio::test]
async fn an_explicit_id_is_kept() {
    let db = ordered().await;
    let upsert = |id: i64| {
        format!(
            "INSERT INTO outbox.message (id, destination, message_type, payload, message_group) VALUES ({id}, 'orders', 't', 'p', 'g')
             ON CONFLICT (id) DO UPDATE SET payload = 'again' RETURNING id"
        )
    };
    assert_eq!(
        id_of(&db.client, &upsert(700)).await,
        700,
        "before the session has generated an id"
    );
    let own = id_of(&db.client, ENQUEUE).await;
    db.connect().await.batch_execute(ENQUEUE).await.unwrap();
    assert_eq!(id_of(&db.client, &upsert(800)).await, 800);
    db.run("BEGIN ISOLATION LEVEL SERIALIZABLE").await;
    assert_eq!(id_of(&db.client, &upsert(own)).await, own, "the session's last generated id");
}

/// A *replica session* has `session_replication_role = replica`, which turns triggers off.
#[tokio::test]
async fn a_replica_session_does_not_wait_for_its_group() {
    let db = ordered().await;
    let _open = begun(&db, ENQUEUE).await;
    at_once(&db, &format!("SET LOCAL session_replication_role = replica; {INSERT}")).await;
}

#[tokio::test]
async fn a_login_that_may_only_insert_locks_its_group_too() {
    let db = ordered().await;
    let writer = connect_as(&db, "pg_read_all_stats").await;
    let login: String = writer.query_one("SELECT session_user::text", &[]).await.unwrap().get(0);
    db.run(&format!(
        "CREATE VIEW public.legacy AS SELECT destination, message_type, payload, message_group FROM outbox.message;
         GRANT INSERT ON public.legacy TO {login}"
    ))
    .await;
    writer
        .batch_execute("BEGIN; INSERT INTO legacy VALUES ('orders', 't', 'p', 'g')")
        .await
        .unwrap();
    assert_eq!(n_locks(&db).await, 2);
}

#[tokio::test]
async fn only_producers_lock_groups_and_only_operators_switch_commit_order() {
    let db = ordered().await;
    for role in ["outbox_relay", "outbox_admin", "outbox_consumer"] {
        let client = connect_as(&db, role).await;
        refused(&client, "SELECT outbox.lock_groups('{orders}', '{g}')").await;
        refused(&client, "SELECT outbox.lock_destination('orders')").await;
    }
    for role in ["outbox_relay", "outbox_producer"] {
        let client = connect_as(&db, role).await;
        refused(&client, "UPDATE outbox.destination SET commit_order = false").await;
        refused(&client, "SELECT outbox.take_turn('orders', 'g')").await;
    }
}

#[tokio::test]
async fn the_callers_lock_timeout_ends_a_wait_and_is_not_changed() {
    let db = ordered().await;
    let _open = begun(&db, ENQUEUE).await;
    let producer = connect_as(&db, "outbox_producer").await;
    producer.batch_execute("SET lock_timeout = '20ms'").await.unwrap();
    for sql in [
        ENQUEUE,
        "SELECT outbox.lock_groups('{orders}', '{g, z}')",
        "SELECT outbox.lock_groups('{orders}', '{a, g}')",
        "SELECT outbox.lock_destination('orders')",
    ] {
        let error = producer.batch_execute(sql).await.expect_err(sql);
        assert_eq!(error.code(), Some(&SqlState::LOCK_NOT_AVAILABLE), "{sql}");
    }
    assert_eq!(n_locks(&db).await, 2, "only the open transaction holds locks");

    producer.batch_execute("BEGIN; SELECT outbox.lock_groups('{orders}', '{a, b}')").await.unwrap();
    let timeout: String = producer.query_one("SHOW lock_timeout", &[]).await.unwrap().get(0);
    assert_eq!(timeout, "20ms");
}

#[tokio::test]
async fn lock_groups_refuses_lists_of_different_lengths() {
    let db = ordered().await;
    for destinations in ["'{orders, ledger}'", "'{}'", "NULL"] {
        let sql = format!("SELECT outbox.lock_groups({destinations}, '{{a, b, c}}')");
        let error = db.client.batch_execute(&sql).await.expect_err(&sql);
        assert_eq!(error.code(), Some(&SqlState::INVALID_PARAMETER_VALUE), "{sql}");
    }
}
